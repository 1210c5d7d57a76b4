//! A machine: its flags, its data directory, and a process that runs the startup planner.

use std::collections::BTreeMap;
use std::fmt;

use quorate_core::api::etcdserverpb::Member as MemberInfo;
use quorate_core::startup::{
    Area, Incarnation, Operation, Options, PeerReport, Planner, Rejection, RunningCluster,
    SeparationCheck, StartError, Step,
};
use quorate_core::types::{ClusterId, NodeId};
use quorate_core::version::Release;
use quorate_core::wal::{FileOp, Identity, Layout};

use super::member::Member;
use super::plan::Interruption;
use crate::base::ids::id;
use crate::base::keyed_rng::KeyedRng;
use crate::env::data_directory::{DataDirectory, DirectoryReader};

pub(super) const LAYOUT: Layout = Layout { segment_size: 8192 };

#[derive(Clone, Default)]
pub(super) struct Flags {
    /// `--initial-cluster`, as machines.
    pub initial: Vec<usize>,
    /// `--initial-cluster-state=existing`.
    pub existing: bool,
    /// `--force-new-cluster`.
    pub force: bool,
    /// `--force-without-peer-check`.
    pub skips_peer_check: bool,
}

/// What the operator knows about a machine's directory.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// It belongs to a current member, which must not exit, and whose writes must last.
    Member,
    /// It is stale, and must acknowledge no write.
    Stale,
    /// Nothing is promised about it.
    Outsider,
}

pub(super) enum Process {
    Down,
    Starting(Box<Planner>),
    Running(Box<Member>),
    Rejected(Rejection),
    Failed(StartError),
    /// The running member has exited, for this reason.
    Exited(&'static str),
}

pub(super) struct Machine {
    pub index: usize,
    pub flags: Flags,
    pub data: DataDirectory,
    pub process: Process,
    pub role: Role,
    pub partitioned: bool,
    pub interruption: Option<(Interruption, u64)>,
    /// The ID that the last `member add` printed for it.
    pub added_as: Option<NodeId>,
    /// Whether a lagging peer has reported the ID of its removed predecessor instead.
    pub got_former_id: bool,
    /// The entries that it keeps for lagging followers.
    pub trailing_entries: u64,
    /// What it reports while it is starting with `--force-new-cluster`.
    pub own_report: Option<PeerReport>,
    is_about_to_ask: bool,
    /// Changes with each start.
    rng: KeyedRng,
}

/// The entry for a machine in a member list.
pub(super) fn listed(machine: usize, id: NodeId) -> MemberInfo {
    MemberInfo { id: id.0, peer_ur_ls: vec![format!("sim://{machine}")], ..MemberInfo::default() }
}

pub(super) fn machine_of(member: &MemberInfo) -> usize {
    let machine = member.peer_ur_ls[0].strip_prefix("sim://").and_then(|it| it.parse().ok());
    machine.expect("all URLs come from `listed`")
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Down => f.write_str("is stopped"),
            Self::Starting(_) => f.write_str("is waiting for a peer that lists it"),
            Self::Running(member) => write!(f, "runs in state {:?}", member.admission.state()),
            Self::Rejected(Rejection { by, reason, .. }) => {
                write!(f, "was rejected by member {by} ({})", reason.name())
            }
            Self::Exited(reason) => write!(f, "exited, because {reason}"),
            Self::Failed(error) => write!(f, "exited with \"{error}\""),
        }
    }
}

impl Flags {
    /// The flags that bootstrap a cluster on the first `count` machines.
    pub(crate) fn bootstrap(count: usize) -> Self {
        Self { initial: (0..count).collect(), ..Self::default() }
    }

    /// The flags that bootstrap a cluster on one machine.
    pub(crate) fn alone(machine: usize) -> Self {
        Self { initial: vec![machine], ..Self::default() }
    }

    /// As in the server, equal flags give equal IDs.
    pub(crate) fn identity(&self, machine: usize) -> Identity {
        let cluster = ClusterId(self.initial.iter().map(|machine| 1 << machine).sum());
        Identity { cluster, member: id(machine) }
    }

    pub(crate) fn members(&self) -> Vec<MemberInfo> {
        let named = |at: &usize| MemberInfo { name: id(*at).to_string(), ..listed(*at, id(*at)) };
        self.initial.iter().map(named).collect()
    }
}

impl Machine {
    pub(crate) fn new(index: usize, seed: u64) -> Self {
        Self {
            index,
            flags: Flags::default(),
            data: DataDirectory::default(),
            process: Process::Down,
            role: Role::Outsider,
            partitioned: false,
            interruption: None,
            added_as: None,
            got_former_id: false,
            trailing_entries: 4,
            own_report: None,
            is_about_to_ask: false,
            rng: KeyedRng::new(seed, "machine").of(index as u64),
        }
    }

    pub(crate) fn member(&self) -> Option<&Member> {
        if let Process::Running(member) = &self.process { Some(member) } else { None }
    }

    pub(crate) fn member_mut(&mut self) -> Option<&mut Member> {
        if let Process::Running(member) = &mut self.process { Some(member) } else { None }
    }

