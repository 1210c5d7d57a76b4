//! The results and errors of reading an archive.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use super::format::{GenerationId, Mark};
use super::restorer::Target;
use crate::store::{Damage, Store};

/// A state that was rebuilt from an archive.
#[derive(Debug)]
pub struct Restored {
    /// The state, with all values in memory.
    pub store: Store,
    /// The generation whose base was loaded.
    pub generation: GenerationId,
    /// The last entry that was replayed.
    pub mark: Mark,
    /// Problems that did not prevent the restore.
    pub warnings: Vec<Warning>,
    pub disagreement: Option<Disagreement>,
}

/// Members have different states at the requested time, and their dates differ by over a second.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Disagreement {
    /// The lower and the higher revision at that time.
    pub revisions: (i64, i64),
    pub(super) restored: i64,
    pub(super) difference_ms: u64,
}

/// A problem that did not prevent a restore.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Warning {
    /// An object is unusable.
    Defect(Defect),
    /// A generation without a complete base has reached this later revision.
    Unfinished(GenerationId, i64),
    /// The generation ends at this revision, before the requested time.
    AfterEnd(i64),
}

/// An unusable object.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Defect {
    /// Its generation.
    pub generation: GenerationId,
    /// Its name, with `*` for the part that is unknown.
    pub object: String,
    /// What is wrong with it.
    pub flaw: Flaw,
}

/// The reason why an object is unusable.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Flaw {
    /// It does not exist.
    Missing,
    /// It does not match its checksum.
    Checksum,
    /// Its size or structure is invalid.
    Malformed,
    /// It has an unknown format version or command.
    Unsupported,
    /// It does not continue a valid snapshot.
    Snapshot(Damage),
    /// Its replay does not lead to the state that the member had.
    Diverged,
}

/// The reason why a restore failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RestoreError<E> {
    /// The destination could not be read.
    Source(E),
    /// Generations have different histories. Holds the state that each has for the target.
    Ambiguous(Vec<(GenerationId, Mark)>),
    /// An object is unusable, and this other generation has the target from another history.
    OnlyFork(Box<Defect>, GenerationId),
    /// No generation can restore the target.
    OutOfReach {
        /// The requested state.
        target: Target,
        /// The object that is in the way, if any.
        defect: Option<Box<Defect>>,
        /// The last restorable revision before the target.
        before: Option<i64>,
        /// The first restorable revision after it.
        after: Option<i64>,
    },
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Defect(defect) => defect.fmt(f),
            Self::AfterEnd(revision) => write!(
                f,
                "the generation ends before that time, at revision {revision}. Unless the cluster \
                 was idle, its next writes are missing or were archived late; try --revision"
            ),
            Self::Unfinished(id, revision) => {
                write!(f, "generation {id} reaches revision {revision}, but its base is incomplete")
            }
        }
    }
}

impl fmt::Display for Disagreement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { revisions: (low, high), restored, difference_ms } = *self;
        write!(
            f,
            "members disagree by {:?} about that time, because of a wrong clock or lag: one had \
             revision {low}, and another revision {high}. Using {restored}; to choose, use \
             --revision",
            Duration::from_millis(difference_ms)
        )
    }
}

impl fmt::Display for Defect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "object {} ", self.object)?;
        match &self.flaw {
            Flaw::Missing => f.write_str("is missing"),
            Flaw::Checksum => f.write_str("is corrupted: it does not match its checksum"),
            Flaw::Malformed => f.write_str("is corrupted: its structure is invalid"),
            Flaw::Unsupported => f.write_str("needs a newer release of Quorate"),
            Flaw::Snapshot(error) => write!(f, "cannot be loaded: {error}"),
            Flaw::Diverged => f.write_str("does not replay to the state that the member had"),
        }
    }
}

impl<E: fmt::Display> fmt::Display for RestoreError<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Source(error) => error.fmt(f),
            Self::Ambiguous(choices) => {
                f.write_str(
                    "generations disagree about that state; choose one with --generation:",
                )?;
                choices
                    .iter()
                    .try_for_each(|(id, at)| write!(f, " {id} (revision {})", at.revision))
            }
            Self::OnlyFork(defect, id) => write!(
                f,
                "{defect}; only a different history is within reach, with --generation {id}"
            ),
            Self::OutOfReach { target, defect, before, after } => {
                match (defect, target) {
                    (Some(defect), _) => defect.fmt(f),
                    (None, Target::Latest) => f.write_str("the archive has no complete base"),
                    (None, Target::Revision(at)) => {
                        write!(f, "revision {at} is not in the archive")
                    }
                    (None, Target::Time(_)) => f.write_str("that time is not in the archive"),
                }?;
                match (before, after) {
                    (Some(before), _) => {
                        write!(f, "; the last revision within reach is {before}")?;
                        after.map_or(Ok(()), |after| write!(f, ", and the next is {after}"))
                    }
                    (None, Some(after)) => {
                        write!(f, "; the first revision within reach is {after}")
                    }
                    (None, None) => f.write_str("; no revision is within reach"),
                }
            }
        }
    }
}

impl core::error::Error for Defect {}

impl<E: fmt::Debug + fmt::Display> core::error::Error for RestoreError<E> {}
