//! The disk and the Quorate process of a member, or of a copy of one.

use std::collections::BTreeSet;

use quorate_core::migration::{Log, Participant, Stage, Status};
use quorate_core::types::ClusterId;

use super::etcd::{Node, id};

/// etcd's files as Quorate finds them. The two may be from different times.
#[derive(Clone)]
pub struct Files {
    pub wal: Node,
    pub database: Node,
}

#[derive(Clone, Default)]
pub struct Machine {
    /// The member whose data it has.
    pub member: usize,
    /// The files on which Quorate last started.
    pub files: Option<Files>,
    /// The durable status.
    pub fence: Option<Status>,
    /// The owners of the logs whose converted data is on its disk.
    pub converted: BTreeSet<u64>,
    pub process: Option<Participant>,
    /// Whether it has exited because the chosen log lacks its committed entries.
    pub has_diverged: bool,
}

impl Machine {
    pub fn new(member: usize) -> Self {
        Self { member, ..Self::default() }
    }

    /// The operator starts etcd whenever that is possible.
    pub fn runs_etcd(&self) -> bool {
        self.fence.is_none() && self.process.is_none()
    }

    pub fn has_offered(&self) -> bool {
        self.fence.as_ref().is_some_and(|status| status.stage() >= Stage::Offered)
    }

    pub fn decision(&self) -> Option<&Log> {
        self.fence.as_ref()?.decision()
    }

    pub fn files(&self) -> &Files {
        self.files.as_ref().expect("Quorate has started")
    }

    pub fn process(&mut self) -> &mut Participant {
        self.process.as_mut().expect("Quorate is running")
    }

    /// Its first status, in a cluster of so many members.
    pub fn describe(&self, members: usize) -> Status {
        Status::fenced(ClusterId(7), self.files().wal.describe(self.member, members))
    }

    pub fn convert(&mut self, members: usize) {
        let status = self.describe(members);
        self.converted.insert(id(self.member));
        self.fence = Some(status.clone());
        self.process().converted(status);
    }
}
