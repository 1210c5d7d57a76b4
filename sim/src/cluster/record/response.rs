//! Translates responses into the history.

use history::{Outcome, Response, Revision};
use quorate_checks::history;
use quorate_core::api::etcdserverpb as api;
use quorate_core::api::etcdserverpb::ResponseHeader;
use quorate_core::api::etcdserverpb::response_op::Response as Inner;
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::api::{Code, Failure};

use super::bytes;
use super::request::lease;
use crate::base::time::Micros;
use crate::cluster::reply::Reply;

/// Returns the outcome of a call that completes at `now`, or `None` if the history does not record
/// its kind.
#[must_use]
pub(crate) fn outcome(reply: &Reply, now: Micros) -> Option<Outcome> {
    let response = match reply {
        Reply::Put(resp) => Response::Put(put(resp)),
        Reply::DeleteRange(resp) => Response::DeleteRange(delete(resp)),
        Reply::Range(resp) => Response::Range(range(resp)),
        Reply::Txn(resp) => Response::Txn(history::TxnResponse {
            revision: revision(resp.header.as_ref()),
            succeeded: resp.succeeded,
            responses: resp.responses.iter().map(result).collect(),
        }),
        Reply::Compact(resp) => {
            Response::Compact(history::CompactResponse { revision: revision(resp.header.as_ref()) })
        }
        Reply::LeaseGrant(resp) => Response::LeaseGrant(history::LeaseGrantResponse {
            revision: revision(resp.header.as_ref()),
            lease: lease(resp.id),
            ttl: resp.ttl,
        }),
        Reply::LeaseRevoke(resp) => Response::LeaseRevoke(history::LeaseRevokeResponse {
            revision: revision(resp.header.as_ref()),
        }),
        Reply::KeepAlive(resp) => Response::LeaseKeepAlive(history::LeaseKeepAliveResponse {
            revision: revision(resp.header.as_ref()),
            ttl: resp.ttl,
        }),
        Reply::TimeToLive(resp) => Response::LeaseTimeToLive(history::LeaseTimeToLiveResponse {
            revision: revision(resp.header.as_ref()),
            ttl: resp.ttl,
            granted_ttl: resp.granted_ttl,
            keys: resp.keys.iter().map(|key| bytes(key)).collect(),
        }),
        Reply::Leases(resp) => Response::LeaseLeases(history::LeaseLeasesResponse {
            revision: revision(resp.header.as_ref()),
            leases: resp.leases.iter().map(|status| lease(status.id)).collect(),
        }),
        Reply::Moved | Reply::Auth(_) => return None,
        Reply::Failed(failure) => return Some(failed(*failure, now)),
        Reply::Lost => return Some(Outcome::Unknown { why: "connection lost".to_owned() }),
        Reply::NoMember => return Some(rejected(Code::Unavailable, "connection refused", now)),
    };
    Some(Outcome::Ok { returned: history::Micros(now), response })
}

fn failed(failure: Failure, now: Micros) -> Outcome {
    let (code, message) = failure.status();
    let without_effect = match failure {
        Failure::Refused(_) => true,
        Failure::Unavailable(reason) => reason.surely_without_effect(),
    };
    if without_effect {
        rejected(code, message, now)
    } else {
        Outcome::Unknown { why: message.to_owned() }
    }
}

fn rejected(code: Code, message: &str, now: Micros) -> Outcome {
    let rejection = history::Rejection { code: format!("{code:?}"), message: message.to_owned() };
    Outcome::Rejected { returned: history::Micros(now), rejection }
}

fn put(resp: &api::PutResponse) -> history::PutResponse {
    history::PutResponse {
        revision: revision(resp.header.as_ref()),
        prev_kv: resp.prev_kv.as_ref().map(pair),
    }
}

fn delete(resp: &api::DeleteRangeResponse) -> history::DeleteRangeResponse {
    history::DeleteRangeResponse {
        revision: revision(resp.header.as_ref()),
        deleted: resp.deleted,
        prev_kvs: resp.prev_kvs.iter().map(pair).collect(),
    }
}

fn range(resp: &api::RangeResponse) -> history::RangeResponse {
    history::RangeResponse {
        revision: revision(resp.header.as_ref()),
        kvs: resp.kvs.iter().map(pair).collect(),
        more: resp.more,
        count: resp.count,
    }
}

fn result(op: &api::ResponseOp) -> history::TxnResult {
    match op.response.as_ref().expect("every operation has a response") {
        Inner::ResponsePut(resp) => history::TxnResult::Put(put(resp)),
        Inner::ResponseRange(resp) => history::TxnResult::Range(range(resp)),
        Inner::ResponseDeleteRange(resp) => history::TxnResult::DeleteRange(delete(resp)),
        Inner::ResponseTxn(resp) => history::TxnResult::Txn(history::NestedResponse {
            succeeded: resp.succeeded,
            responses: resp.responses.iter().map(result).collect(),
        }),
    }
}

fn revision(header: Option<&ResponseHeader>) -> Revision {
    let header = header.expect("every response of the store has a header");
    Revision(header.revision)
}

/// Translates a key-value.
#[must_use]
pub(crate) fn pair(kv: &KeyValue) -> history::KeyValue {
    history::KeyValue {
        key: bytes(&kv.key),
        value: bytes(&kv.value),
        create_revision: Revision(kv.create_revision),
        mod_revision: Revision(kv.mod_revision),
        version: kv.version,
        lease: history::Lease::new(kv.lease),
    }
}
