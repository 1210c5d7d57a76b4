//! Clients that acquire locks, write under them, pause, and lose their leases.
//!
//! Each write is conditional on the create revision of the lock's key, the *fencing token*, unless
//! the plan sets `unfenced`. The plan gives the number of these clients, and the seed their
//! behavior.

use std::fmt;

use bytes::Bytes;
use quorate_checks::history::{
    ByteString, ClientId, HeldLock, Lease, Micros as Moment, OpNumber, Revision,
};
use quorate_core::api::etcdserverpb::compare::{CompareTarget, TargetUnion};
use quorate_core::api::etcdserverpb::request_op::Request as Inner;
use quorate_core::api::etcdserverpb::{
    Compare, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RequestOp, TxnRequest,
};
use quorate_core::api::v3electionpb::{CampaignRequest, LeaderKey, ProclaimRequest, ResignRequest};
use quorate_core::api::v3lockpb::{LockRequest, UnlockRequest};
use quorate_core::lock::{QueuePosition, Request as ServiceCall};
use quorate_core::router::Request;
use quorate_timeline::{Category, Kind, Subject};

use super::client_lane;
use super::{LockCaller, LockCalls, LockOutcome};
use crate::base::counters::Counter;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, Micros, SECOND};
use crate::cluster::Cluster;
use crate::cluster::event::Event;
use crate::cluster::timeline::Phase;
use crate::workloads::client_count;

/// The lock names. They sort before all plan keys, so planned clients never delete them. The first
/// is a prefix of the second, whose keys sort first.
pub(crate) const NAMES: [&[u8]; 2] = [b"a0", b"a0-"];
/// The first lease ID for lock clients. Each client has a block of IDs.
const LEASE_ID_BASE: i64 = 500_000;
const LEASES_PER_CLIENT: i64 = 1000;

/// All lock clients, and the history of the locks they held.
#[derive(Debug, Default)]
pub(crate) struct LockClients {
    list: Vec<LockClient>,
    pub held: Vec<HeldLock>,
}

#[derive(Debug, Default)]
struct LockClient {
    sessions: u64,
    /// The number of completed rounds. Each round uses a new lease.
    round: u64,
    attempts: u64,
    stage: Stage,
    /// The pending call.
    call: Option<u64>,
    since: Micros,
    held: Option<Held>,
}

/// A lock that a client believes it holds.
#[derive(Debug)]
struct Held {
    lock_key: QueuePosition,
    /// The index in `LockClients::held`.
    record: usize,
    writes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Stage {
    #[default]
    Grant,
    Lock,
    Write,
    Leave,
}

/// A client that holds a lock, for messages.
pub(crate) struct Holder<'a>(usize, &'a QueuePosition);

impl Holder<'_> {
    /// Returns the fencing token: the create revision of the lock's key.
    pub(crate) fn token(&self) -> i64 {
        self.1.created
    }
}

impl fmt::Display for Holder<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let QueuePosition { key, created, .. } = self.1;
        write!(f, "lock client {} (key {}, token {created})", self.0, key.escape_ascii())
    }
}

