//! Publishes what this member observes, and serves it with the observations of its peers.
//!
//! A view comes from memory. Reading it needs neither the store, the disk nor the consensus thread.

use std::collections::BTreeMap;
use std::mem::replace;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_common::tls::server::SharedServer;
use quorate_common::{clock, logging, version};
use quorate_core::api::diagnosispb::{Backup, DialFailure, Link, Observation, View};
use quorate_core::api::etcdserverpb::{self, AlarmMember};
use quorate_core::diagnosis::{Crashes, MAX_CLOCK_OFFSET_MS, Observations, Observer};
use quorate_core::member::Consensus;
use quorate_core::types::{Index, NodeId};
use quorate_core::wal::Identity;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::requests::LogRequests;
use super::waiting::NEEDS_STORE;
use super::warnings::MemberWarnings;
use crate::member::Member;
use crate::member::threads::random_id;

/// How long a request waits for a new observation, before it takes the previous one.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(100);
/// How long a starting peer counts as running, once it no longer responds to dials.
const MAX_STARTING_SILENCE: Duration = Duration::from_secs(5);
const CERTIFICATE_INTERVAL: Duration = Duration::from_secs(2);
const CLOCK_WARNING_INTERVAL: Duration = Duration::from_secs(600);

pub(crate) struct ClusterView {
    identity: Identity,
    process: u64,
    started: Instant,
    pub crashes: Crashes,
    pub warnings: MemberWarnings,
    state: Mutex<State>,
    is_requested: AtomicBool,
    published: Notify,
    /// The duration of the WAL's last fsync in nanoseconds, or 0 before the first.
    last_fsync: AtomicU64,
}

#[derive(Default)]
struct State {
    observations: Observations,
    /// As of the last time that the store was not locked.
    members: Vec<etcdserverpb::Member>,
    alarms: Vec<AlarmMember>,
    followers: Vec<Follower>,
    backup: Option<Backup>,
    /// What a new member waits for before it joins.
    join_wait: Option<String>,
    /// The Unix times at which the certificates of the client and the peer port expire.
    expiries: [Option<i64>; 2],
    has_invalid_tls: [bool; 2],
    peer_tls_reloads: u64,
    peers: BTreeMap<NodeId, PeerEvidence>,
}

/// What the connections to one peer have shown.
#[derive(Default)]
struct PeerEvidence {
    dial_failure: DialFailure,
    /// The start of the first dial since the last one that had a result.
    dialling_since: Option<Instant>,
    /// Why its changed URLs do not work, although an older connection does.
    url_failure: DialFailure,
    /// Since when dials have failed although the link was up.
    undialable_since: Option<Instant>,
    tls_reloads: u64,
    fails_after_reload: bool,
    clock_lead_ms: u64,
    clock_logged_at: Option<Instant>,
}

impl PeerEvidence {
    fn add_to(&mut self, link: &mut Link) {
        if !link.is_up {
            // The link now makes its own attempts.
            (self.fails_after_reload, self.url_failure) = (false, DialFailure::None);
        }
        let is_silent = self.dialling_since.is_some_and(|it| it.elapsed() > MAX_STARTING_SILENCE);
        if is_silent && self.dial_failure == DialFailure::Starting {
            self.dial_failure = DialFailure::NoResponse;
        }
        let failure = self.dial_failure.max(self.url_failure);
        if link.is_up && failure != DialFailure::None {
            let since = self.undialable_since.get_or_insert_with(Instant::now);
            link.dial_failure_ms = since.elapsed().as_millis() as u64;
        } else {
            self.undialable_since = None;
        }
        link.fails_after_reload = self.fails_after_reload;
        link.set_dial_failure(failure);
        link.clock_lead_ms = if link.is_up { self.clock_lead_ms } else { 0 };
    }
}

/// A leader's progress with one follower.
#[derive(Clone, Copy)]
pub(crate) struct Follower {
    pub id: NodeId,
    pub match_index: Index,
    pub next_index: Index,
    pub state: &'static str,
}

