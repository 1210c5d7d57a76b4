//! Whether a data directory goes on without a quota: data of release 0.1.0, or from a backup, may exceed the usual one.
//!
//! That is decided at its first start with a quota, and noted in a file. The size at a later start does not tell: writes
//! under way may exceed a quota, and a key space may be compacted or lost.
//!
//! Not here: what a quota does (core's `router/room.rs`).

use std::path::Path;

use quorate_core::router::{USUAL_QUOTA, quota};
use quorate_core::startup;
use quorate_core::store::Store;

use crate::serve::disk::{make_empty_file, remove_if_there};

const EXEMPT: &str = "no-quota";

/// The quota of the member in this directory. To be asked before the identity file is
/// written, which no earlier release has.
pub fn decide(member: &Path, given: Option<i64>, store: &Store) -> Result<Option<u64>, String> {
    // An alarm says that there was a quota where a backup comes from.
    let is_large = store.size_in_use() > USUAL_QUOTA && store.alarms(0).is_empty();
    let is_exempt = is_exempt(member, given, is_large)?;
    if is_exempt {
        tracing::warn!(
            "there is no quota: this member has begun with more than the usual 2 GiB; give \
             --quota-backend-bytes, so that an alarm comes before the disk is full"
        );
    }
    Ok(quota(given, is_exempt))
}

/// A quota that is `given` ends that for good.
fn is_exempt(member: &Path, given: Option<i64>, is_large: bool) -> Result<bool, String> {
    let note = member.join(EXEMPT);
    let written = if given.is_some() {
        remove_if_there(&note)
    } else if is_large && !member.join(startup::FILE).exists() {
        make_empty_file(&note)
    } else {
        Ok(())
    };
    written.map_err(|error| format!("cannot write {}: {error}", note.display()))?;
    Ok(note.exists())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_start_exempts_and_only_the_flag_ends_that() {
        for begins_large in [true, false] {
            let directory = tempfile::tempdir().unwrap();
            let start = |given, is_large| is_exempt(directory.path(), given, is_large).unwrap();
            assert_eq!(start(None, begins_large), begins_large);
            make_empty_file(&directory.path().join(startup::FILE)).unwrap();
            assert_eq!([start(None, false), start(None, true)], [begins_large; 2]);
            assert_eq!([start(Some(0), true), start(None, true)], [false; 2]);
        }
    }
}