impl LockClients {
    /// Returns the client that believes it holds the lock with this key.
    pub(crate) fn holder(&self, key: &Bytes) -> Option<Holder<'_>> {
        let mut all = self.list.iter().enumerate();
        all.find_map(|(number, client)| {
            let held = client.held.as_ref().filter(|held| held.lock_key.key == *key)?;
            Some(Holder(number, &held.lock_key))
        })
    }

    pub(crate) fn start(&mut self, cluster: &mut Cluster) {
        for client in 0..cluster.plan.settings.lock_clients as usize {
            self.list.push(LockClient::default());
            let first = self.lock_rng(cluster, client, "first").below(SECOND);
            cluster.schedule_after(first, Event::LockClient { client });
        }
    }

    fn lock_rng(&self, cluster: &Cluster, client: usize, label: &str) -> KeyedRng {
        let state = &self.list[client];
        let writes = state.held.as_ref().map_or(0, |held| held.writes);
        let rng = cluster.keyed_rng("lock clients").named(label).of(client as u64);
        rng.of(state.round).of(state.attempts).of(writes)
    }

    /// Registers a pending call, and returns its target member and timeout.
    pub(crate) fn prepare_call(
        &mut self,
        cluster: &mut Cluster,
        client: usize,
        call: u64,
    ) -> (usize, Micros) {
        let rng = self.lock_rng(cluster, client, "call");
        let member = rng.named("member").below(cluster.plan.settings.members) as usize;
        let timeout = match self.list[client].stage {
            Stage::Lock => 100 * MILLI + rng.named("timeout").below(3 * SECOND),
            Stage::Write if self.locks_again(cluster, client) => {
                1 + rng.named("timeout").below(10 * MILLI)
            }
            Stage::Grant | Stage::Write | Stage::Leave => {
                cluster.plan.settings.client_timeout.max(SECOND)
            }
        };
        let state = &mut self.list[client];
        (state.call, state.since) = (Some(call), cluster.now);
        (member, timeout)
    }

    /// Returns whether the client repeats its lock request and then quickly abandons it.
    fn locks_again(&self, cluster: &Cluster, client: usize) -> bool {
        cluster.plan.settings.repeated_lock_requests
            && self.lock_rng(cluster, client, "locks again").happens(300_000)
    }

    fn lease_id(&self, client: usize) -> i64 {
        let round = self.list[client].round.cast_signed();
        LEASE_ID_BASE + client as i64 * LEASES_PER_CLIENT + round % LEASES_PER_CLIENT
    }

    fn lock_session(&self, cluster: &Cluster, client: usize) -> u64 {
        let number = client_count(cluster) + client;
        number as u64 * 100_000 + self.list[client].sessions
    }

    /// Handles the outcome of a call, and schedules the client's next step.
    pub(crate) fn on_outcome(
        &mut self,
        cluster: &mut Cluster,
        client: usize,
        outcome: LockOutcome,
    ) {
        let state = &mut self.list[client];
        state.call = None;
        let responded = match &outcome {
            LockOutcome::Plain(reply) => reply.is_an_answer(),
            LockOutcome::Granted(_) | LockOutcome::Done => true,
            LockOutcome::Failed => false,
        };
        if !responded {
            state.sessions += 1;
        }
        let think = self.lock_rng(cluster, client, "think");
        let mut pause = think.below(200 * MILLI);
        match (self.list[client].stage, outcome) {
            (Stage::Grant, LockOutcome::Plain(_)) if responded => {
                self.set_lock_stage(client, Stage::Lock);
            }
            (Stage::Lock, LockOutcome::Granted(lock_key)) => {
                self.hold_lock(cluster, client, lock_key);
                pause = holder_pause(cluster, think, pause);
            }
            // Retry with the same lease, often while the previous call is still in progress.
            (Stage::Lock, _) if think.named("again").happens(700_000) => {
                self.list[client].attempts += 1;
                pause = think.below(5 * MILLI);
            }
            (Stage::Write, _) => {
                self.list[client].attempts += u64::from(self.locks_again(cluster, client));
                let held = self.list[client].held.as_ref();
                let is_over = held.is_none_or(|held| held.writes > 3);
                if is_over || think.named("leave").happens(300_000) {
                    self.set_lock_stage(client, Stage::Leave);
                }
                pause = holder_pause(cluster, think, pause);
            }
            (Stage::Grant | Stage::Lock | Stage::Leave, _) => {
                return self.next_round(cluster, client);
            }
        }
        cluster.schedule_after(pause, Event::LockClient { client });
    }

    fn hold_lock(&mut self, cluster: &mut Cluster, client: usize, lock_key: QueuePosition) {
        cluster.out.count(Counter::LocksGranted);
        let lease = Lease::new(self.lease_id(client)).expect("it is not 0");
        let held = HeldLock {
            client: ClientId(self.lock_session(cluster, client)),
            key: ByteString::from(&lock_key.key[..]),
            lease,
            created: Revision(lock_key.created),
            revision: Revision(lock_key.granted.unwrap_or(lock_key.created)),
            invoked: Moment(self.list[client].since),
            returned: Moment(cluster.now),
            operations: Vec::new(),
        };
        cluster.out.trace.add(cluster.now, &[client as u64], || {
            let (kind, text) = (Kind::Other(Category::Clients), format!("has {}", held.key));
            let subjects = [Subject::Lease(lease.id()), Subject::keys(&held.key, &[])];
            quorate_timeline::Event::new(client_lane(client), kind, text).about(subjects)
        });
        let record = self.held.len();
        self.held.push(held);
        self.list[client].held = Some(Held { lock_key, record, writes: 0 });
        self.set_lock_stage(client, Stage::Write);
    }

    fn set_lock_stage(&mut self, client: usize, stage: Stage) {
        self.list[client].stage = stage;
    }

    fn next_round(&mut self, cluster: &mut Cluster, client: usize) {
        let pause = self.lock_rng(cluster, client, "idle time").below(100 * MILLI);
        let state = &mut self.list[client];
        (state.stage, state.held, state.attempts) = (Stage::Grant, None, 0);
        state.round += 1;
        cluster.schedule_after(pause, Event::LockClient { client });
    }
}