impl ClusterView {
    /// `members` are those that startup has found. They serve until the store lists this member, and
    /// without URLs, because only the store knows whether authentication is enabled.
    pub(crate) fn new(
        identity: Identity,
        mut members: Vec<etcdserverpb::Member>,
        crashes: Crashes,
    ) -> Self {
        remove_urls(&mut members);
        let state = Mutex::new(State { members, ..State::default() });
        let (is_requested, published, last_fsync) = Default::default();
        let (process, started, warnings) = (random_id(), Instant::now(), MemberWarnings::new());
        Self {
            identity,
            process,
            started,
            crashes,
            warnings,
            state,
            is_requested,
            published,
            last_fsync,
        }
    }

    pub(crate) async fn get(&self) -> View {
        self.refresh().await;
        let state = self.state.lock();
        View {
            cluster_id: self.identity.cluster.0,
            member_id: self.identity.member.0,
            members: state.members.clone(),
            observations: state.observations.list(self.started.elapsed()),
            omits_urls: false,
        }
    }

    pub(crate) async fn followers(&self) -> Vec<Follower> {
        self.refresh().await;
        self.state.lock().followers.clone()
    }

    async fn refresh(&self) {
        let published = self.published.notified();
        self.is_requested.store(true, Ordering::Relaxed);
        let _ = timeout(REFRESH_TIMEOUT, published).await;
    }

    /// Whether a request waits for the next observation.
    pub(crate) fn is_requested(&self) -> bool {
        self.is_requested.load(Ordering::Relaxed)
    }

    pub(crate) fn on_fsync(&self, duration: Duration) {
        self.last_fsync.store(duration.as_nanos() as u64, Ordering::Relaxed);
    }

    pub(crate) fn set_join_wait(&self, wait: Option<String>) {
        self.state.lock().join_wait = wait;
    }

    /// A dial that times out is aborted, and has no result.
    pub(crate) fn on_dial_start(&self, peer: NodeId) {
        let mut state = self.state.lock();
        state.peers.entry(peer).or_default().dialling_since.get_or_insert_with(Instant::now);
    }

    pub(crate) fn on_dial(&self, peer: NodeId, failure: DialFailure) {
        let mut state = self.state.lock();
        let peer = state.peers.entry(peer).or_default();
        (peer.dial_failure, peer.dialling_since) = (failure, None);
    }

    /// Returns how often this member and a peer have reloaded their peer certificates.
    pub(crate) fn tls_reloads(&self, peer: NodeId) -> [u64; 2] {
        let state = self.state.lock();
        [state.peer_tls_reloads, state.peers.get(&peer).map_or(0, |it| it.tls_reloads)]
    }

    /// Whether the last check of a new connection to a peer has failed.
    pub(crate) fn has_dial_problem(&self, peer: NodeId) -> bool {
        let state = self.state.lock();
        state
            .peers
            .get(&peer)
            .is_some_and(|it| it.fails_after_reload || it.url_failure != DialFailure::None)
    }

    /// Returns the previous value.
    pub(crate) fn set_fails_after_reload(&self, peer: NodeId, fails: bool) -> bool {
        replace(&mut self.state.lock().peers.entry(peer).or_default().fails_after_reload, fails)
    }

    pub(crate) fn set_url_failure(&self, peer: NodeId, failure: DialFailure) {
        self.state.lock().peers.entry(peer).or_default().url_failure = failure;
    }

    /// Returns the Unix times at which the certificates of the client and the peer port expire.
    pub(crate) fn certificate_expiries(&self) -> [Option<i64>; 2] {
        self.state.lock().expiries
    }

    pub(crate) fn receive(&self, from: NodeId, observation: Observation) {
        let lead_ms = u64::try_from(observation.unix_ms.saturating_sub(clock::now())).unwrap_or(0);
        let (mut state, tls_reloads) = (self.state.lock(), observation.peer_tls_reloads);
        state.observations.receive(from, observation, self.started.elapsed());
        let peer = state.peers.entry(from).or_default();
        (peer.clock_lead_ms, peer.tls_reloads) = (lead_ms, tls_reloads);
        let is_due = peer.clock_logged_at.is_none_or(|at| at.elapsed() >= CLOCK_WARNING_INTERVAL);
        if lead_ms > MAX_CLOCK_OFFSET_MS && is_due {
            peer.clock_logged_at = Some(Instant::now());
            drop(state);
            let lead = Duration::from_millis(lead_ms);
            tracing::warn!(peer = %from, "high clock drift: a peer's clock is {lead:?} ahead of ours");
        }
    }