    /// Starts a new process, after killing the current one.
    pub(crate) fn start(&mut self, role: Role) {
        self.kill();
        (self.role, self.rng) = (role, self.rng.named("start"));
        self.own_report = None;
        self.is_about_to_ask = false;
        let mut options = Options::new(LAYOUT, Release::FIRST);
        options.joins_existing = self.flags.existing;
        options.names_peers = self.flags.initial != [self.index];
        options.force_new_cluster = self.flags.force;
        options.force_without_peer_check = self.flags.skips_peer_check;
        let incarnation = Incarnation(self.rng.named("directory").number());
        let planner = Planner::new(options, incarnation, self.rng.number());
        self.process = Process::Starting(Box::new(planner));
    }

    pub(crate) fn kill(&mut self) {
        self.process = Process::Down;
        self.data.store.crash(self.rng, false);
    }

    pub(crate) fn lose_power(&mut self) {
        self.process = Process::Down;
        for area in [Area::Member, Area::Wal, Area::Snapshots] {
            self.data.disk_mut(area).lose_power(self.rng.of(area as u64));
        }
        self.data.store.crash(self.rng, true);
    }

    /// Runs the planner as far as it gets. `reports` come from the peers in `--initial-cluster`, and
    /// `running` has the report of each reachable machine.
    pub(crate) fn continue_startup(
        &mut self,
        reports: &[RunningCluster],
        running: &BTreeMap<usize, PeerReport>,
        log: &mut impl FnMut(fmt::Arguments<'_>),
    ) {
        let index = self.index;
        let is_advertised = |member: &MemberInfo| machine_of(member) == index;
        let advertised = |members: &[MemberInfo]| {
            members.iter().filter(|it| is_advertised(it)).map(|it| NodeId(it.id)).collect()
        };
        while let Process::Starting(planner) = &mut self.process {
            let mut dir = DirectoryReader { data: &self.data, cache: None };
            match planner.step(&mut dir, advertised) {
                Ok(Step::Execute(operations)) => self.execute(operations, log),
                Ok(Step::Bootstrap) => {
                    planner.bootstrap(self.flags.identity(index), self.flags.members());
                }
                Ok(Step::FindCluster { own, .. }) => {
                    let found =
                        reports.iter().find_map(|it| Some((it.identify(own, is_advertised)?, it)));
                    let Some((identity, cluster)) = found else { return };
                    self.got_former_id |= own.is_none() && self.added_as != Some(identity.member);
                    planner.cluster_found(identity, cluster.clone());
                }
                Ok(Step::AskPeers { peers, own }) => {
                    self.own_report = Some(own);
                    // The delay takes one tick.
                    self.is_about_to_ask = !self.is_about_to_ask;
                    if self.is_about_to_ask {
                        return;
                    }
                    let reports = peers.iter().filter_map(|peer| running.get(&machine_of(peer)));
                    // So do the responses, while other members may pass the same check.
                    return planner.peers_reported(reports.cloned().collect());
                }
                Ok(Step::Start(started)) => {
                    self.got_former_id &=
                        self.flags.existing && self.added_as != Some(started.wal.identity.member);
                    let bootstrapped = Flags::alone(index).identity(index);
                    let has_inherited_data =
                        started.wal.identity != bootstrapped || self.flags.force;
                    let separation = SeparationCheck::new(&started, has_inherited_data);
                    let boot = self.rng.number().max(1);
                    let member = Member::new(*started, boot, self.trailing_entries, separation);
                    log(format_args!(
                        "starts as member {}: {:?}",
                        member.identity.member,
                        member.admission.state()
                    ));
                    self.process = Process::Running(Box::new(member));
                }
                Err(error) => {
                    log(format_args!("does not start: {error}"));
                    self.process = Process::Failed(error);
                }
            }
        }
    }

    fn execute(&mut self, operations: Vec<Operation>, log: &mut impl FnMut(fmt::Arguments<'_>)) {
        for operation in operations {
            if let Operation::Report(notice) = &operation {
                log(format_args!("reports: {notice}"));
            } else if let Some(kind) = self.interrupts(&operation) {
                log(format_args!("is interrupted: {}", kind.word()));
                if let Operation::Wal(op) = &operation {
                    self.data.log.interrupt(op, self.rng);
                }
                if kind == Interruption::PowerLoss {
                    self.lose_power();
                }
                return self.start(self.role);
            }
            self.data.execute(operation);
        }
    }

    fn interrupts(&mut self, operation: &Operation) -> Option<Interruption> {
        let (kind, left) = self.interruption?;
        let cost = if kind == Interruption::DiskFull { bytes_needed(operation) } else { 1 };
        self.interruption = left.checked_sub(cost).map(|left| (kind, left));
        self.interruption.is_none().then_some(kind)
    }
}

/// A rough size: what matters is which operations can fail.
fn bytes_needed(operation: &Operation) -> u64 {
    const METADATA: u64 = 64;
    match operation {
        Operation::Wal(FileOp::Create { size, .. })
        | Operation::File(_, FileOp::Create { size, .. }) => METADATA + size,
        Operation::WriteBackend(rows) => METADATA * rows.len() as u64,
        Operation::OpenBackend | Operation::SyncBackend | Operation::InstallSnapshot(..) => {
            METADATA
        }
        Operation::Wal(_)
        | Operation::File(..)
        | Operation::ClearBackend
        | Operation::Report(_) => 0,
    }
}
