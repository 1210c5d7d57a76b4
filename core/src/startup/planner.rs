//! The startup planner: from the flags, the data directory and the peers' responses to file
//! operations and an outcome.
//!
//! ```text
//!   read the WAL ------> read the keyspace --> check the members --> write ---------> Started
//!    missing: bootstrap   corrupt: rebuild      not listed yet:       truncate the WAL
//!             or join              or fetch     ask the peers         force a new cluster
//!    corrupt: repair                                                  markers, identity
//! ```
//! The driver calls [`Planner::step`] until it returns [`Step::Start`] or an error.
//!
//! Invariants:
//! - A startup that is rejected changes no intact data. At most it records the rejection.
//! - After a crash between any two operations, the next startup succeeds.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::mem;

use super::directory::{Area, Directory, Keyspace, Operation};
use super::force::Verdict;
use super::markers::Markers;
use super::report::{ErrorKind, Notice, StartError};
use super::search::RunningCluster;
use super::{
    Bootstrap, FILE, Incarnation, LogLost, PeerReport, RejectReason, Rejection, Roster, force,
    has_promised, members, wal_repair,
};
use crate::api::etcdserverpb::Member;
use crate::entry::Entry;
use crate::request;
use crate::router::QuotaHistory;
use crate::snap::{Clearing, SnapshotFiles};
use crate::store::Store;
use crate::types::{Index, LogId, NodeId, Term};
use crate::version::Release;
use crate::wal::{self, FileOp, Found, Identity, Layout, Recovered, Wal};

const FIND_WAL: &str = "set --wal-dir to the original location, or put the WAL back";

/// The flags that affect a startup.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The layout of the WAL.
    pub layout: Layout,
    /// The etcd release that this binary emulates.
    pub release: Release,
    /// `--initial-cluster-state=existing`.
    pub joins_existing: bool,
    /// Whether `--initial-cluster` names other members.
    pub names_peers: bool,
    /// `--force-new-cluster`.
    pub force_new_cluster: bool,
    /// `--bootstrap-with-quorum`.
    pub bootstrap_with_quorum: bool,
    /// `--force-without-peer-check`.
    pub force_without_peer_check: bool,
    /// `--quota-backend-bytes`.
    pub quota: Option<i64>,
}

impl Options {
    /// Returns the options of a member that is started without flags.
    #[must_use]
    pub fn new(layout: Layout, release: Release) -> Self {
        Self {
            layout,
            release,
            joins_existing: false,
            names_peers: false,
            force_new_cluster: false,
            bootstrap_with_quorum: false,
            force_without_peer_check: false,
            quota: None,
        }
    }
}

/// What the driver does next.
#[derive(Debug)]
pub enum Step {
    /// Execute these operations in order.
    Execute(Vec<Operation>),
    /// Pass the initial members, from the flags or from discovery, to [`Planner::bootstrap`].
    Bootstrap,
    /// [`Search`](super::Search) for the running cluster, and pass it to [`Planner::cluster_found`].
    FindCluster {
        /// The member to look for; `None`: the one with the advertised peer URLs.
        own: Option<Identity>,
        /// What is wrong with the backend, if that is the reason.
        corruption: Option<String>,
    },
    /// After [`ASK_DELAY`](super::ASK_DELAY), request a report from each of the `peers`, briefly,
    /// and pass those that arrive to [`Planner::peers_reported`].
    AskPeers {
        /// The other members.
        peers: Vec<Member>,
        /// The report to serve from now until the member runs.
        own: PeerReport,
    },
    /// The directory is ready. [`Admission`](super::Admission) decides when the member takes part.
    Start(Box<Started>),
}

/// The state with which a member starts. All of it is on disk.
#[derive(Debug)]
pub struct Started {
    /// The WAL.
    pub wal: Recovered,
    /// The keyspace.
    pub store: Store,
    /// Whether `store` is an empty placeholder until a peer sends its keyspace.
    pub lacks_store: bool,
    /// All members, including this one.
    pub members: Vec<Member>,
    /// The voters as a peer reported them, if this member lacks the entry that added it.
    pub voters: Option<BTreeSet<NodeId>>,
    /// Who must take part, if this member bootstraps its cluster.
    pub bootstrap: Bootstrap,
    /// The contents of the identity file.
    pub roster: Roster,
    /// The members that `--force-new-cluster` has ever removed here.
    pub cut_off: BTreeSet<NodeId>,
    /// The storage quota in bytes, if there is one.
    pub quota: Option<u64>,
}