    /// Makes this member's observation, and returns it.
    pub(crate) fn publish(
        &self,
        member: &Member,
        consensus: &Consensus,
        observer: &mut Observer,
    ) -> Observation {
        self.is_requested.store(false, Ordering::Relaxed);
        let fsync = Duration::from_nanos(self.last_fsync.load(Ordering::Relaxed));
        let ([data, wal], in_use) = member.space.usage();
        let response_wait = member.responses.longest_delay();
        let (snapshot, store) = (member.snapshot_progress.describe_briefly(), member.try_store());
        let mut state = self.state.lock();
        if let Some(store) = store {
            let is_listed = store.members().iter().any(|it| it.id == self.identity.member.0);
            if is_listed && state.members != store.members() {
                state.members = store.members().to_vec();
            }
            state.alarms = store.alarms(0);
        }
        state.backup = member.backup.get().and_then(|it| it.observe()).or(state.backup);
        let [client, peer] = state.expiries.map(|at| Some(at? - clock::now() / 1000));
        observer.learn_timeouts(&state.observations);
        let [has_invalid_client_tls, has_invalid_peer_tls] = state.has_invalid_tls;
        let uptime_ms = self.started.elapsed().as_millis() as u64;
        let errors = [
            member.snapshot_progress.lacks_store().then(|| NEEDS_STORE.to_owned()),
            member.lost_directory().map(str::to_owned),
            state.join_wait.clone(),
        ];
        let mut own = Observation {
            process: self.process,
            uptime_ms,
            crashes: self.crashes.recent(uptime_ms),
            warnings: self.warnings.list(member.metrics.clients.refused.get()),
            peer_tls_reloads: state.peer_tls_reloads,
            unix_ms: clock::now(),
            has_invalid_client_tls,
            has_invalid_peer_tls,
            release: version::OWN.to_owned(),
            free_bytes: Some(data.free.min(wal.free)).filter(|free| *free < u64::MAX),
            used_bytes: Some(in_use),
            quota_bytes: member.space.quota().try_into().ok(),
            snapshot,
            log_wait_ms: logging::outputs::write_wait().as_millis() as u64,
            logs_writes: !matches!(member.log_requests, LogRequests::None),
            response_wait_ms: response_wait.as_millis() as u64,
            alarms: state.alarms.clone(),
            backup: state.backup,
            client_certificate_seconds: client,
            peer_certificate_seconds: peer,
            errors: errors.into_iter().flatten().collect(),
            ..observer.observe(consensus, Some(fsync).filter(|it| !it.is_zero()))
        };
        state.peers.retain(|peer, _| own.links.iter().any(|link| link.peer == peer.0));
        for link in &mut own.links {
            if let Some(peer) = state.peers.get_mut(&NodeId(link.peer)) {
                peer.add_to(link);
            }
        }
        if state.join_wait.is_some() {
            // No link is up before a member joins, even to a peer that responds to join requests.
            own.links.retain(|link| link.dial_failure() != DialFailure::None);
        }
        state.observations.set_own(own.clone(), self.started.elapsed());
        state.followers =
            Vec::from_iter(consensus.raft_node().followers().map(|(id, it)| Follower {
                id,
                match_index: it.match_index(),
                next_index: it.next_index(),
                state: it.state_name(),
            }));
        self.published.notify_waiters();
        own
    }
}

pub(crate) fn remove_urls(members: &mut [etcdserverpb::Member]) {
    for member in members {
        member.peer_ur_ls.clear();
        member.client_ur_ls.clear();
    }
}

/// Follows the certificates of the client and the peer port, which can be replaced at any time.
pub(crate) async fn follow_certificates(member: Arc<Member>, ports: [Option<SharedServer>; 2]) {
    while ports.iter().any(Option::is_some) {
        for (index, port) in ports.iter().enumerate() {
            let Some(port) = port else { continue };
            let (expiry, is_invalid) = (port.expiry().await, port.has_invalid_file().await);
            let mut state = member.view.state.lock();
            (state.expiries[index], state.has_invalid_tls[index]) = (expiry, is_invalid);
        }
        if let [_, Some(peer_port)] = &ports {
            member.view.state.lock().peer_tls_reloads = peer_port.reloads();
        }
        sleep(CERTIFICATE_INTERVAL).await;
    }
}
