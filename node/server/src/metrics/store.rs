//! Metrics of keys, leases and alarms.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use prometheus::{Histogram, IntCounter, IntGauge};
use quorate_common::metric_group;
use quorate_common::metrics::scrape::Scrape;
use quorate_core::api::Response;
use quorate_core::api::etcdserverpb::response_op::Response as Operation;
use quorate_core::api::etcdserverpb::{AlarmMember, ResponseOp, TxnResponse};
use quorate_core::router::Response as RouterResponse;
use quorate_core::store::{Fact, alarm_name};
use quorate_core::types::NodeId;

use super::buckets;

metric_group! {
    /// Metrics of key operations and compaction.
    pub struct KeySpace {
        /// Puts applied.
        puts: IntCounter = "etcd_mvcc_put_total",
        /// Deletes applied, with or without a key to delete.
        deletes: IntCounter = "etcd_mvcc_delete_total",
        /// Ranges served.
        ranges: IntCounter = "etcd_mvcc_range_total",
        /// Transactions of more than one operation.
        txns: IntCounter = "etcd_mvcc_txn_total",
        /// Bytes of the keys and values that were put.
        put_bytes: IntGauge = "etcd_debugging_mvcc_total_put_size_in_bytes",
        /// Key revisions removed by compaction.
        removed: IntCounter = "etcd_debugging_mvcc_db_compaction_keys_total",
        /// Unix time at which the last compaction finished.
        last_compaction: IntGauge = "etcd_debugging_mvcc_db_compaction_last",
        /// Time for which a compaction batch locks the keyspace, in milliseconds.
        pauses: Histogram = "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds"
            in buckets::pauses(),
        /// Time for which a compaction batch locks the key index, in milliseconds.
        index_pauses: Histogram = "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds"
            in buckets::index_pauses(),
        /// Total duration of a compaction, in milliseconds.
        compactions: Histogram = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds"
            in buckets::compactions(),
        /// Latency of hashing all stored data.
        hashes: Histogram = "etcd_mvcc_hash_duration_seconds" in buckets::hashes(),
        /// Latency of hashing the keyspace up to a revision.
        revision_hashes: Histogram = "etcd_mvcc_hash_rev_duration_seconds" in buckets::hashes(),
    }
}

metric_group! {
    /// Lease metrics. Consensus counts renewals and expiries itself.
    pub struct Leases {
        /// Leases granted.
        granted: IntCounter = "etcd_debugging_lease_granted_total",
        /// Leases that were revoked or have expired.
        revoked: IntCounter = "etcd_debugging_lease_revoked_total",
        /// TTLs of the granted leases, in seconds.
        ttls: Histogram = "etcd_debugging_lease_ttl_total" in buckets::ttls(),
    }
}

impl KeySpace {
    /// Counts what an applied command did.
    pub(crate) fn count_applied(&self, response: &Response) {
        match response {
            Response::Put(_) => self.puts.inc(),
            Response::DeleteRange(_) => self.deletes.inc(),
            Response::Txn(done) => self.count_txn(done),
            Response::Compact(_)
            | Response::LeaseGrant(_)
            | Response::LeaseRevoke(_)
            | Response::Auth(_)
            | Response::LoggedIn { .. }
            | Response::Alarm(_)
            | Response::Downgrade(_)
            | Response::Members { .. }
            | Response::V2(_)
            | Response::Done => {}
        }
    }

    /// Counts the operations of a read.
    pub(crate) fn count_read(&self, response: &RouterResponse) {
        match response {
            RouterResponse::Range(_) => self.ranges.inc(),
            RouterResponse::Txn(found) => {
                self.ranges.inc_by(found.ranges() as u64);
                self.txns.inc_by(u64::from(found.ranges() > 1));
            }
            RouterResponse::Applied(_)
            | RouterResponse::KeepAlive(_)
            | RouterResponse::TimeToLive(_)
            | RouterResponse::Leases(_)
            | RouterResponse::Members(_)
            | RouterResponse::Status(_)
            | RouterResponse::Hash(_)
            | RouterResponse::HashKv(_)
            | RouterResponse::Alarms(_)
            | RouterResponse::Moved
            | RouterResponse::Permitted
            | RouterResponse::Stream(_)
            | RouterResponse::LoggedIn(..)
            | RouterResponse::AuthStatus(_)
            | RouterResponse::Users(_)
            | RouterResponse::User(_)
            | RouterResponse::Roles(_)
            | RouterResponse::Role(_)
            | RouterResponse::V2(_) => {}
        }
    }

