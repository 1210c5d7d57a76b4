//! Replays captured requests of etcdctl 3.4.23 and the Go client 3.5.0, in chunks of every size.

use quorate_fuzz::fuzz::Fuzz;

use super::{AuthorityFilter, MAX_BLOCK_BYTES, PREFACE, Stage};

/// The header block of `etcdctl --endpoints http://127.0.0.1:31001 endpoint status`.
const URL: &str = "8386459760a924882d9dcb6571afa066a925a87510ac6e48d36a3f41909d29aee30c044eae05c0b86e\
    3210003f5f8b1d75d0620d263d4c4d65647a8b9acac8b4c7602bb2caecff40027465864d833505b11f40899acac8b2\
    4d494f6a7f860befb400bd6f408d25062d495875996ee5b1063d5f03332e34";
/// The header block of `get a`, whose authority is 127.0.0.1:31001.
const HOST: &str = "8386459060a924882d9dcb6571af9b8b1b4754c5418b089d5c0b8170dc6420007f5f8b1d75d0620d\
    263d4c4d65647a8b9acac8b4c7602bb2caecff40027465864d833505b11f40899acac8b24d494f6a7f860befbcf05f\
    b7408d25062d495875996ee5b1063d5f03332e34";
const VALUE: &str = "41909d29aee30c044eae05c0b86e3210003f";
const BLANKED: &str = "411078787878787878787878787878787878";

fn bytes(hex: &str) -> Vec<u8> {
    let digit = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    (0..hex.len()).step_by(2).map(digit).collect()
}

fn frame(kind: u8, flags: u8, content: &[u8]) -> Vec<u8> {
    let [.., high, middle, low] = content.len().to_be_bytes();
    [&[high, middle, low, kind, flags, 0, 0, 0, 1], content].concat()
}

/// Returns the bytes of a connection that sends this request twice.
fn connection(block: &str, flags: u8) -> Vec<u8> {
    let (settings, request) = (frame(4, 0, &[]), frame(1, flags, &bytes(block)));
    let data = frame(0, 1, b"\0\0\0\0\0");
    [PREFACE, &settings, &settings, &request, &data, &request].concat()
}

/// Filters a complete stream in chunks of `size` bytes.
fn filtered(stream: &[u8], size: usize) -> Vec<u8> {
    let mut filter = AuthorityFilter::default();
    stream.chunks(size).for_each(|piece| filter.push(piece));
    filter.push(&[]);
    assert!(filter.stage == Stage::Passthrough && filter.held.is_empty());
    filter.ready
}

/// `#initially=[127.0.0.1:2379]`, the authority of the Go client 3.5.0.
const INITIALLY: &str = "4196ffa35464987451ea0ffd844eae05c0b86e09975fffe7";

/// A client resends the value after it is evicted from the HPACK table.
#[test]
fn invalid_authority_is_blanked_in_every_request() {
    let initially = URL.replace(VALUE, INITIALLY);
    let blanked = format!("4116{}", "78".repeat(22));
    for (block, expected) in
        [(URL, URL.replace(VALUE, BLANKED)), (&initially, initially.replace(INITIALLY, &blanked))]
    {
        let (stream, expected) = (connection(block, 4), connection(&expected, 4));
        assert_ne!(stream, expected);
        for size in 1..=stream.len() {
            assert_eq!(filtered(&stream, size), expected, "in pieces of {size}");
        }
    }
}

#[test]
fn recognizes_valid_hosts() {
    let coded = |hex| crate::is_huffman_host(&bytes(hex));
    // 127.0.0.1:31001, etcd.example.com:2379
    assert!(coded("089d5c0b8170dc6420007f") && coded("2a4922e5f23a6ba0ab90f4dc132ebf"));
    // `http://127.0.0.1:31001`, and `INITIALLY`
    assert!(!coded("9d29aee30c044eae05c0b86e3210003f"));
    assert!(!coded("ffa35464987451ea0ffd844eae05c0b86e09975fffe7"));
    let plain = |text: &str| crate::is_host(text.as_bytes());
    assert!(plain("etcd-0.Example_com:2379") && plain("localhost"));
    assert!(!plain("[::1]:2379") && !plain("a:b:c") && !plain("#initially=[a:2379]"));
}

/// A client with many endpoints has an authority whose length takes two bytes.
#[test]
fn a_long_authority_is_blanked_too() {
    let length = 300_usize;
    let block = |first: u8, fill: u8| {
        let mut block = vec![0x41, first | 0x7f, (length - 127) as u8 | 0x80, 1];
        block.extend(vec![fill; length]);
        [PREFACE, &frame(1, 4, &block)].concat()
    };
    for (coded, fill) in [(0, b'#'), (0x80, 0xff)] {
        assert_eq!(filtered(&block(coded, fill), 50), block(0, b'x'));
    }
}

