//! Replays captured requests of etcdctl 3.4.23 and the Go client 3.5.0, in chunks of every size.

use quorate_fuzz::fuzz::Fuzz;

use super::host::{is_host, is_huffman_host};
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
    let mut passed = Vec::new();
    for piece in stream.chunks(size).chain([&[][..]]) {
        passed.extend_from_slice(&piece[..filter.push(piece)]);
        passed.append(&mut filter.ready);
    }
    assert!(filter.stage == Stage::Passthrough && filter.held.is_empty());
    passed
}

/// Returns the bytes of a connection with these header blocks.
fn requests(blocks: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let frames = blocks.iter().flat_map(|block| frame(1, 4, block.as_ref()));
    PREFACE.iter().copied().chain(frames).collect()
}

/// `#initially=[127.0.0.1:2379]`, the authority of the Go client 3.5.0.
const INITIALLY: &str = "4196ffa35464987451ea0ffd844eae05c0b86e09975fffe7";

/// A client resends the value after it is evicted from the HPACK table.
#[test]
fn an_invalid_authority_is_removed_from_every_request() {
    for block in [URL, &URL.replace(VALUE, INITIALLY)] {
        let (stream, expected) = (connection(block, 4), connection(&URL.replace(VALUE, ""), 4));
        assert_ne!(stream, expected);
        for size in 1..=stream.len() {
            assert_eq!(filtered(&stream, size), expected, "in pieces of {size}");
        }
    }
}

#[test]
fn recognizes_valid_hosts() {
    let coded = |hex| is_huffman_host(&bytes(hex));
    // 127.0.0.1:31001, etcd.example.com:2379
    assert!(coded("089d5c0b8170dc6420007f") && coded("2a4922e5f23a6ba0ab90f4dc132ebf"));
    // `http://127.0.0.1:31001`, and `INITIALLY`
    assert!(!coded("9d29aee30c044eae05c0b86e3210003f"));
    assert!(!coded("ffa35464987451ea0ffd844eae05c0b86e09975fffe7"));
    // `aaaaa#`, whose last code begins with the seven ones at the end of a byte.
    assert!(!coded("18c631ffd7") && !coded(""));
    let plain = |text: &str| is_host(text.as_bytes());
    assert!(plain("etcd-0.Example_com:2379") && plain("localhost"));
    assert!(!plain("[::1]:2379") && !plain("a:b:c") && !plain("#initially=[a:2379]"));
}

/// Each case has the header blocks that a client sends, and those that the server must get.
#[test]
fn every_form_of_an_invalid_authority_is_removed() {
    // `a:1` is valid, and `a/1` is not. The index of the newest entry is 0x3e.
    let long = format!("417fad01{}", "23".repeat(300));
    let cases: [(&str, &[&str], &[&str]); 10] = [
        ("empty", &["834100", "83be"], &["83", "83"]),
        ("the static entry", &["8381"], &["83"]),
        ("not inserted", &["0103612f31", "1103612f31be"], &["", "be"]),
        ("a length of two bytes", &[&long], &[""]),
        ("a literal name", &["400a3a617574686f7269747903612f31"], &[""]),
        ("a coded name", &["4088b83b5339ec327d7f03612f31"], &[""]),
        ("after a host", &["4103613a31", "4103612f31", "bf"], &["4103613a31", "", "be"]),
        ("the name of a removed entry", &["4103612f31", "7e03612f32"], &["", ""]),
        ("a host with that name", &["4103612f31", "7e03613a31", "be"], &["", "4103613a31", "be"]),
        (
            "older entries and their names",
            &["4401624103612f31440163", "3f1fbebfc0", "7f0101640f320165"],
            &["440162440163", "3f1fbebf", "7f0001640f310165"],
        ),
    ];
    for (name, sent, expected) in cases {
        let [sent, expected] =
            [sent, expected].map(|it| requests(&Vec::from_iter(it.iter().map(|hex| bytes(hex)))));
        assert_eq!([filtered(&sent, 3), filtered(&sent, 1024)], [&*expected; 2], "{name}");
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

#[test]
fn a_broken_block_causes_no_panic_and_does_not_grow() {
    let block = bytes(URL);
    for at in 0..block.len() {
        for value in 0..=u8::MAX {
            let mut broken = block.clone();
            broken[at] = value;
            let stream = requests(&[&broken, &block[..at]]);
            assert!(filtered(&stream, 1024).len() <= stream.len());
        }
    }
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
fn the_authority_is_removed_wherever_its_block_is_split() {
    let (block, rest) = (bytes(URL), bytes(&URL.replace(VALUE, "")));
    for size in 1..=block.len() {
        assert_eq!(filtered(&in_frames(&block, size), 5), requests(&[&rest]), "{size}");
    }
    // A token of 20 KiB follows, so the result needs two frames.
    let token = [&b"\0\x05token\x7f\x81\x9f\x01"[..], &vec![b'a'; 20 << 10]].concat();
    let (block, rest) = ([block, token.clone()].concat(), [rest, token].concat());
    let (first, second) = rest.split_at(1 << 14);
    let expected = [PREFACE, &frame(1, 0, first), &frame(9, 4, second)].concat();
    assert!(filtered(&in_frames(&block, 1000), 8192) == expected);
}

#[test]
fn fuzz_authority() {
    let initially = URL.replace(VALUE, INITIALLY);
    let seeds = [URL, HOST, &initially].map(|it| [connection(it, 4), in_frames(&bytes(it), 30)]);
    Fuzz::new("authority").seeds(seeds.concat()).run(|stream| {
        let whole = filtered(stream, stream.len().max(1));
        assert_eq!(filtered(stream, 7), whole, "the output depends on the chunk size");
        assert!(filtered(&whole, 7) == whole, "an invalid authority remains");
    });
}

#[test]
fn fuzz_header_block() {
    Fuzz::new("header-block").seeds([URL, HOST].map(bytes)).run(|block| {
        let (whole, split) = (requests(&[block]), in_frames(block, 11));
        let result = filtered(&whole, 1024);
        let expected = if result == whole { &split } else { &result };
        assert_eq!(&filtered(&split, 1024), expected, "frames matter");
    });
}