impl Started {
    /// Returns the peers to request the keyspace from, if it is missing.
    #[must_use]
    pub fn keyspace_sources(&self) -> Option<Vec<NodeId>> {
        let members = self.members.iter().map(|member| NodeId(member.id));
        self.lacks_store.then(|| members.filter(|id| *id != self.wal.identity.member).collect())
    }
}

/// Plans one startup.
#[derive(Debug)]
pub struct Planner {
    options: Options,
    incarnation: Incarnation,
    token: u64,
    phase: Phase,
    markers: Markers,
    /// The snapshot that is yet to be written to the backend.
    resumed: Option<LogId>,
    cluster: Option<(Identity, RunningCluster)>,
    reports: Option<Vec<PeerReport>>,
    peer_check: force::PeerCheck,
    ops: Vec<Operation>,
}

#[derive(Debug)]
enum Phase {
    RemovePartialSnapshots,
    ReadWal,
    ReadKeyspace(Box<Started>),
    ReplaceBackend(Box<Started>, StartError),
    CheckMembers(Box<Started>),
    Force(Box<Started>),
    RereadWal(Box<Started>),
    Finish(Box<Started>),
    Start(Box<Started>),
    Fail(StartError),
}

/// The next phase, and what the driver must find out before it.
type Transition = Result<(Phase, Option<Step>), StartError>;

impl Planner {
    /// Begins a startup. `incarnation` identifies the directory if it is new, and `token`
    /// identifies this start. Both are random.
    #[must_use]
    pub fn new(options: Options, incarnation: Incarnation, token: u64) -> Self {
        let (phase, markers, ops) = (Phase::RemovePartialSnapshots, Markers::default(), Vec::new());
        Self {
            options,
            incarnation,
            token,
            phase,
            markers,
            resumed: None,
            cluster: None,
            reports: None,
            peer_check: force::PeerCheck::default(),
            ops,
        }
    }

    /// Decides the next step. `advertised` returns the members of a list that best match the peer
    /// URLs that the flags advertise.
    pub fn step(
        &mut self,
        dir: &mut impl Directory,
        advertised: impl Fn(&[Member]) -> Vec<NodeId>,
    ) -> Result<Step, StartError> {
        while self.ops.is_empty() {
            let (phase, step) = match mem::replace(&mut self.phase, Phase::RemovePartialSnapshots) {
                Phase::RemovePartialSnapshots => self.remove_partial_snapshots(dir)?,
                Phase::ReadWal => self.read_wal(dir)?,
                Phase::ReadKeyspace(state) => self.read_keyspace(dir, state, &advertised)?,
                Phase::ReplaceBackend(state, error) => self.replace_backend(state, error)?,
                Phase::CheckMembers(state) => self.check_members(dir, state, &advertised)?,
                Phase::Force(state) => self.force(dir, state)?,
                Phase::RereadWal(mut state) => {
                    state.wal = self.reread_wal(dir)?;
                    (Phase::Finish(state), None)
                }
                Phase::Finish(state) => self.finish(dir, state)?,
                Phase::Start(state) => return Ok(Step::Start(state)),
                Phase::Fail(error) => return Err(error),
            };
            self.phase = phase;
            if let Some(step) = step {
                return Ok(step);
            }
        }
        Ok(Step::Execute(mem::take(&mut self.ops)))
    }

    /// Responds to [`Step::Bootstrap`]. All initial members must pass the same `members`.
    pub fn bootstrap(&mut self, identity: Identity, members: Vec<Member>) {
        let entry =
            Entry { index: Index(1), term: Term(1), command: request::bootstrap_command(members) };
        let mut ops = Vec::new();
        Wal::create(identity, entry, &mut ops);
        self.report(Notice::Bootstrapping);
        self.write_wal(ops);
    }

    /// Responds to [`Step::FindCluster`] with the cluster that lists this member as `identity`.
    pub fn cluster_found(&mut self, identity: Identity, cluster: RunningCluster) {
        self.cluster = Some((identity, cluster));
    }

