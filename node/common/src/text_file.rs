//! The text of a file, whatever an editor has made of it.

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

/// Decodes text that may be in UTF-16, may begin with a byte-order mark, or may come from an old code
/// page: its letters stand in comments mostly, and all others are the same in every one of them.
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

/// What some editors put at the beginning of a file.
pub const BYTE_ORDER_MARK: &str = "\u{feff}";
