//! The reason why a starting member cannot serve yet.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use quorate_common::version;
use quorate_core::api::diagnosispb::{Observation, View};
use quorate_core::wal::Identity;

/// The error in the status of a member that has not caught up since it started.
pub(crate) const STARTING: &str = "this member is starting, and has not caught up yet";

/// The reason given by a member that started without a usable backend.
pub(crate) const NEEDS_STORE: &str =
    "its backend is corrupted, and it needs a snapshot from a peer";

/// The condition that a starting member is waiting for.
pub(crate) struct Waiting {
    /// Completes the message `this member cannot serve yet: ..`.
    cause: &'static str,
    /// The latest error or progress message.
    detail: Mutex<String>,
    /// The member's IDs, if they are known yet.
    pub identity: Option<Identity>,
    /// When the wait started.
    pub since: Instant,
}

impl Waiting {
    pub(crate) fn new(cause: &'static str, identity: Option<Identity>) -> Arc<Self> {
        Arc::new(Self { cause, detail: Mutex::default(), identity, since: Instant::now() })
    }

    /// Updates the detail. Returns whether it changed, so that the caller logs it only once.
    pub(crate) fn set_detail(&self, detail: &str) -> bool {
        let mut current = self.detail.lock().unwrap_or_else(PoisonError::into_inner);
        let has_changed = *current != detail;
        detail.clone_into(&mut current);
        has_changed
    }

    /// Returns the reason for peers. It never changes, so they log it only once.
    pub(crate) fn reason(&self) -> String {
        format!("this member cannot serve yet: {}", self.cause)
    }

    /// Returns the member's view. It omits the detail, which can have URLs and paths.
    pub(crate) fn view(&self) -> View {
        let (cluster_id, id) = self.identity.map_or((0, 0), |it| (it.cluster.0, it.member.0));
        let (release, errors) = (version::OWN.to_owned(), vec![self.reason()]);
        let observations = vec![Observation { id, release, errors, ..Observation::default() }];
        View { cluster_id, member_id: id, observations, ..View::default() }
    }

    /// Returns the reason with the latest detail, for clients and operators.
    pub(crate) fn detailed_reason(&self) -> String {
        let detail = self.detail.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let colon = if detail.is_empty() { "" } else { ": " };
        format!("{}{colon}{detail}", self.reason())
    }
}