    /// Responds to [`Step::AskPeers`].
    pub fn peers_reported(&mut self, reports: Vec<PeerReport>) {
        self.reports = Some(reports);
    }

    /// An incomplete snapshot may have filled the disk, and even reading the backend needs space.
    fn remove_partial_snapshots(&mut self, dir: &impl Directory) -> Transition {
        let removals = SnapshotFiles::drafts(dir.disk(Area::Snapshots)).map_err(StartError::io)?;
        self.ops.extend(removals.into_iter().map(|op| Operation::File(Area::Snapshots, op)));
        Ok((Phase::ReadWal, None))
    }

    fn read_wal(&mut self, dir: &mut impl Directory) -> Transition {
        self.markers = Markers::read(dir)?;
        let roster = super::read(dir.disk(Area::Member)).map_err(|cause| {
            ErrorKind::StateLost.because(format!("{}/{FILE}: {cause}", dir.path(Area::Member)))
        })?;
        let wal = match wal::recover(dir.disk(Area::Wal), self.options.layout) {
            Ok(Found::Log(wal)) => Some(wal),
            Ok(Found::Nothing) => None,
            Err(error) => {
                if let Some(owner) = wal::owner(dir.disk(Area::Wal)) {
                    self.markers.check_owner(dir, owner.cluster)?;
                }
                self.ops = wal_repair::plan(dir, &self.options, error)?;
                return Ok((Phase::ReadWal, None));
            }
        };
        let last = |wal: &Recovered| wal.entries.last().map_or(wal.base, Entry::id);
        let promised = wal.as_ref().map(|wal| has_promised(wal.hard, last(wal)));
        let mut roster = Roster::start(roster, promised, self.incarnation, self.token)
            .map_err(|LogLost| wal_lost(dir))?;
        let Some(wal) = wal else { return self.create_wal(dir) };
        self.markers.check_owner(dir, wal.identity.cluster)?;
        if let Some(rejection) = roster.rejection.take()
            && !(self.forces() && force::has_data(&wal))
        {
            return Err(StartError::rejected(wal.identity.member, rejection));
        }
        if let Some(peer) = roster.separate_peer.take()
            && self.options.names_peers
            && !self.options.force_new_cluster
        {
            return Err(StartError::separate(peer));
        }
        // A restored or migrated member has the data, so it cannot start an empty cluster.
        let bootstrap = if self.options.bootstrap_with_quorum || force::has_data(&wal) {
            Bootstrap::Quorum
        } else {
            Bootstrap::AllMembers
        };
        let state = Started {
            wal,
            bootstrap,
            store: Store::new(),
            lacks_store: false,
            members: Vec::new(),
            voters: None,
            roster,
            cut_off: BTreeSet::new(),
            quota: None,
        };
        Ok((Phase::ReadKeyspace(Box::new(state)), None))
    }

    fn create_wal(&mut self, dir: &impl Directory) -> Transition {
        if dir.has_backend().map_err(|error| error.in_backend(&dir.backend_path()))? {
            return Err(orphaned_backend(dir));
        }
        if !self.options.joins_existing {
            return Ok((Phase::ReadWal, Some(Step::Bootstrap)));
        }
        let Some((identity, _)) = self.cluster else {
            return Ok((Phase::ReadWal, Some(Step::FindCluster { own: None, corruption: None })));
        };
        let mut ops = Vec::new();
        Wal::create_empty(identity, &mut ops);
        self.report(Notice::Joining(identity.member));
        self.write_wal(ops);
        Ok((Phase::ReadWal, None))
    }

    fn read_keyspace(
        &mut self,
        dir: &mut impl Directory,
        mut state: Box<Started>,
        advertised: impl Fn(&[Member]) -> Vec<NodeId>,
    ) -> Transition {
        // Where the WAL suffices, another member's directory is rejected before any repair.
        let own = state.wal.identity.member;
        let initial = members::unchanged(&state.wal);
        if let Some(initial) = initial.filter(|initial| members::find(initial, own).is_some()) {
            members::check(&initial, own, &dir.root(), advertised)?;
        }
        match Keyspace::read(dir, &state.wal) {
            Ok(keyspace) => (state.store, self.resumed) = (keyspace.store, keyspace.resumed),
            Err(error) if error.kind == ErrorKind::BackendCorrupt => {
                return Ok((Phase::ReplaceBackend(state, error), None));
            }
            Err(error) => return Err(error),
        }
        Ok((Phase::CheckMembers(state), None))
    }

