//! Reads configuration files, in the text encodings that editors commonly produce.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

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
