//! Runs the startup planner on corrupted, outdated and mixed-up data directories.
//!
//! Each startup must have the predicted outcome. One that fails must change no intact data, and one
//! that succeeds must also do so after a crash or power loss at any point.

use std::collections::BTreeSet;
use std::fmt::Debug;

use quorate_core::api::etcdserverpb::Member;
use quorate_core::random::Random;
use quorate_core::startup::{
    self, Area, Incarnation, Operation, PeerReport, Planner, RunningCluster, StartError, Started,
    Step,
};
use quorate_core::types::NodeId;
use quorate_core::wal::{self, FileOp, Found, Identity};

use super::directory::{DataDirectory, Health};
use super::history::{History, ids};
use super::outcome::{Outcome, urls};
use super::scenario::{IdentityFile, RECORDED, Scenario, owner_marker, running_cluster};
use super::{IDENTITY, LAYOUT, OTHER_CLUSTER, OWN, peer_reports};
use crate::faults::one_in;
use crate::narration::{NEW_RUN, brief, silently};

const NEW_DIRECTORY: u64 = 0xd2;
const TOKEN: u64 = 0x70;

/// One process, on its own copy of the directory.
pub(super) struct Startup {
    dir: DataDirectory,
    events: Vec<String>,
    operations: Vec<Operation>,
    pub result: Result<Box<Started>, StartError>,
}

/// Runs several startups on one history. Returns the names of their errors and events.
pub fn world(seed: u64) -> BTreeSet<&'static str> {
    let random = &mut Random::new(seed);
    let (history, mut reached) = (History::draw(random), BTreeSet::new());
    check_reports(&history);
    for _ in 0..6 {
        let (scenario, dir, expected) = prepare(&history, random);
        let mut startup = Startup::run(&scenario, &history, dir.clone());
        let error = startup.result.as_ref().err().map(|error| name(&error.kind));
        expect_eq!(error.as_deref(), expected.error, "the error of the startup");
        expect_eq!(startup.events, expected.events, "the decisions of the startup");
        reached.extend(expected.events.iter().chain(&expected.error));
        let Ok(started) = &startup.result else {
            check_unchanged(&startup.operations, &expected);
            continue;
        };
        check_member(started, &scenario, &expected);
        check_storage(started, &startup.dir);
        peer_reports::check_separation(started, random);
        if expected.events.contains(&"Forcing") {
            peer_reports::check_force(&scenario, &history, dir.clone(), random);
        }
        startup.dir.lose_power(random);
        check_files(started, &startup.dir, &scenario, &expected);
        // With an older backend, flags that name another member may become an error.
        if scenario.advertised == OWN {
            check_restart(&scenario, &history, startup.dir, &expected);
            let interrupted = interrupt(dir, &startup.operations, random);
            check_restart(&scenario, &history, interrupted, &expected);
        }
    }
    reached
}

pub(super) fn prepare(
    history: &History,
    random: &mut Random,
) -> (Scenario, DataDirectory, Outcome) {
    let scenario = Scenario::draw(history, random);
    narrate!("{NEW_RUN}{}", brief(&scenario));
    history.narrate();
    let dir = silently(|| scenario.build(history, random));
    let expected = silently(|| Outcome::predict(&scenario, history, &dir.wal));
    (scenario, dir, expected)
}

impl Startup {
    pub(crate) fn run(scenario: &Scenario, history: &History, dir: DataDirectory) -> Self {
        Self::run_among(scenario, history, dir, |_, _| Vec::new())
    }

