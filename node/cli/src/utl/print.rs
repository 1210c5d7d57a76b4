//! The output of `quorate utl`, in etcdutl's formats.

use std::io::Write;

use quorate_client::failure::{Exit, Failure};
use quorate_common::go;
use quorate_core::store::{KvHash, Summary};

use crate::output::{Format, render_table};

/// Parses `--write-out`.
pub(crate) fn format(name: &str) -> Result<Format, Failure> {
    Format::named(name).ok_or_else(|| Failure::new(Exit::Feature, "unsupported output format"))
}

/// Prints the summary of a backup.
pub(crate) fn status(summary: &Summary, format: Format) -> Result<(), Failure> {
    let Summary { hash, revision, keys, size, version } = summary;
    let (hex, readable) = (format!("{hash:x}"), go::size(*size));
    let cells = [hex, revision.to_string(), keys.to_string(), readable, version.clone()];
    let text = match format {
        Format::Simple => cells.join(", ") + "\n",
        Format::Json => format!(
            "{{\"hash\":{hash},\"revision\":{revision},\"totalKey\":{keys},\"totalSize\":{size},\
             \"version\":\"{version}\"}}\n"
        ),
        Format::Fields => format!(
            "\"Hash\" : {hash}\n\"Revision\" : {revision}\n\"Keys\" : {keys}\n\"Size\" : {size}\n\
             \"Version\" : {version}\n"
        ),
        Format::Table => {
            let titles = ["HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", "VERSION"];
            return write(&render_table(titles, std::iter::once(cells)));
        }
        Format::Protobuf => return Err(unsupported()),
    };
    write(text.as_bytes())
}

/// Prints the hash of the key-value history.
pub(crate) fn hash(hash: &KvHash, format: Format) -> Result<(), Failure> {
    let KvHash { hash, revision, compacted, .. } = hash;
    let cells = [hash.to_string(), revision.to_string(), compacted.to_string()];
    let text = match format {
        Format::Simple => cells.join(", ") + "\n",
        Format::Json => format!(
            "{{\"hash\":{hash},\"hashRevision\":{revision},\"compactRevision\":{compacted}}}\n"
        ),
        Format::Fields => format!(
            "\"Hash\" : {hash}\n\"Hash revision\" : {revision}\n\"Compact revision\" : {compacted}\n"
        ),
        Format::Table => {
            let titles = ["HASH", "HASH REVISION", "COMPACT REVISION"];
            return write(&render_table(titles, std::iter::once(cells)));
        }
        Format::Protobuf => return Err(unsupported()),
    };
    write(text.as_bytes())
}

/// Writes to stdout.
pub(crate) fn write(text: &[u8]) -> Result<(), Failure> {
    let written = std::io::stdout().write_all(text);
    written
        .map_err(|error| Failure::new(Exit::Output, format!("cannot write the response: {error}")))
}

fn unsupported() -> Failure {
    Failure::new(Exit::Feature, "protobuf not supported as output format")
}