    /// The WAL has all votes and acknowledged entries, so the member still counts toward quorums.
    /// The backend is deleted only once a source for its replacement is known.
    fn replace_backend(&mut self, mut state: Box<Started>, error: StartError) -> Transition {
        if state.wal.base.index == Index(0) {
            self.report(Notice::RebuildingBackend(error.cause));
        } else if self.forces() {
            return Err(error.with_remedy(
                "the WAL does not have all entries, and --force-new-cluster does not fetch them \
                 from peers: start without the flag while a peer runs, or restore a backup",
            ));
        } else if let Some((_, cluster)) = &self.cluster {
            let cut_off = self.markers.cut_off();
            if cluster.members.iter().any(|member| cut_off.contains(&NodeId(member.id))) {
                return Err(error.with_remedy(
                    "the peer that responded still lists members that --force-new-cluster \
                     removed, and lacks all later writes: stop it, and list the members added \
                     since in --initial-cluster; if there are none, restore a backup",
                ));
            }
            (state.lacks_store, state.members) = (true, cluster.members.clone());
            self.report(Notice::FetchingBackend(error.cause));
        } else {
            let (own, corruption) = (Some(state.wal.identity), Some(error.cause.clone()));
            let find = Step::FindCluster { own, corruption };
            return Ok((Phase::ReplaceBackend(state, error), Some(find)));
        }
        self.ops.push(Operation::ClearBackend);
        state.store = Store::new();
        Ok((Phase::CheckMembers(state), None))
    }

    fn check_members(
        &mut self,
        dir: &impl Directory,
        mut state: Box<Started>,
        advertised: impl Fn(&[Member]) -> Vec<NodeId>,
    ) -> Transition {
        let identity = state.wal.identity;
        let is_empty = state.wal.entries.is_empty() && state.wal.base.index == Index(0);
        if !state.lacks_store && !is_empty {
            state.members = members::recorded(&state.store, &state.wal)?;
        }
        if state.members.is_empty() && !(self.forces() && force::has_data(&state.wal)) {
            let Some((_, cluster)) = self.cluster.take() else {
                // A lagging peer may list a removed member with the same URLs. Once peers have
                // recorded this directory, emptying it would no longer fix that error.
                let is_recorded = state.roster.has_joined() || state.roster.has_peers();
                let own = (!is_empty || is_recorded).then_some(identity);
                let find = Step::FindCluster { own, corruption: None };
                return Ok((Phase::CheckMembers(state), Some(find)));
            };
            (state.members, state.voters) = (cluster.members, Some(cluster.voters));
        }
        members::check(&state.members, identity.member, &dir.root(), advertised)?;
        let admitted = state.store.version().admit(self.options.release);
        admitted.map_err(|error| ErrorKind::Version(error).because(error.to_string()))?;
        if self.forces() && force::has_data(&state.wal) && !self.options.force_without_peer_check {
            let verdict = match self.reports.take() {
                Some(reports) => self.peer_check.on_reports(&state, &reports)?,
                None if state.members.len() == 1 => Verdict::Force,
                None => Verdict::AskAgain,
            };
            match verdict {
                Verdict::Force => {}
                Verdict::AskAgain => {
                    let peers =
                        state.members.iter().filter(|member| member.id != identity.member.0);
                    let own = force::own_report(&state);
                    let ask = Step::AskPeers { peers: peers.cloned().collect(), own };
                    return Ok((Phase::CheckMembers(state), Some(ask)));
                }
                Verdict::RemovedBy(peer) => return Ok((self.record_removal(*state, peer), None)),
            }
        }
        // Nothing after this point rejects the startup, so it may now change data.
        if state.wal.torn > 0 {
            self.report(Notice::TornTail(state.wal.torn));
        }
        self.write_wal(mem::take(&mut state.wal.repairs));
        Ok((Phase::Force(state), None))
    }

