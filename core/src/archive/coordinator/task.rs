//! The coordinator's inputs and outputs.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use bytes::Bytes;

use super::spool::SpoolFile;
use crate::archive::{Generation, GenerationId, Lane, Listed, Notice, Object, Request, Upload};

/// The empty file in the data directory that the operator deletes to accept a missing generation.
pub const MARKER: &str = "member/backup-missing";

/// What the driver must do before it polls again.
#[derive(Debug)]
pub enum Action {
    /// Start a task, and report its result exactly once.
    Start(Slot, Task),
    /// Release the store, and load the requested values, if any.
    Yield,
    Log(Event),
}

/// A sequence of tasks, of which at most one is outstanding.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Slot {
    Archiver(Lane),
    Job(Job),
}

/// Work that never delays the archiver's own requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Job {
    State,
    Spool,
    Backlog,
    Gaps,
    Presence,
    CrashLoop,
    Report,
    Survey,
    BaseCheck,
    Scrub,
    Coverage,
}

/// An idempotent I/O operation.
#[derive(Clone, Debug)]
pub enum Task {
    /// A request, and the time after which to cancel it, if that is shorter than usual.
    Request(Request, Option<Duration>),
    /// Store the member's report at the destination, under this name.
    PutReport(String, Bytes),
    /// Replace the state file in the data directory, atomically and durably.
    SaveState(Bytes),
    /// Create the [`MARKER`] durably, or remove it.
    SetMarker(bool),
    /// Return whether the [`MARKER`] exists.
    CheckMarker,
    /// Create a file with an encoded segment, atomically and durably.
    WriteSpool(SpoolFile, Upload),
    /// Return the [decoded](SpoolFile::decode) segment, or that it is not intact. Fail only if a
    /// retry can succeed.
    ReadSpool(SpoolFile),
    RemoveSpool(SpoolFile),
    /// Return the generations at the destination, without listing their objects.
    ListGenerations,
    /// List a generation's directory, and [parse](Generation::of) that without holding a lock.
    Inspect(GenerationId),
    /// Return whether an object exists and [is intact](Object::verify).
    Verify(Object),
}

/// The result of a successful task.
#[derive(Debug)]
pub enum Response {
    Done,
    Listing(Vec<Listed>),
    HasMarker(bool),
    Segment(Upload),
    Generations(Vec<GenerationId>),
    Generation(Generation),
    IsIntact(bool),
}

/// An event for the log output.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    Notice(Notice),
    /// A base waits for at most this long, because of a crash loop.
    Delayed(Duration),
    Resumed,
    /// A generation ends at this revision, because the spool was removed or is unreadable.
    Discarded(GenerationId, i64),
    /// The segments that an earlier process saved are archived, up to this revision.
    Continued(GenerationId, i64),
    /// They cannot be archived.
    BacklogLost(GenerationId, BacklogLoss),
    /// The destination lacks a generation that was complete.
    Missing(GenerationId),
    Returned(GenerationId),
    /// The operator has deleted the [`MARKER`].
    Accepted(GenerationId),
    StateIgnored,
    /// A finished generation has a missing or corrupted object.
    Defective(GenerationId),
    /// This generation's history contradicts the member's.
    Forked(GenerationId),
}

/// Why the segments that an earlier process saved are deleted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BacklogLoss {
    OtherOwner,
    MissingObject,
    Corrupted,
    FullDisk,
}

impl Job {
    pub(super) fn max_backoff(self, minute: Duration) -> Duration {
        match self {
            // It must keep following the disk's free space.
            Self::Spool => minute / 60,
            // Like any other upload, and like the alert that follows it.
            Self::Backlog | Self::Gaps => minute / 12,
            Self::State
            | Self::Presence
            | Self::CrashLoop
            | Self::Report
            | Self::Survey
            | Self::BaseCheck
            | Self::Scrub
            | Self::Coverage => minute / 2,
        }
    }
}

impl Task {
    pub(super) fn list(directory: String) -> Self {
        Self::Request(Request::List(directory), None)
    }