    /// `ask` returns the reports of the given peers, and gets the member's own.
    pub(super) fn run_among(
        scenario: &Scenario,
        history: &History,
        mut dir: DataDirectory,
        mut ask: impl FnMut(&[Member], PeerReport) -> Vec<PeerReport>,
    ) -> Self {
        narrate!("member {OWN} starts");
        dir.is_backend_open = false;
        let mut planner = Planner::new(scenario.options, Incarnation(NEW_DIRECTORY), TOKEN);
        let (mut events, mut operations) = (Vec::new(), Vec::new());
        let advertised = |members: &[Member]| {
            members.iter().map(|it| NodeId(it.id)).filter(|id| *id == scenario.advertised).collect()
        };
        for _ in 0..100 {
            match planner.step(&mut dir, advertised) {
                Ok(Step::Execute(batch)) => {
                    for operation in batch {
                        dir.execute(&operation);
                        match &operation {
                            Operation::Report(notice) => events.push(name(notice)),
                            _ => operations.push(operation),
                        }
                    }
                }
                Ok(Step::Bootstrap) => {
                    planner.bootstrap(IDENTITY, history.stores[1].members().to_vec());
                }
                Ok(Step::FindCluster { own, corruption }) => {
                    events.push(String::from(match (own, corruption) {
                        (None, _) => "SearchByUrl",
                        (Some(_), None) => "SearchById",
                        (Some(_), Some(_)) => "SearchForBackend",
                    }));
                    planner.cluster_found(IDENTITY, running_cluster());
                }
                Ok(Step::AskPeers { peers, own }) => planner.peers_reported(ask(&peers, own)),
                Ok(Step::Start(it)) => return Self { dir, events, operations, result: Ok(it) },
                Err(error) => return Self { dir, events, operations, result: Err(error) },
            }
        }
        panic!("the planner still runs after 100 steps; expected a start or an error");
    }
}

/// Checks what a running member reports, and how a searching one finds itself in that report.
fn check_reports(history: &History) {
    for (index, store) in history.stores.iter().enumerate() {
        let report = RunningCluster::of(IDENTITY.cluster, store);
        expect_eq!(report.is_some(), index > 0, "a report after {index} entries");
        let Some(report) = report else { continue };
        expect_eq!(report.voters, store.configuration().voters, "the reported voters");
        let listed = history.lists_own(index).then_some(IDENTITY);
        expect_eq!(report.identify(None, |it| it.id == OWN.0), listed, "a search by peer URL");
        expect_eq!(report.identify(Some(IDENTITY), |_| true), listed, "a search by ID");
        let foreign = Some(Identity { cluster: OTHER_CLUSTER, ..IDENTITY });
        expect_eq!(report.identify(foreign, |_| true), None, "a search from another cluster");
    }
}

fn check_unchanged(operations: &[Operation], expected: &Outcome) {
    let did = |events: &[&str]| events.iter().any(|event| expected.events.contains(event));
    let is_harmless = |operation: &Operation| match operation {
        Operation::File(Area::Snapshots, FileOp::Remove { name }) => !name.ends_with(".snap"),
        Operation::Wal(_) => did(&["RepairingWal", "Bootstrapping", "Joining"]),
        Operation::OpenBackend | Operation::SyncBackend => did(&["RepairingWal"]),
        Operation::ClearBackend => did(&["RebuildingBackend", "FetchingBackend"]),
        Operation::File(..) | Operation::InstallSnapshot(..) | Operation::WriteBackend(_) => false,
        Operation::Report(_) => true,
    };
    if let Some(change) = operations.iter().find(|it| !is_harmless(it)) {
        panic!("a startup that fails executes {}; expected no change", brief(change));
    }
}

fn check_member(started: &Started, scenario: &Scenario, expected: &Outcome) {
    let (Started { store, roster, .. }, peers) = (started, running_cluster());
    expect_eq!(store.applied().index.0 as usize, expected.applied, "the applied index");
    expect_eq!(last_index(started), expected.last, "the end of the WAL");
    expect_eq!(started.members.len(), expected.members.len(), "the number of members");
    let [mut found, mut members] = [urls(&started.members), expected.members.clone()];
    expect_eq!(found.remove(&OWN).is_some(), members.remove(&OWN).is_some(), "it lists itself");
    expect_eq!(found, members, "the peers and their URLs");
    expect_eq!(started.voters, expected.is_unlisted.then_some(peers.voters), "the voters to ask");
    let sources = expected.lacks_store.then(|| members.into_keys().collect());
    expect_eq!(started.keyspace_sources(), sources, "the peers to fetch the keyspace from");
    expect_eq!(started.cut_off, expected.cut_off, "the members that were removed by force");
    if expected.events.contains(&"Forcing") {
        expect_eq!(store.configuration().voters, ids(&started.members), "the forced voters");
    }
    expect_eq!(roster.has_joined(), expected.has_joined, "whether the directory has joined");
    let (directory, starts) =
        if scenario.identity == IdentityFile::Missing { (NEW_DIRECTORY, 0) } else { RECORDED };
    let start =
        startup::Start { directory: Incarnation(directory), number: starts + 1, token: TOKEN };
    expect_eq!(roster.introduce(OWN).start, start, "the identity of the process");
    let quota = match scenario.options.quota {
        None if scenario.has_no_quota => None,
        None | Some(0) => Some(2 << 30),
        Some(bytes) => u64::try_from(bytes).ok(),
    };
    expect_eq!(started.quota, quota, "the quota in bytes");
}

