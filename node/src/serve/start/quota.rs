//! Whether a data directory goes on without a quota: data of release 0.1.0, or from a backup, may exceed the usual one.
//!
//! That is decided at its first start with a quota, and noted in a file.
//!
//! Not here: the decision, and what a quota does (core's `router/room.rs`).

use std::path::Path;

use quorate_core::router::{Past, quota};
use quorate_core::startup;
use quorate_core::store::Store;

use crate::serve::disk::{make_empty_file, remove_if_there};

const EXEMPT: &str = "no-quota";

/// The quota of the member in this directory. To be asked before the identity file is
/// written, which no earlier release has.
pub fn decide(member: &Path, given: Option<i64>, store: &Store) -> Result<Option<u64>, String> {
    let first =
        Past::Unknown { in_use: store.size_in_use(), has_alarm: !store.alarms(0).is_empty() };
    let past = note(member, given, first)?;
    if past.exempts(given) {
        tracing::warn!(
            "there is no quota: this member has begun with more than the usual 2 GiB; give \
             --quota-backend-bytes, so that an alarm comes before the disk is full"
        );
    }
    Ok(quota(given, past))
}

/// Reads what earlier starts have noted, or else takes `first`, and notes what follows for the next one.
fn note(member: &Path, given: Option<i64>, first: Past) -> Result<Past, String> {
    let file = member.join(EXEMPT);
    let past = match (file.exists(), member.join(startup::FILE).exists()) {
        (true, _) => Past::Exempt,
        (false, true) => Past::Bound,
        (false, false) => first,
    };
    let written = match (past, past.exempts(given)) {
        (Past::Exempt, false) => remove_if_there(&file),
        (Past::Unknown { .. }, true) => make_empty_file(&file),
        (Past::Exempt | Past::Bound | Past::Unknown { .. }, _) => Ok(()),
    };
    written.map_err(|error| format!("cannot write {}: {error}", file.display()))?;
    Ok(past)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_start_exempts_and_only_the_flag_ends_that() {
        for begins_large in [true, false] {
            let directory = tempfile::tempdir().unwrap();
            let start = |given, is_large: bool| {
                let in_use = if is_large { u64::MAX } else { 0 };
                let first = Past::Unknown { in_use, has_alarm: false };
                note(directory.path(), given, first).unwrap().exempts(given)
            };
            assert_eq!(start(None, begins_large), begins_large);
            make_empty_file(&directory.path().join(startup::FILE)).unwrap();
            assert_eq!([start(None, false), start(None, true)], [begins_large; 2]);
            assert_eq!([start(Some(0), true), start(None, true)], [false; 2]);
        }
    }
}