#[test]
fn other_input_passes_unchanged() {
    let http1 = b"GET /metrics HTTP/1.1\r\nHost: http://a\r\n\r\n".to_vec();
    let huge =
        [PREFACE, &frame(1, 4, &vec![7; MAX_BLOCK_BYTES]), &frame(1, 4, &bytes(URL))].concat();
    let unfinished = connection(URL, 4)[..60].to_vec();
    for stream in [
        connection(HOST, 4),
        connection(URL, 0),
        [PREFACE, &frame(1, 4 | 8, &[200, 0x82])].concat(),
        [PREFACE, &frame(1, 4 | 0x20, &[0x82])].concat(),
        http1,
        huge,
        unfinished,
        b"P".to_vec(),
        Vec::new(),
    ] {
        for size in [7, 1024] {
            assert_eq!(filtered(&stream, size), stream);
        }
    }
}

/// A corrupt block keeps its length, and causes no panic.
#[test]
fn a_broken_block_is_left_to_the_library() {
    let block = bytes(URL);
    for at in 0..block.len() {
        for value in 0..=u8::MAX {
            let mut broken = block.clone();
            broken[at] = value;
            let stream = [PREFACE, &frame(1, 4, &broken)].concat();
            assert_eq!(filtered(&stream, 1024).len(), stream.len());
        }
        let cut = [PREFACE, &frame(1, 4, &block[..at])].concat();
        assert_eq!(filtered(&cut, 1024).len(), cut.len());
    }
}

#[test]
fn a_url_without_huffmans_code_is_blanked_too() {
    let plain = [&[0x41, 15][..], b"http://10.0.0.1"].concat();
    let blanked = [&[0x41, 15][..], b"xxxxxxxxxxxxxxx"].concat();
    let [stream, expected] = [plain, blanked].map(|block| [PREFACE, &frame(1, 4, &block)].concat());
    assert_eq!(filtered(&stream, 3), expected);
}

#[test]
fn an_authority_with_a_literal_name_is_blanked_too() {
    let stream = |value: &[u8]| {
        [PREFACE, &frame(1, 4, &[b"\x40\x01a\x01/\x40\x0a:authority\x07", value].concat())].concat()
    };
    assert_eq!(filtered(&stream(b"a:1,b:2"), 3), stream(b"xxxxxxx"));
}

/// Splits a block into frames of `size` bytes. The first has padding and a priority.
fn in_frames(block: &[u8], size: usize) -> Vec<u8> {
    let mut parts = block.chunks(size);
    let first = [&[2, 0, 0, 0, 0, 9], parts.next().unwrap_or_default(), &[0, 0]].concat();
    let mut stream = [PREFACE, &frame(1, 8 | 0x20, &first)].concat();
    parts.for_each(|part| stream.extend(frame(9, 0, part)));
    [stream, frame(9, 4, &[])].concat()
}

#[test]
fn the_authority_is_blanked_wherever_its_block_is_split() {
    let (block, blanked) = (bytes(URL), bytes(&URL.replace(VALUE, BLANKED)));
    for size in 1..=block.len() {
        assert_eq!(filtered(&in_frames(&block, size), 5), in_frames(&blanked, size), "{size}");
    }
    // A token of 255 KiB follows, in frames of the usual size.
    let token = [&b"\0\x05token\x7f\x81\xf7\x0f"[..], &vec![b'a'; 255 << 10]].concat();
    let [stream, expected] =
        [block, blanked].map(|it| in_frames(&[it, token.clone()].concat(), 1 << 14));
    assert!(filtered(&stream, 8192) == expected);
}

#[test]
fn fuzz_authority() {
    let initially = URL.replace(VALUE, INITIALLY);
    let seeds = [URL, HOST, &initially].map(|it| [connection(it, 4), in_frames(&bytes(it), 30)]);
    Fuzz::new("authority").seeds(seeds.concat()).run(|stream| {
        let whole = filtered(stream, stream.len().max(1));
        assert_eq!(whole.len(), stream.len(), "the length changed");
        assert_eq!(filtered(stream, 7), whole, "the output depends on the chunk size");
        let is_blanked = |(old, new): (&u8, &u8)| new == old || *new == b'x' || *new == old & 0x7f;
        assert!(stream.iter().zip(&whole).all(is_blanked), "a byte was changed, but not blanked");
    });
}

#[test]
fn fuzz_header_block() {
    Fuzz::new("header-block").seeds([URL, HOST].map(bytes)).run(|block| {
        let stream = [PREFACE, &frame(1, 4, block)].concat();
        let whole = filtered(&stream, 1024).split_off(stream.len() - block.len());
        assert_eq!(filtered(&in_frames(block, 11), 1024), in_frames(&whole, 11), "frames matter");
    });
}
