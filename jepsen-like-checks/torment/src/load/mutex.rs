//! Uses the Lock service, and guards writes with the fencing token.
//!
//! A client grants a lease, calls `Lock`, and reads its key's create revision as the token. It then
//! makes writes that are conditional on that token, and calls `Unlock`. Some holders sleep past
//! their lease's TTL, so their later writes must fail.
//!
//! The linearizability checker must know about all writes, including those that the service makes
//! for its callers. So each call is recorded as the KV operations that it may perform, each under a
//! new client ID.

use std::time::Duration;

use quorate_checks::history::{
    ByteString, Compare, Comparison, DeleteRangeRequest, HeldLock, Lease, LeaseGrantRequest,
    LeaseRevokeRequest, Micros, Operation, Outcome, PutRequest, PutResponse, RangeRequest, Record,
    Request, Response, Revision, Target, TxnOperation, TxnRequest, TxnResponse, TxnResult,
};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

use super::{LoadContext, put, think};
use crate::client::{Client, REQUEST_TIMEOUT, Reply, connect};
use crate::random::Random;
use crate::wire::locks::lock_client::LockClient;
use crate::wire::locks::{LockRequest, UnlockRequest};
use crate::wire::revision;

const NAME: &str = "mutex";
/// The key that is written under the lock.
const GUARDED: &str = "guarded";
/// The time to live of a contender's lease, in seconds.
const TTL: i64 = 3;
/// The longest pause between two steps, in milliseconds.
const PAUSE: u64 = 60;
/// A sleep that outlasts the lease, so that the holder loses its lock.
const SLEEP_PAST_TTL: Duration = Duration::from_millis(4500);

/// A client that takes the lock again and again.
struct Contender {
    context: LoadContext,
    random: Random,
    client: Client,
}

/// The invocation and return times of a `Lock` call.
struct Call {
    invoked: Micros,
    returned: Micros,
}

/// Runs the workload until the round stops.
pub(crate) async fn run(context: LoadContext, mut random: Random) {
    let client = context.client(random.fork());
    let mut this = Contender { context, random, client };
    while !this.context.is_stopping() {
        let body = Request::LeaseGrant(LeaseGrantRequest { ttl: TTL, lease: None });
        if let Reply::Ok(Response::LeaseGrant(granted)) = this.client.call(body).await {
            this.contend(granted.lease).await;
        }
        think(&mut this.random, PAUSE).await;
    }
}

impl Contender {
    async fn contend(&mut self, lease: Lease) {
        let key = ByteString::from(format!("{NAME}/{:x}", lease.id()));
        if let Some(mut lock) = self.lock(&key, lease).await {
            self.use_lock(&mut lock).await;
            self.context.recorder.record(Record::Lock(lock));
            if self.random.chance(70) {
                self.unlock(&key).await;
            }
        }
        // One time in ten, let the lease expire instead.
        if self.random.chance(90) {
            self.client.call(Request::LeaseRevoke(LeaseRevokeRequest { lease })).await;
        }
    }

    /// Acquires the lock. Returns `None` if the call fails, or its key cannot be read afterward.
    async fn lock(&mut self, key: &ByteString, lease: Lease) -> Option<HeldLock> {
        let channel = self.connect().await?;
        let client = self.client.id();
        let invoked = self.context.recorder.now();
        let body = LockRequest { name: NAME.into(), lease: lease.id() };
        let mut request = tonic::Request::new(body);
        request.set_timeout(REQUEST_TIMEOUT);
        let response = timeout(REQUEST_TIMEOUT, LockClient::new(channel).lock(request)).await;
        let call = Call { invoked, returned: self.context.recorder.now() };
        let Ok(Ok(response)) = response else {
            // The service may have put the key, and may have deleted it again.
            self.record_put(key, lease, &call, None);
            self.record_delete(key, call.invoked);
            return None;
        };
        let read = Request::Range(RangeRequest { key: key.clone(), ..RangeRequest::default() });
        let created = match self.client.call(read).await {
            Reply::Ok(Response::Range(seen)) => seen.kvs.first().map(|kv| kv.create_revision),
            Reply::Ok(_) | Reply::Rejected | Reply::Unknown => None,
        };
        self.record_put(key, lease, &call, created);
        Some(HeldLock {
            client,
            key: key.clone(),
            lease,
            created: created?,
            revision: revision(response.into_inner().header.as_ref()),
            invoked: call.invoked,
            returned: call.returned,
            operations: Vec::new(),
        })
    }

    /// Makes writes that succeed only while the lock key still has the fencing token.
    async fn use_lock(&mut self, lock: &mut HeldLock) {
        for round in 0..=self.random.below(3) {
            let value = format!("{}.{round}", lock.created.0);
            let txn = TxnRequest {
                compare: vec![compare(&lock.key, lock.created)],
                success: vec![TxnOperation::Put(put(GUARDED, value.into()))],
                failure: Vec::new(),
            };
            let (number, _) = self.client.call_numbered(Request::Txn(txn)).await;
            lock.operations.extend(number);
            if self.random.chance(5) {
                sleep(SLEEP_PAST_TTL).await;
            }
            think(&mut self.random, PAUSE).await;
        }
    }

    async fn unlock(&mut self, key: &ByteString) {
        let Some(channel) = self.connect().await else { return };
        let invoked = self.context.recorder.now();
        let body = UnlockRequest { key: key.to_vec() };
        // Whatever the result, the delete is recorded as indeterminate.
        let _ = timeout(REQUEST_TIMEOUT, LockClient::new(channel).unlock(body)).await;
        self.record_delete(key, invoked);
    }

    async fn connect(&mut self) -> Option<Channel> {
        let index = self.random.below(self.context.members.len());
        connect(&self.context.members[index]).await
    }

    /// Records the put-if-absent that a `Lock` call performs. `created` is its revision, if known.
    fn record_put(&self, key: &ByteString, lease: Lease, call: &Call, created: Option<Revision>) {
        let acquire = PutRequest { key: key.clone(), lease: Some(lease), ..PutRequest::default() };
        let request = Request::Txn(TxnRequest {
            compare: vec![compare(key, Revision(0))],
            success: vec![TxnOperation::Put(acquire)],
            failure: Vec::new(),
        });
        let outcome = match created {
            Some(revision) => Outcome::Ok {
                returned: call.returned,
                response: Response::Txn(TxnResponse {
                    revision,
                    succeeded: true,
                    responses: vec![TxnResult::Put(PutResponse { revision, prev_kv: None })],
                }),
            },
            None => Outcome::Unknown { why: "a call for a lock".to_owned() },
        };
        self.record(call.invoked, request, outcome);
    }

    /// Records that a call may delete the lock key.
    fn record_delete(&self, key: &ByteString, invoked: Micros) {
        let request = DeleteRangeRequest { key: key.clone(), ..DeleteRangeRequest::default() };
        let outcome = Outcome::Unknown { why: "a call that gives a lock back".to_owned() };
        self.record(invoked, Request::DeleteRange(request), outcome);
    }

    fn record(&self, invoked: Micros, request: Request, outcome: Outcome) {
        let recorder = &self.context.recorder;
        let (number, client) = (recorder.next_operation(), recorder.next_client());
        let operation = Operation { number, client, endpoint: None, invoked, request, outcome };
        recorder.record(Record::Operation(operation));
    }
}

/// Returns the condition that `key` has this create revision, where 0 means that it does not exist.
fn compare(key: &ByteString, created: Revision) -> Compare {
    Compare {
        key: key.clone(),
        range_end: ByteString::default(),
        result: Comparison::Equal,
        target: Target::CreateRevision(created),
    }
}