    pub(super) fn is_listing(&self) -> bool {
        matches!(
            self,
            Self::Request(Request::List(_), _) | Self::ListGenerations | Self::Inspect(_)
        )
    }

    /// Whether it uses the record, the state or the marker.
    #[must_use]
    pub fn is_in_data_directory(&self) -> bool {
        match self {
            Self::Request(request, _) => matches!(request, Request::SaveRecord(_)),
            Self::SaveState(_) | Self::SetMarker(_) | Self::CheckMarker => true,
            Self::PutReport(..)
            | Self::WriteSpool(..)
            | Self::ReadSpool(_)
            | Self::RemoveSpool(_)
            | Self::ListGenerations
            | Self::Inspect(_)
            | Self::Verify(_) => false,
        }
    }
}

impl Response {
    pub(super) fn into_listing(self) -> Vec<Listed> {
        if let Self::Listing(listing) = self { listing } else { Vec::new() }
    }

    /// Returns the result of [`Task::ListGenerations`].
    pub(super) fn into_generations(self) -> Vec<GenerationId> {
        let Self::Generations(ids) = self else { panic!("the response is for another task") };
        ids
    }
}

impl Event {
    /// Whether the event may need an operator's attention.
    #[must_use]
    pub fn is_warning(self) -> bool {
        match self {
            Self::Notice(notice) => notice.is_warning(),
            Self::Delayed(_)
            | Self::Discarded(..)
            | Self::BacklogLost(..)
            | Self::Missing(_)
            | Self::Returned(_)
            | Self::StateIgnored
            | Self::Defective(_)
            | Self::Forked(_) => true,
            Self::Resumed | Self::Continued(..) | Self::Accepted(_) => false,
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Notice(notice) => notice.fmt(f),
            Self::Delayed(time) => write!(
                f,
                "delaying the backup's base for up to {time:.0?}, because this member crashed \
                 three times within an hour; it archives nothing until then"
            ),
            Self::Resumed => f.write_str("uploading the backup's delayed base"),
            Self::Discarded(id, revision) => write!(
                f,
                "discarded the backup's saved backlog, because the disk is nearly full or \
                 failing; generation {id} has no revisions after {revision}"
            ),
            Self::Continued(id, revision) => write!(
                f,
                "archived the backlog of an earlier process; backup generation {id} ends at \
                 revision {revision}"
            ),
            Self::BacklogLost(id, reason) => {
                let reason = match reason {
                    BacklogLoss::OtherOwner => "--backup-url or --name has changed",
                    BacklogLoss::MissingObject => {
                        "its base or an earlier segment is not in the archive"
                    }
                    BacklogLoss::Corrupted => "a file of the backlog is corrupted",
                    BacklogLoss::FullDisk => "the disk is nearly full",
                };
                write!(
                    f,
                    "discarded the backlog that an earlier process saved for backup generation \
                     {id}, because {reason}; run `quorate utl archive list` to see any gap"
                )
            }
            Self::Missing(id) => write!(
                f,
                "backup generation {id} was complete, but is missing from the archive; mount its \
                 volume or restore its objects, or delete {MARKER} in the data directory to \
                 accept the loss"
            ),
            Self::Returned(id) => write!(
                f,
                "backup generation {id} is in the archive again; if a volume was mounted, copy the \
                 generations under its mount point onto it, or their revisions remain a gap"
            ),
            Self::Defective(id) => write!(
                f,
                "backup generation {id} has a missing or corrupted object; unless you pruned it, \
                 run `quorate utl archive verify` to see which revisions can still be restored"
            ),
            Self::Forked(id) => write!(
                f,
                "backup generation {id} has another history than this member, so the archive has \
                 a fork; give a restored or new cluster its own --backup-url"
            ),
            Self::StateIgnored => f.write_str("replacing the backup's corrupted state file"),
            Self::Accepted(id) => write!(f, "accepted the loss of backup generation {id}"),
        }
    }
}
