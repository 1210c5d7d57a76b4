//! The disk and the Quorate process of a member, or of a copy of one.

use std::collections::BTreeSet;

use quorate_core::migration::{Log, Stage, Status};
use quorate_core::types::ClusterId;

use super::etcd::{Node, id};
use super::paxos::decision;
use super::process::Process;

pub(crate) const CLUSTER: ClusterId = ClusterId(7);

/// etcd's files as Quorate finds them. The two may be from different times.
#[derive(Clone)]
pub(crate) struct Files {
    pub wal: Node,
    pub database: Node,
}

#[derive(Clone, Default)]
pub(crate) struct Machine {
    /// The member whose data it has.
    pub member: usize,
    /// The files on which Quorate last started.
    pub files: Option<Files>,
    /// The durable status.
    pub fence: Option<Status>,
    /// The owners of the logs whose converted data is on its disk.
    pub converted: BTreeSet<u64>,
    pub process: Option<Process>,
    /// Whether it has exited because the chosen log lacks its committed entries.
    pub has_diverged: bool,
}

impl Machine {
    pub(crate) fn new(member: usize) -> Self {
        Self { member, ..Self::default() }
    }

    /// The operator starts etcd whenever that is possible.
    pub(crate) fn runs_etcd(&self) -> bool {
        self.fence.is_none() && self.process.is_none()
    }

    pub(crate) fn has_offered(&self) -> bool {
        self.fence.as_ref().is_some_and(|status| status.stage() >= Stage::Offered)
    }

    pub(crate) fn decision(&self) -> Option<&Log> {
        decision(self.fence.as_ref()?)
    }

    pub(crate) fn files(&self) -> &Files {
        self.files.as_ref().expect("Quorate has started")
    }

    pub(crate) fn process(&mut self) -> &mut Process {
        self.process.as_mut().expect("Quorate is running")
    }

    /// Returns the initial status for its files.
    pub(crate) fn describe(&self) -> Status {
        Status::fenced(CLUSTER, self.files().wal.describe(self.member))
    }

    pub(crate) fn convert(&mut self) {
        let status = self.describe();
        self.converted.insert(id(self.member));
        self.fence = Some(status.clone());
        self.process().converted(status);
    }
}