impl LockCalls {
    /// Runs a client's next step, unless the fault phase is over.
    pub(crate) fn step_client(&mut self, cluster: &mut Cluster, client: usize) {
        if cluster.timeline.phase != Phase::Safety || self.clients.list[client].call.is_some() {
            return;
        }
        let stage = self.clients.list[client].stage;
        let text = format_args!("begins {stage:?}");
        cluster.out.trace.log(cluster.now, client_lane(client), Category::Clients, text);
        match stage {
            Stage::Grant => self.grant_for_lock(cluster, client),
            Stage::Lock => self.lock(cluster, client),
            Stage::Write if self.clients.locks_again(cluster, client) => self.lock(cluster, client),
            Stage::Write => self.write_under_lock(cluster, client),
            Stage::Leave => self.release_lock(cluster, client),
        }
    }

    fn grant_for_lock(&mut self, cluster: &mut Cluster, client: usize) {
        let ttl = 1 + self.clients.lock_rng(cluster, client, "ttl").below(2).cast_signed();
        let grant = LeaseGrantRequest { id: self.clients.lease_id(client), ttl };
        self.begin_plain(
            cluster,
            LockCaller::Contender(client),
            self.clients.lock_session(cluster, client),
            Request::LeaseGrant(grant),
        );
    }

    fn lock(&mut self, cluster: &mut Cluster, client: usize) {
        let round = self.clients.list[client].round;
        let rng = cluster.keyed_rng("lock").of(client as u64).of(round);
        let name = Bytes::from_static(NAMES[usize::from(rng.named("name").happens(300_000))]);
        let lease = self.clients.lease_id(client);
        let request = if rng.named("campaign").happens(300_000) {
            let value = Bytes::from(format!("{client}"));
            ServiceCall::Campaign(CampaignRequest { name, lease, value })
        } else {
            ServiceCall::Lock(LockRequest { name, lease })
        };
        self.begin_service_call(cluster, LockCaller::Contender(client), request.clone());
        let state = &self.clients.list[client];
        if state.stage == Stage::Lock
            && state.call.is_some()
            && self.clients.locks_again(cluster, client)
        {
            self.begin_and_abandon(cluster, LockCaller::Contender(client), request);
        }
    }

