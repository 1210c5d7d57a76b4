//! Lets a lease expire under its holder, which is paused or cut off until the TTL has passed.
//!
//! A lease's holders are the clients that have recently named it. A real program is a client for
//! each of its connections, so this also finds those that belong together.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::router::Request;
use quorate_core::types::LeaseId;

use super::calls::find_operation;
use super::{Active, Kind, MAX_TARGET, time_left};
use crate::cluster::lock;
use crate::network::Call;
use crate::runtime::sleep;
use crate::seeded::{MINUTE, pick, until_calm_minute};
use crate::{ClientId, Fault, Sim};

/// A client holds at most this many of the leases that it has named.
const RECENT_LEASES: usize = 8;
/// The time that faults in progress, and the elections after them, can add to a TTL.
const MAX_EXTENSION: Duration = Duration::from_secs(15);
/// No other fault begins for this time after the holder returns, so that its next calls succeed.
const AFTERMATH: Duration = Duration::from_secs(3);
/// A longer TTL may not pass within a calm minute.
const LONG_TTL: Duration = Duration::from_secs(20);
/// A fault begins one of these times after a lock is acquired, when the client knows of it.
const ACQUIRED_MILLIS: [u64; 4] = [5, 20, 50, 200];

#[derive(Default)]
pub(crate) struct Holders {
    /// The leases of each client, the most recent first.
    recent: BTreeMap<usize, VecDeque<LeaseId>>,
    /// The lease that is left to expire, and the number of each holder's fault.
    expiring: Option<(LeaseId, BTreeMap<usize, u32>)>,
    /// The longest TTL of any lease that was granted.
    longest_ttl: Duration,
}

/// Returns the lease that a request attaches a key to.
pub(crate) fn attached_by(request: &Request) -> Option<LeaseId> {
    let has_lease = |op: &Op| matches!(op, Op::RequestPut(put) if put.lease != 0);
    if let Request::Txn(txn) = request
        && let Some(Op::RequestPut(put)) = find_operation(txn, &has_lease)
    {
        return Some(LeaseId(put.lease));
    }
    let Request::Put(put) = request else { return None };
    (put.lease != 0).then_some(LeaseId(put.lease))
}

/// Records that a client has granted, renewed or used a lease.
pub(crate) fn on_named(call: &Call, lease: LeaseId) {
    let Some(aim) = call.sim.0.aim.get() else { return };
    let mut holders = lock(&aim.holders);
    let recent = holders.recent.entry(call.client.0).or_default();
    recent.retain(|it| *it != lease);
    recent.push_front(lease);
    recent.truncate(RECENT_LEASES);
}

pub(crate) fn on_granted(call: &Call, lease: LeaseId, ttl: i64) {
    on_named(call, lease);
    let ttl = Some(Duration::from_secs(ttl.unsigned_abs())).filter(|ttl| *ttl <= MAX_TARGET);
    if let (Some(aim), Some(ttl)) = (call.sim.0.aim.get(), ttl) {
        let longest = &mut lock(&aim.holders).longest_ttl;
        *longest = ttl.max(*longest);
    }
}

/// Extends each calm minute by the longest TTL. Every election restarts the leases, so otherwise a
/// lock that a fault has left behind might never expire.
pub(crate) async fn extend_calm_minutes(sim: Sim) {
    let Some(aim) = sim.0.aim.get() else { return };
    while !time_left(&sim).is_zero() {
        sleep(until_calm_minute(&sim)).await;
        let ttl = lock(&aim.holders).longest_ttl;
        if ttl > LONG_TTL {
            let rng = lock(&aim.schedule).begin(Kind::Calm, sim.0.cluster.elapsed());
            Active { sim: sim.clone(), kind: Kind::Calm, rng, id: None }.wait(MINUTE + ttl).await;
        }
    }
}

pub(crate) fn on_closed(sim: &Sim, client: ClientId) {
    sim.0.aim.get().inspect(|aim| drop(lock(&aim.holders).recent.remove(&client.0)));
}

