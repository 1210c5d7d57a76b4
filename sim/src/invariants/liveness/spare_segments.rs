//! Counts the files that an idle WAL does not need.
//!
//! That does not follow from the entries, because some segments hold only markers or overwritten
//! entries. So recovery is tried without the oldest segment.

use quorate_core::wal::{self, FileOp, Found, Layout, ReadDisk, SECTOR};

use crate::env::disk::Disk;

/// Returns the number of unneeded files in a WAL.
pub(crate) fn spare_files(log: &Disk, layout: Layout) -> u64 {
    let Ok(mut names) = log.list();
    names.retain(|name| name.starts_with('0')); // Segments and preallocated files are numbered.
    names.sort();
    let (segments, preallocated): (Vec<_>, Vec<_>) =
        names.into_iter().partition(|name| name.ends_with(".wal"));
    let fits = |pair: &&[String]| {
        let (Ok(one), Ok(next)) = (log.read(&pair[0]), log.read(&pair[1]));
        used(&one) + used(&next) <= one.len()
    };
    let short = segments.windows(2).filter(fits).count();
    let is_spare = segments.len() > 1 && recovers_without(log, layout, &segments[0]);
    (preallocated.len().saturating_sub(1) + short + usize::from(is_spare)) as u64
}

/// The bytes of a segment up to its last sector that is not blank.
fn used(segment: &[u8]) -> usize {
    let end = segment.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    end.next_multiple_of(SECTOR)
}

/// Whether recovery finds the same log without this file.
fn recovers_without(log: &Disk, layout: Layout, name: &str) -> bool {
    let mut without = log.clone();
    without.execute(&FileOp::Remove { name: name.to_owned() });
    let found = |disk| match wal::recover(disk, layout) {
        Ok(Found::Log(found)) => Some((found.base, found.entries)),
        Ok(Found::Nothing) | Err(_) => None,
    };
    found(&without).is_some_and(|rest| Some(rest) == found(log))
}

#[cfg(test)]
mod tests {
    use quorate_core::raft::Entry;
    use quorate_core::types::{ClusterId, Index, NodeId, Term};
    use quorate_core::wal::{Identity, Wal, Write};

    use super::*;

    const LAYOUT: Layout = Layout { segment_size: 4096 };

    /// Builds a WAL of 40 entries that retains the last 20, executing only the operations that
    /// `is_done` selects.
    fn log(is_done: fn(&FileOp) -> bool) -> Disk {
        let entry = |index| Entry { index: Index(index), term: Term(1), command: "put".into() };
        let (mut disk, mut ops) = (Disk::default(), Vec::new());
        let identity = Identity { cluster: ClusterId(1), member: NodeId(1) };
        Wal::create(identity, entry(1), &mut ops);
        ops.drain(..).for_each(|op| disk.execute(&op));
        let Ok(Found::Log(mut found)) = wal::recover(&disk, LAYOUT) else { panic!("no log") };
        for number in 2..=40 {
            let discard = (number == 40).then(|| entry(20).id());
            let write = Write {
                number,
                hard_state: found.hard,
                entries: vec![entry(number)],
                compact_through: discard,
            };
            let _ = found.wal.plan(&[write], &mut ops);
        }
        ops.iter().filter(|op| is_done(op)).for_each(|op| disk.execute(op));
        disk
    }

    /// Adds a file that is blank after its first sector.
    fn add(disk: &mut Disk, name: &str) {
        let name = name.to_owned();
        disk.execute(&FileOp::Create { name: name.clone(), size: 4096, filled: true });
        disk.execute(&FileOp::Write { name, offset: 0, bytes: vec![1; SECTOR].into() });
    }

    #[test]
    fn counts_an_obsolete_segment() {
        assert_eq!(spare_files(&log(|_| true), LAYOUT), 0);
        assert_eq!(spare_files(&log(|op| !matches!(op, FileOp::Remove { .. })), LAYOUT), 1);
    }

    #[test]
    fn counts_a_second_preallocated_file() {
        let mut disk = log(|_| true);
        for (name, spare) in [("promised.tmp", 0), ("0a.tmp", 0), ("0b.tmp", 1)] {
            add(&mut disk, name);
            assert_eq!(spare_files(&disk, LAYOUT), spare, "{name}");
        }
    }

    #[test]
    fn counts_a_segment_started_too_early() {
        let mut disk = Disk::default();
        add(&mut disk, "01.wal");
        add(&mut disk, "02.wal");
        assert_eq!(spare_files(&disk, LAYOUT), 1);
    }
}
