//! Clients that request large ranges from any member, and then read slowly or not at all.

use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{RangeRequest, RequestOp, TxnRequest};
use quorate_core::router::Request;

use super::{operator, range_probes};
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, SECOND};
use crate::cluster::slow_readers::{self, Pace};
use crate::cluster::timeline::Phase;
use crate::cluster::{Cluster, values};

/// The slow readers of a run.
#[derive(Debug, Default)]
pub(crate) struct SlowReads {
    count: u32,
}

impl SlowReads {
    /// Sometimes starts a reader alongside the call with this number.
    pub(crate) fn start_sometimes(&mut self, cluster: &mut Cluster, call: u32) {
        let every = cluster.plan.settings.slow_read_every;
        if every == 0 || cluster.timeline.phase != Phase::Safety {
            return;
        }
        let rng = cluster.keyed_rng("slow read").of(u64::from(call));
        let any = rng.named("member").below(cluster.hosts.len() as u64) as usize;
        let lagging = (0..cluster.hosts.len()).find(|it| values::needs_snapshot(cluster, *it));
        if let Some(member) = lagging.filter(|_| rng.named("hash").below(8 * every) == 0) {
            // A hash also takes many loads, and must notice that a snapshot replaced its store.
            operator::send(cluster, member, Request::HashKv(0));
        }
        let member = lagging.filter(|_| rng.named("lagging").below(2) == 0).unwrap_or(any);
        if rng.below(every) == 0
            && let Some(store) = cluster.hosts[member].store()
        {
            self.count += 1;
            let call = operator::root_call(cluster, request(rng, store.revision()));
            slow_readers::submit(cluster, member, self.count, call, pace(rng));
        }
    }
}

fn request(rng: KeyedRng, newest: i64) -> Request {
    // A member that will need a snapshot serves only serializable reads.
    let serializable = rng.named("linearizable").below(4) > 0;
    let range = |index| {
        let any = RangeRequest { serializable, ..range_probes::draw(rng.of(index), newest) };
        if rng.of(index).named("options").below(4) == 0 {
            return any;
        }
        // Most drawn ranges select too few keys to take many pieces.
        let (key, range_end, revision) = (any.key, vec![0].into(), any.revision);
        let limit = 2 * any.limit;
        RangeRequest { key, range_end, limit, revision, serializable, ..Default::default() }
    };
    if rng.named("txn").below(3) > 0 {
        return Request::Range(range(0));
    }
    let operation = |index| RequestOp { request: Some(Op::RequestRange(range(index))) };
    Request::Txn(TxnRequest {
        compare: range_probes::draw_compares(rng, newest),
        success: (0..3).map(operation).collect(),
        failure: (3..5).map(operation).collect(),
    })
}

fn pace(rng: KeyedRng) -> Pace {
    let burst_bytes = [40, 100, 400, 2000][rng.named("piece").below(4) as usize];
    let pause = Some((2 * MILLI) << rng.named("pause").below(8));
    let timeout = Some(rng.named("timeout").below(3 * SECOND));
    match rng.named("pace").below(8) {
        0 => Pace { burst_bytes, pause: None, timeout },
        1 => Pace { burst_bytes, pause, timeout },
        _ => Pace { burst_bytes, pause, timeout: None },
    }
}