/// Offers a lock or a key that a client has just acquired.
pub(crate) fn on_acquired(call: &Call, lease: LeaseId) {
    on_named(call, lease);
    if let Some(expiry) = Expiry::offer(call) {
        let delay = pick(expiry.fault.rng.named("delay"), &ACQUIRED_MILLIS);
        call.sim.0.injector.background.spawn(async move {
            expiry.fault.wait(Duration::from_millis(delay)).await;
            expiry.begin();
        });
    }
}

/// Offers a request, which its client may have sent under a lock.
pub(super) fn on_request(call: &Call, request: &Request) {
    if matches!(request, Request::Range(_) | Request::Put(_) | Request::Txn(_)) {
        Expiry::offer(call).into_iter().for_each(Expiry::begin);
    }
}

/// Offers a renewal, and delays it if its lease is to expire, even on a new connection.
pub(crate) async fn on_renewal(call: &Call, lease: LeaseId) {
    let Some(aim) = call.sim.0.aim.get() else { return };
    let (injector, cut_off) = (&call.sim.0.injector, Fault::CutOff(call.client));
    on_named(call, lease);
    Expiry::offer(call).into_iter().for_each(Expiry::begin);
    if let Some((_, faults)) = lock(&aim.holders).expiring.as_mut().filter(|it| it.0 == lease) {
        faults.entry(call.client.0).or_insert_with(|| injector.begin(cut_off));
    }
    injector.until(cut_off, false).await;
}

fn ttl_if_used(sim: &Sim, lease: LeaseId) -> Option<Duration> {
    let ttl = sim.0.cluster.with(|session| session.ttl_of_used_lease(lease))??;
    Some(Duration::from_secs(ttl.0.unsigned_abs()))
}

struct Expiry {
    fault: Active,
    client: ClientId,
    lease: LeaseId,
    ttl: Duration,
}

impl Expiry {
    fn offer(Call { sim, client, .. }: &Call) -> Option<Self> {
        let holders = lock(&sim.0.aim.get()?.holders);
        let mut recent = holders.recent.get(&client.0)?.iter();
        let (lease, ttl) = recent.find_map(|lease| Some((*lease, ttl_if_used(sim, *lease)?)))?;
        let fault = Active::offer(sim, Kind::LeaseExpiry, ttl)?;
        Some(Self { fault, client: *client, lease, ttl })
    }

    fn begin(self) {
        let Self { mut fault, client, lease, ttl } = self;
        let sim = fault.sim.clone();
        let injector = &sim.0.injector;
        if fault.is_stopped() || !injector.is_running(client) || ttl_if_used(&sim, lease).is_none()
        {
            return;
        }
        let pauses = injector.may_pause(client) && fault.rng.named("pause").below(4) > 0;
        let own = if pauses { Fault::Pause(client) } else { Fault::CutOff(client) };
        fault.record(format_args!("{} until its lease expires (TTL {ttl:?})", own.describe()));

        let mut holders = lock(&fault.aim().holders);
        let all = holders.recent.iter().filter(|(_, recent)| recent.contains(&lease));
        let faults = all.map(|(holder, _)| {
            let each = if *holder == client.0 { own } else { Fault::CutOff(ClientId(*holder)) };
            (*holder, injector.begin(each))
        });
        holders.expiring = Some((lease, faults.collect()));
        drop(holders);

        injector.background.spawn(async move {
            let sim = &fault.sim;
            // While all members are down, none has the lease.
            let is_gone = || sim.leader().is_some() && ttl_if_used(sim, lease).is_none();
            fault.wait_until(ttl + MAX_EXTENSION, is_gone).await;
            fault.wait(fault.margin()).await;
            let (_, faults) = lock(&fault.aim().holders).expiring.take().expect("it was set above");
            faults.into_values().for_each(|id| sim.0.injector.end(id));
            fault.wait(AFTERMATH).await;
        });
    }
}
