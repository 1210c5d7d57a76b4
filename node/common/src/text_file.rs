//! Reads the files that flags name, and decodes text.

use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::{DecoderResult, UTF_8};

/// The maximum size of a configuration, key, certificate or CRL file.
const MAX_MIB: u64 = 64;

/// Reads a file that a flag names. The error includes the path, unless that looks like a key.
pub fn read(path: &Path) -> Result<Vec<u8>, String> {
    read_limited(path).map_err(|error| {
        let path = path.to_string_lossy();
        // In base64, DER starts with "M" and PEM with "LS0t". The shortest key has 64 characters.
        let is_base64 = path.len() >= 64 && (path.starts_with('M') || path.starts_with("LS0t"));
        if is_base64 || path.contains("-----BEGIN") {
            return "expected the path of a file, but got the contents of a key or certificate"
                .to_owned();
        }
        format!("cannot read {path}: {error}")
    })
}

/// Reads a file of limited size. The error does not include the path.
pub fn read_limited(path: &Path) -> io::Result<Vec<u8>> {
    let (mut bytes, mut file) = (Vec::new(), File::open(path)?.take((MAX_MIB << 20) + 1));
    file.read_to_end(&mut bytes)?;
    if file.limit() == 0 {
        return Err(io::Error::other(format!("the file is larger than {MAX_MIB} MiB")));
    }
    Ok(bytes)
}

/// Bytes that are not text. It does not contain them, because they may be part of a secret.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MalformedText {
    /// The line of the first malformed byte, counted from 1.
    pub line: usize,
}

impl fmt::Display for MalformedText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: invalid text encoding: convert the text to UTF-8", self.line)
    }
}

impl std::error::Error for MalformedText {}

/// Decodes UTF-8, or UTF-16 if a byte-order mark says so. The mark is not part of the text.
pub fn decode(bytes: &[u8]) -> Result<String, MalformedText> {
    let mut decoder = UTF_8.new_decoder();
    let capacity = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
    let mut text = String::with_capacity(capacity.expect("the input is far below usize::MAX"));
    match decoder.decode_to_string_without_replacement(bytes, &mut text, true).0 {
        DecoderResult::InputEmpty => Ok(text),
        DecoderResult::Malformed(..) => Err(MalformedText { line: text.matches('\n').count() + 1 }),
        DecoderResult::OutputFull => unreachable!("the capacity is the decoder's own maximum"),
    }
}

/// Decodes UTF-8, UTF-16 with a byte-order mark, or a legacy code page. Code pages are read as
/// Latin-1: they agree on ASCII, and other characters mostly occur in comments.
pub fn decoded(bytes: &[u8]) -> String {
    match bytes {
        [0xff, 0xfe, rest @ ..] => of_utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => of_utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] => of_bytes(rest),
        _ => of_bytes(bytes),
    }
}

/// Decodes UTF-16 in the byte order of `unit`.
pub fn of_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> String {
    let units: Vec<u16> = bytes.chunks_exact(2).map(|pair| unit([pair[0], pair[1]])).collect();
    String::from_utf16_lossy(&units)
}

/// Decodes UTF-8, or else Latin-1.
pub fn of_bytes(bytes: &[u8]) -> String {
    match str::from_utf8(bytes) {
        Ok(text) => text.to_owned(),
        Err(_) => bytes.iter().map(|byte| char::from(*byte)).collect(),
    }
}

/// The byte-order mark that some editors put at the start of a file.
pub const BYTE_ORDER_MARK: &str = "\u{feff}";

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn a_byte_order_mark_selects_the_encoding() {
        let text = "Schl\u{fc}ssel\r\n\u{1f511}";
        for bytes in [
            text.into(),
            format!("\u{feff}{text}").into(),
            utf16(text, u16::to_le_bytes),
            utf16(text, u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(text));
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn malformed_bytes_are_an_error_that_names_their_line() {
        let lone_surrogate = [utf16("a\nb\n", u16::to_le_bytes), vec![0x00, 0xd8]].concat();
        for (bytes, line) in [
            (&b"Schl\xfcssel\n"[..], 1),
            (b"a\r\n\xc3", 2),
            (b"a valid \xef\xbf\xbd\n\xff", 2),
            (&lone_surrogate, 3),
        ] {
            assert_eq!(decode(bytes), Err(MalformedText { line }));
        }
    }
}
