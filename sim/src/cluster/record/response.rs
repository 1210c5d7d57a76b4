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
pub fn outcome(reply: &Reply, now: Micros) -> Option<Outcome> {
    let response = match reply {
        Reply::Put(answer) => Response::Put(put(answer)),
        Reply::DeleteRange(answer) => Response::DeleteRange(delete(answer)),
        Reply::Range(answer) => Response::Range(range(answer)),
        Reply::Txn(answer) => Response::Txn(history::TxnResponse {
            revision: revision(answer.header.as_ref()),
            succeeded: answer.succeeded,
            responses: answer.responses.iter().map(result).collect(),
        }),
        Reply::Compact(answer) => Response::Compact(history::CompactResponse {
            revision: revision(answer.header.as_ref()),
        }),
        Reply::LeaseGrant(answer) => Response::LeaseGrant(history::LeaseGrantResponse {
            revision: revision(answer.header.as_ref()),
            lease: lease(answer.id),
            ttl: answer.ttl,
        }),
        Reply::LeaseRevoke(answer) => Response::LeaseRevoke(history::LeaseRevokeResponse {
            revision: revision(answer.header.as_ref()),
        }),
        Reply::KeepAlive(answer) => Response::LeaseKeepAlive(history::LeaseKeepAliveResponse {
            revision: revision(answer.header.as_ref()),
            ttl: answer.ttl,
        }),
        Reply::TimeToLive(answer) => Response::LeaseTimeToLive(history::LeaseTimeToLiveResponse {
            revision: revision(answer.header.as_ref()),
            ttl: answer.ttl,
            granted_ttl: answer.granted_ttl,
            keys: answer.keys.iter().map(|key| bytes(key)).collect(),
        }),
        Reply::Leases(answer) => Response::LeaseLeases(history::LeaseLeasesResponse {
            revision: revision(answer.header.as_ref()),
            leases: answer.leases.iter().map(|status| lease(status.id)).collect(),
        }),
        Reply::Moved | Reply::Auth(_) => return None,
        Reply::Failed(failure) => return Some(failed(*failure, now)),
        Reply::Lost => return Some(Outcome::Unknown { why: "connection lost".to_owned() }),
        Reply::NoMember => return Some(refused(Code::Unavailable, "connection refused", now)),
    };
    Some(Outcome::Ok { returned: history::Micros(now), response })
}

fn failed(failure: Failure, now: Micros) -> Outcome {
    let (code, message) = failure.status();
    let without_effect = match failure {
        Failure::Refused(_) => true,
        Failure::Unavailable(why) => why.surely_without_effect(),
    };
    if without_effect {
        refused(code, message, now)
    } else {
        Outcome::Unknown { why: message.to_owned() }
    }
}

fn refused(code: Code, message: &str, now: Micros) -> Outcome {
    let refusal = history::Refusal { code: format!("{code:?}"), message: message.to_owned() };
    Outcome::Refused { returned: history::Micros(now), refusal }
}

fn put(answer: &api::PutResponse) -> history::PutResponse {
    history::PutResponse {
        revision: revision(answer.header.as_ref()),
        prev_kv: answer.prev_kv.as_ref().map(pair),
    }
}

fn delete(answer: &api::DeleteRangeResponse) -> history::DeleteRangeResponse {
    history::DeleteRangeResponse {
        revision: revision(answer.header.as_ref()),
        deleted: answer.deleted,
        prev_kvs: answer.prev_kvs.iter().map(pair).collect(),
    }
}

fn range(answer: &api::RangeResponse) -> history::RangeResponse {
    history::RangeResponse {
        revision: revision(answer.header.as_ref()),
        kvs: answer.kvs.iter().map(pair).collect(),
        more: answer.more,
        count: answer.count,
    }
}

fn result(op: &api::ResponseOp) -> history::TxnResult {
    match op.response.as_ref().expect("every operation has a response") {
        Inner::ResponsePut(answer) => history::TxnResult::Put(put(answer)),
        Inner::ResponseRange(answer) => history::TxnResult::Range(range(answer)),
        Inner::ResponseDeleteRange(answer) => history::TxnResult::DeleteRange(delete(answer)),
        Inner::ResponseTxn(answer) => history::TxnResult::Txn(history::NestedResponse {
            succeeded: answer.succeeded,
            responses: answer.responses.iter().map(result).collect(),
        }),
    }
}

fn revision(header: Option<&ResponseHeader>) -> Revision {
    let header = header.expect("every response of the store has a header");
    Revision(header.revision)
}

/// Translates a key-value.
#[must_use]
pub fn pair(kv: &KeyValue) -> history::KeyValue {
    history::KeyValue {
        key: bytes(&kv.key),
        value: bytes(&kv.value),
        create_revision: Revision(kv.create_revision),
        mod_revision: Revision(kv.mod_revision),
        version: kv.version,
        lease: history::Lease::new(kv.lease),
    }
}
