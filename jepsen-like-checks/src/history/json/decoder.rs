//! Decodes a file as it is read, so that a large history is never in memory as text.

use std::io::{self, BufRead, Read};

use encoding_rs::{Decoder, DecoderResult, UTF_8};

/// Reads UTF-8, or UTF-16 if the input starts with a byte-order mark, and returns UTF-8 without the
/// mark. It returns all text before malformed bytes, so the caller knows the line of the error.
pub(super) struct Utf8Reader<R> {
    input: R,
    decoder: Decoder,
    state: State,
}

enum State {
    Reading,
    Finished,
    Malformed,
}

impl<R> Utf8Reader<R> {
    pub(super) fn new(input: R) -> Self {
        Self { input, decoder: UTF_8.new_decoder(), state: State::Reading }
    }
}

impl<R: BufRead> Read for Utf8Reader<R> {
    fn read(&mut self, output: &mut [u8]) -> io::Result<usize> {
        assert!(output.len() >= char::MAX.len_utf8(), "the output has space for any character");
        loop {
            match self.state {
                State::Reading => {}
                State::Finished => return Ok(0),
                State::Malformed => {
                    let name = self.decoder.encoding().name();
                    let message = format!("not valid {name}; save the file as UTF-8");
                    return Err(io::Error::new(io::ErrorKind::InvalidData, message));
                }
            }
            let bytes = self.input.fill_buf()?;
            let is_last = bytes.is_empty();
            let (result, read, written) =
                self.decoder.decode_to_utf8_without_replacement(bytes, output, is_last);
            self.input.consume(read);
            match result {
                DecoderResult::Malformed(..) => self.state = State::Malformed,
                DecoderResult::InputEmpty if is_last => self.state = State::Finished,
                DecoderResult::InputEmpty | DecoderResult::OutputFull => {}
            }
            if written > 0 {
                return Ok(written);
            }
        }
    }
}
