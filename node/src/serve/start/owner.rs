//! Keeps a log and a key space apart that do not belong together.
//!
//! ```text
//!   restored/member/cluster-5e1f..-77b1..      the id of the cluster, and a random number
//!   --wal-dir: a log of cluster 8c02..         from before the restore: refused
//!   --wal-dir: cluster-5e1f..-4d02..           of another data directory: refused
//! ```
//! With `--wal-dir` they are in two places, and every cluster begins at the same entry. So a log may seem to fit a key
//! space that it has nothing to do with, and would be replayed over it. The id alone does not tell: clusters that are
//! founded with the same flags have the same one.
//!
//! The mark is the name of an empty file, which is there whole or not at all. A directory without one takes that of
//! the other: it is of release 0.1.0, or was emptied. A mark of another cluster beside a log is left from an earlier one.
//!
//! Not here: whether the entries of a log fit the key space (core's `actors::fit`).

use std::fs;
use std::path::Path;

use quorate_core::types::ClusterId;

use super::datadir::DataDir;
use crate::serve::disk::{make_empty_file, sync_directory};
use crate::serve::threads::fresh;

/// Whose a directory is.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Mark {
    cluster: ClusterId,
    number: u64,
}

/// Refuses the log, which is of this cluster, if it does not belong to the data directory.
pub fn check(data: &DataDir, cluster: ClusterId) -> Result<(), String> {
    let Some(own) = Mark::read(data.member())? else { return Ok(()) };
    let whose = if own.cluster != cluster {
        format!("cluster {cluster}, and not of {}", own.cluster)
    } else if Mark::read(&data.wal())?.is_some_and(|log| log.cluster == cluster && log != own) {
        "another data directory".to_owned()
    } else {
        return Ok(());
    };
    Err(format!(
        "the log in {} does not belong to {}: it is of {whose}; nothing was changed; give the --wal-dir \
         with which this data directory was made or restored, or none if it had none",
        data.wal().display(),
        data.root().display()
    ))
}

/// Marks a data directory, and the directory of its log.
pub fn note(data: &DataDir, cluster: ClusterId) -> Result<(), String> {
    let found = [Mark::read(data.member())?, Mark::read(&data.wal())?];
    let mark = found.into_iter().flatten().find(|mark| mark.cluster == cluster);
    let mark = mark.unwrap_or_else(|| Mark::new(cluster));
    mark.write(&data.wal())?;
    mark.write(data.member())
}

/// Marks the directories of a restored member.
pub fn note_restored(directories: [&Path; 2], cluster: ClusterId) -> Result<(), String> {
    let mark = Mark::new(cluster);
    directories.into_iter().try_for_each(|directory| mark.write(directory))
}

impl Mark {
    fn new(cluster: ClusterId) -> Self {
        Self { cluster, number: fresh() }
    }

    fn read(directory: &Path) -> Result<Option<Self>, String> {
        let files = fs::read_dir(directory)
            .map_err(|error| format!("cannot list {}: {error}", directory.display()))?;
        Ok(files.flatten().find_map(|file| Self::parse(file.file_name().to_str()?)))
    }

    fn parse(name: &str) -> Option<Self> {
        let (cluster, number) = name.strip_prefix("cluster-")?.split_once('-')?;
        let [cluster, number] = [cluster, number].map(|it| u64::from_str_radix(it, 16).ok());
        Some(Self { cluster: ClusterId(cluster?), number: number? })
    }

    fn name(self) -> String {
        format!("cluster-{}-{:x}", self.cluster, self.number)
    }

    /// Makes it the durable mark of a directory, instead of one that an emptied directory has kept.
    fn write(self, directory: &Path) -> Result<(), String> {
        let path = directory.join(self.name());
        let written = match Self::read(directory)? {
            Some(old) if old == self => return Ok(()),
            Some(old) => fs::rename(directory.join(old.name()), &path)
                .and_then(|()| sync_directory(directory)),
            None => make_empty_file(&path),
        };
        written.map_err(|error| format!("cannot write {}: {error}", path.display()))
    }
}