fn check_storage(started: &Started, dir: &DataDirectory) {
    expect_eq!(dir.is_backend_open, true, "whether the backend is open after a startup");
    expect_eq!(dir.backend.health, Health::Intact, "the backend after a startup");
    let (stored, store) = (dir.backend.load().unwrap(), &started.store);
    expect_eq!(stored.applied(), store.applied(), "the last entry in the backend");
    expect_eq!(stored.full_hash(), store.full_hash(), "the contents of the backend");
    expect_eq!(dir.snapshots.names(), [""; 0], "the remaining snapshot files");
    let Ok(Found::Log(wal)) = wal::recover(&dir.wal, LAYOUT) else {
        panic!("the WAL is unreadable after a startup; expected it to be repaired");
    };
    expect_eq!(wal.torn, 0, "the torn bytes that remain in the WAL");
}

fn check_files(started: &Started, dir: &DataDirectory, scenario: &Scenario, expected: &Outcome) {
    expect_eq!(startup::read(&dir.member), Ok(Some(started.roster.clone())), "the identity file");
    let adopted = scenario.owner.or(scenario.wal_owner).filter(|it| it.0 == IDENTITY.cluster);
    let owner = owner_marker(adopted.unwrap_or((IDENTITY.cluster, TOKEN)));
    let mut files = BTreeSet::from(["identity".to_owned(), owner.clone()]);
    files.extend(expected.cut_off.iter().map(|id| format!("cut-off-{id}")));
    files.extend(scenario.options.force_new_cluster.then(|| "forced".into()));
    files.extend(expected.events.contains(&"NoQuota").then(|| "no-quota".into()));
    expect_eq!(dir.member.names(), Vec::from_iter(files), "the durable files in member/");
    let mut markers = dir.wal.names();
    markers.retain(|name| name.starts_with("cluster-"));
    expect_eq!(markers, [owner], "the durable markers beside the WAL");
}

fn interrupt(
    mut dir: DataDirectory,
    operations: &[Operation],
    random: &mut Random,
) -> DataDirectory {
    let done = &operations[..random.below(operations.len() as u64) as usize];
    narrate!("the first startup is repeated, and killed after {} operations", done.len());
    done.iter().for_each(|operation| dir.execute(operation));
    // An earlier power loss could take unsynced rows that the repair of the WAL needs.
    if done.iter().any(|it| matches!(it, Operation::Wal(_))) && one_in(random, 2) {
        dir.lose_power(random);
    }
    dir
}

fn check_restart(scenario: &Scenario, history: &History, dir: DataDirectory, expected: &Outcome) {
    let started = Startup::run(scenario, history, dir).result;
    let started =
        started.unwrap_or_else(|it| panic!("a restart fails with \"{it}\"; expected none"));
    expect_eq!(last_index(&started), expected.last, "the end of the WAL after a restart");
    expect_eq!(started.lacks_store && !expected.lacks_store, false, "a restart loses the backend");
    let forgotten = &expected.cut_off - &started.cut_off;
    expect_eq!(forgotten, BTreeSet::new(), "a restart forgets members that were removed by force");
}

fn last_index(started: &Started) -> usize {
    started.wal.base.index.0 as usize + started.wal.entries.len()
}

/// The name of an enum variant.
pub(super) fn name(value: &dyn Debug) -> String {
    format!("{value:?}").chars().take_while(char::is_ascii_alphabetic).collect()
}
