//! Reads a text file that a user has saved. The simulator and its build script include this file.

use std::path::Path;
use std::{fs, io};

/// Reads UTF-8, or UTF-16 if the file starts with a byte-order mark. The text does not include the
/// mark. Malformed bytes are an error that names their line.
pub(crate) fn read(path: &Path) -> io::Result<String> {
    let bytes = fs::read(path)?;
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
    if is_malformed {
        let valid = text.chars().take_while(|it| *it != char::REPLACEMENT_CHARACTER);
        let line = 1 + valid.filter(|it| *it == '\n').count();
        let message = format!("line {line}: not valid {}; save the file as UTF-8", encoding.name());
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    Ok(text.into_owned())
}
