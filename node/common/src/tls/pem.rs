//! Reads the blocks of a PEM file.
//!
//! As in etcd, whatever lies outside the blocks is ignored, even bytes that are not text. Within a
//! block, they are an error.

use std::io::Cursor;
use std::path::Path;

use encoding_rs::UTF_8;
use tokio_rustls::rustls::pki_types::pem::{self, Error, PemObject};

use crate::text_file;

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";

/// The contents of a file that should be PEM.
pub(crate) struct PemFile<'a> {
    path: &'a Path,
    pub bytes: Vec<u8>,
    text: String,
}

impl<'a> PemFile<'a> {
    pub(crate) fn read(path: &'a Path) -> Result<Self, String> {
        let bytes = text_file::read(path)?;
        let text = UTF_8.decode(&bytes).0.into_owned();
        Ok(Self { path, bytes, text })
    }

    /// Returns the blocks of one kind, in order.
    pub(crate) fn blocks<T: PemObject>(&self) -> impl Iterator<Item = Result<T, String>> {
        let lines = self.lines().flat_map(|line| [standard_marker(line), b"\n"]);
        let mut input = Cursor::new(lines.collect::<Vec<_>>().concat());
        let blocks = std::iter::from_fn(move || {
            let block = pem::from_buf(&mut input).map_err(|error| {
                let parsed = &input.get_ref()[..input.position() as usize];
                self.error(parsed.split_inclusive(|byte| *byte == b'\n').count(), describe(&error))
            });
            block.transpose()
        });
        blocks.filter_map(|block| block.map(|(kind, der)| T::from_pem(kind, der)).transpose())
    }

    /// Fails if a block that is not commented out would be taken for text between blocks.
    pub(crate) fn check_no_block_is_skipped(&self) -> Result<(), String> {
        let is_skipped = |line: &[u8]| match line {
            [] | [b'#', ..] => false,
            [_, rest @ ..] => contains(rest, BEGIN),
        };
        let Some(index) = self.lines().position(is_skipped) else { return Ok(()) };
        let reason = "-----BEGIN must start its line, with nothing before it";
        Err(self.error(index + 1, reason))
    }

    /// Returns the error for a file that has no block with this `label`.
    pub(crate) fn missing(&self, what: &str, label: &str) -> String {
        if let Err(error) = self.check_no_block_is_skipped() {
            return error;
        }
        let path = self.path.display();
        format!("{path} contains no {what}: expected a {BEGIN}{label}----- block")
    }

    pub(crate) fn contains(&self, text: &str) -> bool {
        self.text.contains(text)
    }

    fn lines(&self) -> impl Iterator<Item = &[u8]> {
        self.text.lines().map(|line| line.as_bytes().trim_ascii_end())
    }

    fn error(&self, line: usize, reason: &str) -> String {
        format!("{}: line {line}: invalid PEM: {reason}", self.path.display())
    }
}

/// Drops the algorithm from a marker such as `-----BEGIN ECDSA PRIVATE KEY-----`. etcd accepts any
/// algorithm there, but the parser skips a block whose label it does not know.
fn standard_marker(line: &[u8]) -> &[u8] {
    const MARKERS: [(&str, &str); 4] = [
        (BEGIN, "-----BEGIN PRIVATE KEY-----"),
        (END, "-----END PRIVATE KEY-----"),
        (BEGIN, "-----BEGIN PUBLIC KEY-----"),
        (END, "-----END PUBLIC KEY-----"),
    ];
    for (start, marker) in MARKERS {
        let (start, label) = marker.as_bytes().split_at(start.len());
        let algorithm = line.strip_prefix(start).and_then(|rest| rest.strip_suffix(label));
        if algorithm.is_some_and(|algorithm| !contains(algorithm, "-----")) {
            return marker.as_bytes();
        }
    }
    line
}

/// Describes a parser error. The parser's own message quotes the input.
fn describe(error: &Error) -> &'static str {
    match error {
        Error::MissingSectionEnd { .. } => {
            "-----END is missing, or is not at the start of a line of its own"
        }
        Error::IllegalSectionStart { .. } => {
            "-----BEGIN and its label must be followed by five dashes and a line break"
        }
        _ => "the block that ends here is not valid base64",
    }
}

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}
