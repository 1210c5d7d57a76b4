//! A random mix of KV and lease requests on a few keys.
//!
//! Every value is unique, so a read identifies the write that it observed.

use quorate_checks::history::{
    ByteString, CompactRequest, Compare, Comparison, DeleteRangeRequest, Lease, LeaseGrantRequest,
    LeaseKeepAliveRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest,
    Request, Response, Revision, Target, TxnOperation, TxnRequest,
};

use super::{LoadContext, delete, get, put, think};
use crate::client::{Client, Reply};
use crate::random::Random;

const KEYS: [&str; 6] = ["k0", "k1", "k2", "k3", "k4", "k5"];
/// The longest pause between two requests, in milliseconds.
const PAUSE: u64 = 6;
/// The number of recent leases that a client keeps using.
const LEASES: usize = 3;

struct Mixed {
    client: Client,
    random: Random,
    /// How many values were written.
    written: u64,
    /// The highest revision observed.
    newest: i64,
    leases: Vec<Lease>,
    compacts: bool,
}

/// Runs the workload until the round stops.
pub(crate) async fn run(context: LoadContext, mut random: Random, compacts: bool) {
    let client = context.client(random.fork());
    let mut this = Mixed { client, random, written: 0, newest: 1, leases: Vec::new(), compacts };
    while !context.is_stopping() {
        this.step(&context).await;
        think(&mut this.random, PAUSE).await;
    }
}

impl Mixed {
    async fn step(&mut self, context: &LoadContext) {
        let key = *self.random.pick(&KEYS);
        match self.random.below(100) {
            0..30 => {
                let put = self.put(key, None);
                self.call(Request::Put(put)).await;
            }
            30..52 => self.read(key).await,
            52..60 => {
                let prev_kv = self.random.chance(50);
                let request = DeleteRangeRequest { prev_kv, ..delete(key) };
                self.call(Request::DeleteRange(request)).await;
            }
            60..78 => self.compare_and_swap(key).await,
            78..80 if self.compacts && self.newest > 100 => {
                let revision =
                    Revision(self.newest - self.random_offset(90)).min(context.journaled());
                self.call(Request::Compact(CompactRequest { revision, physical: false })).await;
            }
            _ => self.lease(key).await,
        }
    }

    async fn call(&mut self, request: Request) -> Reply {
        let reply = self.client.call(request).await;
        if let Reply::Ok(response) = &reply {
            self.newest = self.newest.max(response.revision().0);
        }
        reply
    }

    /// Reads a key or a range, at the current or a past revision, linearizably or serializably.
    async fn read(&mut self, key: &str) {
        let all = self.random.chance(20);
        // Exclude the large values, because the history stores every response.
        let (key, range_end) = if all { ("k", "m") } else { (key, "") };
        let is_historical = self.newest > 10 && self.random.chance(15);
        let request = RangeRequest {
            key: key.into(),
            range_end: range_end.into(),
            revision: is_historical
                .then(|| Revision(self.newest - self.random_offset(60).min(self.newest - 1))),
            serializable: self.random.chance(25),
            ..Default::default()
        };
        self.call(Request::Range(request)).await;
    }

    /// Reads a key, and writes it if its mod revision is unchanged.
    async fn compare_and_swap(&mut self, key: &str) {
        let Reply::Ok(Response::Range(seen)) = self.call(get(key)).await else { return };
        let modified = seen.kvs.first().map_or(Revision(0), |kv| kv.mod_revision);
        let other = *self.random.pick(&KEYS);
        let mut success = vec![
            TxnOperation::Put(self.put(key, None)),
            TxnOperation::Range(RangeRequest { key: other.into(), ..Default::default() }),
        ];
        if other != key && self.random.chance(50) {
            success.push(TxnOperation::DeleteRange(delete(other)));
        }
        let compare = Compare {
            key: key.into(),
            range_end: ByteString::default(),
            result: Comparison::Equal,
            target: Target::ModRevision(modified),
        };
        let range = RangeRequest { key: key.into(), ..Default::default() };
        let failure = vec![TxnOperation::Range(range)];
        self.call(Request::Txn(TxnRequest { compare: vec![compare], success, failure })).await;
    }

    async fn lease(&mut self, key: &str) {
        let draw = self.random.below(100);
        let Some(lease) = self.pick_lease().filter(|_| draw >= 15) else {
            let ttl = 1 + i64::try_from(self.random.below(5)).unwrap_or(0);
            let request = Request::LeaseGrant(LeaseGrantRequest { ttl, lease: None });
            if let Reply::Ok(Response::LeaseGrant(granted)) = self.call(request).await {
                self.leases.push(granted.lease);
                self.leases.drain(..self.leases.len().saturating_sub(LEASES));
            }
            return;
        };
        let request = match draw {
            15..50 => Request::Put(self.put(key, Some(lease))),
            50..75 => Request::LeaseKeepAlive(LeaseKeepAliveRequest { lease }),
            75..92 => Request::LeaseTimeToLive(LeaseTimeToLiveRequest { lease, keys: true }),
            _ => {
                self.leases.retain(|known| *known != lease);
                Request::LeaseRevoke(LeaseRevokeRequest { lease })
            }
        };
        self.call(request).await;
    }

    fn pick_lease(&mut self) -> Option<Lease> {
        (!self.leases.is_empty()).then(|| *self.random.pick(&self.leases))
    }

    fn put(&mut self, key: &str, lease: Option<Lease>) -> PutRequest {
        self.written += 1;
        let mut value = format!("{}.{}", self.client.id().0, self.written);
        if self.random.chance(8) {
            value.push('.');
            value.extend(std::iter::repeat_n('x', self.random.below(6000)));
        }
        PutRequest { lease, prev_kv: self.random.chance(30), ..put(key, value.into()) }
    }

    fn random_offset(&mut self, max: usize) -> i64 {
        i64::try_from(self.random.below(max)).unwrap_or(0)
    }
}
