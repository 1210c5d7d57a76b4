//! Reads the files that flags name, and decodes text.

use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::{DecoderResult, UTF_8};

/// The maximum size of a configuration, key, certificate or CRL file.
const MAX_MIB: u64 = 64;

/// The length of the shortest private key in base64.
const MIN_KEY_LEN: usize = 64;

/// Reads a file that a flag names. The error includes the path, unless that could be a key.
pub fn read(path: &Path) -> Result<Vec<u8>, String> {
    read_limited(path).map_err(|error| {
        let text = path.to_string_lossy();
        let len = text.len();
        // Base64 has no dot, and most file names have one.
        let may_be_key = text.contains("-----") || !text.contains('.');
        if path.is_relative() && len >= MIN_KEY_LEN && may_be_key {
            return format!(
                "cannot read a relative path of {len} bytes, which is not shown because it could \
                 be a key: {error}; expected the path of a file, not its contents"
            );
        }
        format!("cannot read {}: {error}", path.display())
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

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn a_missing_file_is_named_unless_its_path_could_be_a_key() {
        let path = format!("{}ca.crt", "certs/".repeat(20));
        assert!(read(Path::new(&path)).unwrap_err().contains(&path));
        assert!(!read(Path::new(&"MIGH/".repeat(20))).unwrap_err().contains("MIGH"));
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