    /// Also uses up the flag, which would clear the record at the next start.
    fn record_removal(&mut self, mut state: Started, by: NodeId) -> Phase {
        let rejection = Rejection::new(by, RejectReason::Removed);
        state.roster.rejection = Some(rejection);
        let save = state.roster.save().into_iter().map(|op| Operation::File(Area::Member, op));
        self.ops.extend(save);
        self.markers.set_forced(true, &mut self.ops);
        Phase::Fail(StartError::rejected(state.wal.identity.member, rejection))
    }

    /// A flag that stays in a unit file must not remove the members added since it took effect.
    fn forces(&self) -> bool {
        self.options.force_new_cluster && !self.markers.was_forced()
    }

    fn force(&mut self, dir: &impl Directory, state: Box<Started>) -> Transition {
        if self.forces() {
            match force::decide(&state.store, &state.wal) {
                Ok(removed) => {
                    self.report(Notice::Forcing(removed));
                    let own = members::find(&state.members, state.wal.identity.member);
                    let own = own.expect("the member list was checked");
                    force::append(self.reread_wal(dir)?, own, &mut self.ops);
                    return Ok((Phase::RereadWal(state), None));
                }
                Err(notice) => self.report(notice),
            }
        } else if self.options.force_new_cluster {
            self.report(Notice::ForceLeftOver);
        }
        Ok((Phase::Finish(state), None))
    }

    fn reread_wal(&mut self, dir: &impl Directory) -> Result<Recovered, StartError> {
        let found = wal::recover(dir.disk(Area::Wal), self.options.layout);
        let found = found.map_err(|error| StartError::of_wal(error, &dir.path(Area::Wal)))?;
        let Found::Log(mut wal) = found else { return Err(wal_lost(dir)) };
        self.write_wal(mem::take(&mut wal.repairs));
        Ok(wal)
    }

    fn finish(&mut self, dir: &impl Directory, mut state: Box<Started>) -> Transition {
        let Self { markers, ops, options, .. } = self;
        let cluster = state.wal.identity.cluster;
        markers.set_owner(cluster, self.token, ops);
        markers.remove_spare(ops);
        ops.push(Operation::OpenBackend);
        if let Some(snapshot) = self.resumed {
            ops.push(Operation::Report(Notice::ResumingSnapshot(snapshot)));
            ops.push(Operation::InstallSnapshot(cluster, snapshot));
        }
        let mut files = SnapshotFiles::open(dir.disk(Area::Snapshots)).map_err(StartError::io)?;
        ops.extend(files.clear().into_iter().map(|step| match step {
            Clearing::SyncStore => Operation::SyncBackend,
            Clearing::Execute(op) => Operation::File(Area::Snapshots, op),
        }));
        if !state.lacks_store && force::complete(&mut state.store, &state.wal, markers, ops) {
            state.members = state.store.members().to_vec();
        }
        state.cut_off = markers.cut_off();
        let (in_use, has_alarm) = (state.store.size_in_use(), !state.store.alarms(0).is_empty());
        state.quota =
            markers.quota(options.quota, QuotaHistory::Unknown { in_use, has_alarm }, ops);
        ops.extend(state.roster.save().into_iter().map(|op| Operation::File(Area::Member, op)));
        // Last, so that an interrupted startup does not use up the flag.
        markers.set_forced(options.force_new_cluster, ops);
        Ok((Phase::Start(state), None))
    }

    fn report(&mut self, notice: Notice) {
        self.ops.push(Operation::Report(notice));
    }

    fn write_wal(&mut self, ops: Vec<FileOp>) {
        self.ops.extend(ops.into_iter().map(Operation::Wal));
    }
}

fn wal_lost(dir: &impl Directory) -> StartError {
    let (root, wal) = (dir.root(), dir.path(Area::Wal));
    let cause = format!(
        "no WAL in {wal}, but {root} belongs to an initialized member, which cannot start \
         without its votes and acknowledged entries"
    );
    ErrorKind::StateLost.because(cause).with_remedy(FIND_WAL)
}

fn orphaned_backend(dir: &impl Directory) -> StartError {
    let (backend, wal) = (dir.backend_path(), dir.path(Area::Wal));
    let cause = format!(
        "no WAL in {wal}, but {backend} contains a backend: this member's votes and acknowledged \
         entries are lost, and bootstrapping a new cluster here would overwrite the keys"
    );
    ErrorKind::StateLost.because(cause).with_remedy(FIND_WAL)
}
