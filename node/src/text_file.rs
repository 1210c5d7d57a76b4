//! The text of a file, whatever an editor has made of it.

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
