//! The startup of one member, against reference models.
//!
//! In a cluster, peers and retries hide most wrong decisions of a startup, and few runs combine
//! several defects of one directory. These randomized tests check each decision where it is made.

pub mod admission;
mod admission_model;
mod directory;
mod handshake;
mod history;
mod joining;
mod lineage;
mod outcome;
mod peer_reports;
pub mod planner;
mod processes;
mod scenario;
pub mod waiting;

use quorate_core::types::{ClusterId, NodeId};
use quorate_core::wal::{Identity, Layout};

/// The member under test.
const OWN: NodeId = NodeId(1);
const IDENTITY: Identity = Identity { cluster: ClusterId(0xc1), member: OWN };
const OTHER_CLUSTER: ClusterId = ClusterId(0xc2);
const LAYOUT: Layout = Layout { segment_size: 4096 };