    /// Counts the keys that were deleted with a lease. As with etcd, each is a delete, and several
    /// of them are a transaction.
    pub(crate) fn count_released(&self, keys: usize) {
        self.deletes.inc_by(keys as u64);
        self.txns.inc_by(u64::from(keys > 1));
    }

    /// Counts a step of removing history. On the last step, `compaction` is when the removal
    /// started.
    pub(crate) fn count_sweep(&self, removed: usize, pause: Duration, compaction: Option<Instant>) {
        self.removed.inc_by(removed as u64);
        if let Some(begin) = compaction {
            self.compactions.observe(milliseconds(begin.elapsed()));
            let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
            self.last_compaction.set(now.map_or(0, |now| now.as_secs() as i64));
        }
        if removed > 0 {
            self.pauses.observe(milliseconds(pause));
            self.index_pauses.observe(milliseconds(pause));
        }
    }

    /// Counts a transaction and its operations, including nested ones.
    fn count_txn(&self, txn: &TxnResponse) {
        if self.count_operations(txn) > 1 {
            self.txns.inc();
        }
    }

    fn count_operations(&self, txn: &TxnResponse) -> usize {
        let count = |operation: &ResponseOp| match &operation.response {
            Some(Operation::ResponseTxn(nested)) => self.count_operations(nested),
            Some(Operation::ResponseRange(_)) => {
                self.ranges.inc();
                1
            }
            Some(Operation::ResponsePut(_)) => {
                self.puts.inc();
                1
            }
            Some(Operation::ResponseDeleteRange(_)) => {
                self.deletes.inc();
                1
            }
            None => 0,
        };
        txn.responses.iter().map(count).sum()
    }
}

fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}

impl Leases {
    /// Counts a lease grant, revocation or expiry.
    pub(crate) fn count(&self, fact: &Fact) {
        match fact {
            Fact::LeaseGranted(_, span) => {
                self.granted.inc();
                self.ttls.observe(span.ttl.0.unsigned_abs() as f64);
            }
            Fact::LeaseRevoked(_) | Fact::LeaseExpired(_) => self.revoked.inc(),
            Fact::LeaseRemaining(..)
            | Fact::Restored
            | Fact::MemberListed(..)
            | Fact::MemberRemoved(_)
            | Fact::Version(_) => {}
        }
    }
}

/// The alarms raised since startup. As in etcd, a disarmed one is exported as 0.
#[derive(Debug, Default)]
pub(crate) struct RaisedAlarms(Mutex<BTreeSet<(u64, i32)>>);

/// Above this number, disarmed alarms are forgotten, because a client can raise one for any ID.
const MAX_ALARMS: usize = 100;

impl RaisedAlarms {
    /// Records the active alarms.
    pub(crate) fn record(&self, alarms: &[AlarmMember]) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() > MAX_ALARMS {
            known.clear();
        }
        known.extend(alarms.iter().map(alarm_key));
    }

    pub(crate) fn export(&self, now: &[AlarmMember], scrape: &mut Scrape) {
        self.record(now);
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now: BTreeSet<_> = now.iter().map(alarm_key).collect();
        let value = |alarm: &(u64, i32)| {
            let (member, kind) = (NodeId(alarm.0), alarm_name(alarm.1));
            let labels = [kind.to_string(), member.to_string()];
            (labels, u8::from(now.contains(alarm)))
        };
        let help = "1 for each active alarm, 0 for each cleared alarm.";
        scrape.gauges(
            "etcd_debugging_server_alarms",
            help,
            ["alarm_type", "server_id"],
            known.iter().map(value),
        );
    }
}

fn alarm_key(alarm: &AlarmMember) -> (u64, i32) {
    (alarm.member_id, alarm.alarm)
}
