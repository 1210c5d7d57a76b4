//! Extracts the flow-control events from one direction of an HTTP/2 connection (RFC 9113 §4.1, §6).
//!
//! It only observes: the HTTP/2 library validates the same bytes.

const PREFACE_BYTES: usize = 24;
const HEADER_BYTES: usize = 9;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;

const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

const SETTING_BYTES: usize = 6;
const INITIAL_WINDOW_SIZE: u16 = 4;
/// Stream IDs and window sizes have 31 bits.
const U31: u32 = u32::MAX >> 1;

/// What the sender has done on a stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Event {
    /// It completed a header block.
    Headers,
    Data(usize),
    End,
    Reset,
    WindowUpdate(u32),
    InitialWindow(u32),
}

/// The position in a sequence of frames.
#[derive(Default)]
pub(crate) struct Scanner {
    /// The remaining bytes of the client's preface.
    preface: usize,
    header: [u8; HEADER_BYTES],
    header_bytes: usize,
    payload_bytes: usize,
    /// The latest bytes of a setting or window update.
    field: u64,
    /// Whether the last complete frame was a part of a header block that continues.
    expects_continuation: bool,
}

impl Scanner {
    pub(crate) fn of_client() -> Self {
        Self { preface: PREFACE_BYTES, ..Self::default() }
    }

    /// Whether the bytes so far end within a header block.
    pub(crate) fn is_within_headers(&self) -> bool {
        const KIND: usize = 3;
        self.expects_continuation || (self.header_bytes > KIND && self.header[KIND] == HEADERS)
    }

    /// Reports the events in the next bytes, each with its stream ID.
    pub(crate) fn scan(&mut self, mut bytes: &[u8], mut report: impl FnMut(u32, Event)) {
        self.preface -= take(&mut bytes, self.preface).len();
        while !bytes.is_empty() {
            let part = take(&mut bytes, HEADER_BYTES - self.header_bytes);
            self.header[self.header_bytes..][..part.len()].copy_from_slice(part);
            self.header_bytes += part.len();
            if self.header_bytes < HEADER_BYTES {
                return;
            }
            let [high, middle, low, kind, flags, stream @ ..] = self.header;
            let length = u32::from_be_bytes([0, high, middle, low]) as usize;
            let mut report = |event| report(u32::from_be_bytes(stream) & U31, event);
            self.scan_payload(kind, take(&mut bytes, length - self.payload_bytes), &mut report);
            if self.payload_bytes < length {
                return;
            }
            (self.header_bytes, self.payload_bytes) = (0, 0);
            self.expects_continuation =
                matches!(kind, HEADERS | CONTINUATION) && flags & END_HEADERS == 0;
            match kind {
                HEADERS | CONTINUATION if flags & END_HEADERS != 0 => report(Event::Headers),
                RST_STREAM => report(Event::Reset),
                WINDOW_UPDATE => report(Event::WindowUpdate(self.field as u32 & U31)),
                _ => {}
            }
            if matches!(kind, DATA | HEADERS) && flags & END_STREAM != 0 {
                report(Event::End);
            }
        }
    }

    fn scan_payload(&mut self, kind: u8, part: &[u8], mut report: impl FnMut(Event)) {
        if kind == DATA && !part.is_empty() {
            report(Event::Data(part.len()));
        } else if matches!(kind, SETTINGS | WINDOW_UPDATE) {
            for (count, byte) in (self.payload_bytes + 1..).zip(part) {
                self.field = self.field << 8 | u64::from(*byte);
                let ends_setting = kind == SETTINGS && count.is_multiple_of(SETTING_BYTES);
                if ends_setting && (self.field >> 32) as u16 == INITIAL_WINDOW_SIZE {
                    report(Event::InitialWindow(self.field as u32));
                }
            }
        }
        self.payload_bytes += part.len();
    }
}

/// Splits off up to `max` bytes.
fn take<'a>(bytes: &mut &'a [u8], max: usize) -> &'a [u8] {
    let front;
    (front, *bytes) = bytes.split_at(max.min(bytes.len()));
    front
}

#[cfg(test)]
mod tests {
    use quorate_fuzz::fuzz::Fuzz;

    use super::*;

    fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
        [&[0, 0, payload.len() as u8, kind, flags, 0, 0, 0, stream], payload].concat()
    }

    fn connection() -> Vec<u8> {
        [
            vec![b'P'; PREFACE_BYTES],
            frame(SETTINGS, 0, 0, &[0, 3, 0, 4, 0, 4, 0, 4, 0, 0, 1, 0]),
            frame(HEADERS, 0, 1, b"ab"),
            frame(CONTINUATION, END_HEADERS, 1, b"c"),
            frame(DATA, 0, 1, b"d"),
            frame(WINDOW_UPDATE, 0, 1, &[0x80, 0, 0, 7]),
            frame(0xff, 0xff, 1, b"unknown"),
            frame(RST_STREAM, 0, 3, &[0; 4]),
            frame(DATA, END_STREAM, 1, b""),
        ]
        .concat()
    }

    /// Scans parts of `size` bytes, and joins the consecutive data of a stream.
    fn scan(bytes: &[u8], size: usize) -> (Vec<(u32, Event)>, bool) {
        let (mut scanner, mut events) = (Scanner::of_client(), Vec::new());
        for part in bytes.chunks(size) {
            scanner.scan(part, |stream, event| match (events.last_mut(), event) {
                (Some((last, Event::Data(sum))), Event::Data(more)) if *last == stream => {
                    *sum += more;
                }
                _ => events.push((stream, event)),
            });
        }
        (events, scanner.is_within_headers())
    }

    #[test]
    fn fuzz_http2_frames() {
        Fuzz::new("http2-frames").seeds([connection()]).run(|bytes| {
            let whole = scan(bytes, bytes.len().max(1));
            let data =
                whole.0.iter().map(|(_, it)| if let Event::Data(len) = it { *len } else { 0 });
            assert!(data.sum::<usize>() <= bytes.len(), "more data than input");
            assert!([1, 7].iter().all(|size| scan(bytes, *size) == whole), "the split matters");
        });
    }

    #[test]
    fn events_do_not_depend_on_how_the_bytes_are_split() {
        let bytes = connection();
        let expected = [
            (0, Event::InitialWindow(256)),
            (1, Event::Headers),
            (1, Event::Data(1)),
            (1, Event::WindowUpdate(7)),
            (3, Event::Reset),
            (1, Event::End),
        ];
        for size in 1..=bytes.len() {
            assert_eq!(scan(&bytes, size).0, expected, "parts of {size} bytes");
        }
    }
}
