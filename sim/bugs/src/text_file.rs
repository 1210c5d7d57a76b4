//! Reads a text file that a user has saved. The simulator and its build script include this file.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// Far more than any plan that a seed generates.
const MAX_BYTES: u64 = 8 << 20;

/// Reads UTF-8, or UTF-16 if the file starts with a byte-order mark. The text does not include the
/// mark. Malformed bytes are an error that names their line.
pub(crate) fn read(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    if File::open(path)?.take(MAX_BYTES + 1).read_to_end(&mut bytes)? as u64 > MAX_BYTES {
        let message = format!("the file exceeds the limit of {} MiB", MAX_BYTES >> 20);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
    if is_malformed {
        let valid = text.chars().take_while(|it| *it != char::REPLACEMENT_CHARACTER);
        let line = 1 + valid.filter(|it| *it == '\n').count();
        let message = format!("line {line}: not valid {}; save the file as UTF-8", encoding.name());
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    Ok(text.into_owned())
}