    /// Writes a key that the lock protects, or proclaims a new value to observers.
    fn write_under_lock(&mut self, cluster: &mut Cluster, client: usize) {
        if is_observed(cluster)
            && self.clients.lock_rng(cluster, client, "proclaim").happens(400_000)
        {
            return self.proclaim(cluster, client);
        }
        let unfenced = cluster.plan.settings.unfenced_writes;
        let session = self.clients.lock_session(cluster, client);
        let Some(held) = &mut self.clients.list[client].held else { return };
        held.writes += 1;
        let (key, created, record) =
            (held.lock_key.key.clone(), held.lock_key.created, held.record);
        let protected = [b"b".as_slice(), key.split(|byte| *byte == b'/').next().unwrap_or(&[])];
        let put = PutRequest {
            key: protected.concat().into(),
            value: Bytes::from(format!("{client}.{created}.{}", held.writes)),
            ..PutRequest::default()
        };
        let is_mine = Compare {
            target: CompareTarget::Create.into(),
            key,
            target_union: Some(TargetUnion::CreateRevision(created)),
            ..Compare::default()
        };
        let request = if unfenced {
            Request::Put(put)
        } else {
            let put = RequestOp { request: Some(Inner::RequestPut(put)) };
            let (compare, success) = (vec![is_mine], vec![put]);
            Request::Txn(TxnRequest { compare, success, failure: Vec::new() })
        };
        let number = self.begin_plain(cluster, LockCaller::Contender(client), session, request);
        self.clients.held[record].operations.push(OpNumber(u64::from(number)));
    }

    /// Changes the value of its own key.
    fn proclaim(&mut self, cluster: &mut Cluster, client: usize) {
        let Some(held) = &mut self.clients.list[client].held else { return };
        held.writes += 1;
        let value = Bytes::from(format!("{client}.{}", held.writes));
        let leader = Some(leader_key(&held.lock_key));
        let request = ServiceCall::Proclaim(ProclaimRequest { leader, value });
        self.begin_service_call(cluster, LockCaller::Contender(client), request);
    }

    fn release_lock(&mut self, cluster: &mut Cluster, client: usize) {
        let choice = self.clients.lock_rng(cluster, client, "leave").below(10);
        // From here on it does not rely on the lock any more.
        let held = self.clients.list[client].held.take();
        match held {
            Some(held) if choice < 3 && is_observed(cluster) => {
                let leader = Some(leader_key(&held.lock_key));
                let resign = ServiceCall::Resign(ResignRequest { leader });
                self.begin_service_call(cluster, LockCaller::Contender(client), resign);
            }
            Some(held) if choice < 6 => {
                let unlock = UnlockRequest { key: held.lock_key.key };
                self.begin_service_call(
                    cluster,
                    LockCaller::Contender(client),
                    ServiceCall::Unlock(unlock),
                );
            }
            Some(_) if choice < 8 => {
                let revoke = LeaseRevokeRequest { id: self.clients.lease_id(client) };
                self.begin_plain(
                    cluster,
                    LockCaller::Contender(client),
                    self.clients.lock_session(cluster, client),
                    Request::LeaseRevoke(revoke),
                );
            }
            Some(_) | None => self.clients.next_round(cluster, client),
        }
    }
}

fn is_observed(cluster: &Cluster) -> bool {
    cluster.plan.settings.election_observers > 0
}

/// Returns the holder's next delay. One time in four, it exceeds most lease TTLs.
fn holder_pause(cluster: &mut Cluster, think: KeyedRng, pause: Micros) -> Micros {
    if !think.named("pause").happens(250_000) {
        return pause;
    }
    cluster.out.count(Counter::HoldersPaused);
    SECOND + think.named("long").below(3 * SECOND)
}

/// Builds the Election service's leader key. With lease 0, the key keeps its current lease.
fn leader_key(lock_key: &QueuePosition) -> LeaderKey {
    let QueuePosition { key, created, .. } = lock_key;
    let name = key.split(|byte| *byte == b'/').next().unwrap_or(&[]);
    LeaderKey { name: key.slice_ref(name), key: key.clone(), rev: *created, lease: 0 }
}
