//! Summarizes a request for the slow log, with key prefixes but no values.
//!
//! The summary is taken on arrival, because the request is consumed before its response is ready.
//! It therefore copies only a few bytes and does not allocate.

use std::fmt;

use prost::Message;
use quorate_core::api::Method;
use quorate_core::api::etcdserverpb::request_op::Request as Operation;
use quorate_core::api::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest};
use quorate_core::api::wire::command::Action;
use quorate_core::router::Request;
use quorate_core::store::command_target;

/// The maximum number of key bytes logged.
const MAX_PREFIX: usize = 64;

/// The loggable parts of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Summary {
    /// `None` for internal commands and for some requests without keys.
    pub method: Option<Method>,
    /// The encoded size of the request, if it has keys.
    pub size: Option<usize>,
    key: KeyPrefix,
    end: KeyPrefix,
    detail: Detail,
}

/// Method-specific details.
#[derive(Clone, Copy, Debug)]
enum Detail {
    None,
    /// The size of the value.
    Value(usize),
    /// The numbers of comparisons, success operations and failure operations.
    Txn([usize; 3]),
}

#[derive(Clone, Copy, Debug)]
struct KeyPrefix {
    bytes: [u8; MAX_PREFIX],
    /// The length of the full key.
    len: usize,
}

impl Summary {
    /// Summarizes a client request.
    pub(crate) fn of_call(request: &Request) -> Self {
        match request {
            Request::Range(range) | Request::RangeStream(range) => Self::of_range(range),
            Request::Put(put) => Self::of_put(put),
            Request::DeleteRange(delete) => Self::of_delete(delete),
            Request::Txn(txn) => Self::of_txn(txn),
            Request::Compact(_) => Self::without_keys(Some(Method::Compact)),
            Request::LeaseGrant(_) => Self::without_keys(Some(Method::LeaseGrant)),
            Request::LeaseRevoke(_) => Self::without_keys(Some(Method::LeaseRevoke)),
            Request::TimeToLive(_) => Self::without_keys(Some(Method::LeaseTimeToLive)),
            Request::Leases => Self::without_keys(Some(Method::LeaseLeases)),
            Request::Members { .. } => Self::without_keys(Some(Method::MemberList)),
            Request::Status => Self::without_keys(Some(Method::Status)),
            Request::Hash => Self::without_keys(Some(Method::Hash)),
            Request::HashKv(_) => Self::without_keys(Some(Method::HashKv)),
            Request::MoveLeader(_) => Self::without_keys(Some(Method::MoveLeader)),
            Request::Alarms(_) => Self::without_keys(Some(Method::AlarmGet)),
            Request::Alarm(_) => Self::without_keys(Some(Method::AlarmChange)),
            Request::LogIn { .. } => Self::without_keys(Some(Method::Authenticate)),
            Request::AuthStatus => Self::without_keys(Some(Method::AuthStatus)),
            Request::Users => Self::without_keys(Some(Method::UserList)),
            Request::User(_) => Self::without_keys(Some(Method::UserGet)),
            Request::Roles => Self::without_keys(Some(Method::RoleList)),
            Request::Role(_) => Self::without_keys(Some(Method::RoleGet)),
            Request::ChangeMembers(change) => {
                let action = Action::MemberChange(change.clone());
                Self::without_keys(command_target(&action).map(|(method, _)| method))
            }
            Request::Permit(method) => Self::without_keys(Some(*method)),
            Request::V2Change(_) | Request::V2Get(_) | Request::V2Wait(_) => {
                Self::without_keys(Some(Method::V2Keys))
            }
            Request::KeepAlive(_)
            | Request::Resign
            | Request::Publish(..)
            | Request::Stream
            | Request::Downgrade(_)
            | Request::Auth(_) => Self::without_keys(None),
        }
    }

    /// Summarizes a command from the Raft log.
    pub(crate) fn of_command(action: &Action) -> Self {
        match action {
            Action::Put(put) => Self::of_put(put),
            Action::DeleteRange(delete) => Self::of_delete(delete),
            Action::Txn(txn) => Self::of_txn(txn),
            other => Self::without_keys(command_target(other).map(|(method, _)| method)),
        }
    }

    fn of_range(range: &RangeRequest) -> Self {
        Self::new(Method::Range, range, (&range.key, &range.range_end), Detail::None)
    }

    fn of_put(put: &PutRequest) -> Self {
        Self::new(Method::Put, put, (&put.key, &[]), Detail::Value(put.value.len()))
    }

    fn of_delete(delete: &DeleteRangeRequest) -> Self {
        Self::new(Method::DeleteRange, delete, (&delete.key, &delete.range_end), Detail::None)
    }

    /// Uses the keys of the first operation.
    fn of_txn(txn: &TxnRequest) -> Self {
        let lists = [txn.compare.len(), txn.success.len(), txn.failure.len()];
        let first = txn.success.iter().chain(&txn.failure).find_map(|op| op.request.as_ref());
        let keys: (&[u8], &[u8]) = match first {
            Some(Operation::RequestRange(range)) => (&range.key, &range.range_end),
            Some(Operation::RequestPut(put)) => (&put.key, &[]),
            Some(Operation::RequestDeleteRange(delete)) => (&delete.key, &delete.range_end),
            Some(Operation::RequestTxn(_)) | None => (&[], &[]),
        };
        Self::new(Method::Txn, txn, keys, Detail::Txn(lists))
    }

    fn without_keys(method: Option<Method>) -> Self {
        let (key, end) = (KeyPrefix::of(&[]), KeyPrefix::of(&[]));
        Self { method, size: None, key, end, detail: Detail::None }
    }

    fn new(
        method: Method,
        request: &impl Message,
        (key, end): (&[u8], &[u8]),
        detail: Detail,
    ) -> Self {
        let size = Some(request.encoded_len());
        Self {
            method: Some(method),
            size,
            key: KeyPrefix::of(key),
            end: KeyPrefix::of(end),
            detail,
        }
    }
}

impl KeyPrefix {
    fn of(key: &[u8]) -> Self {
        let mut bytes = [0; MAX_PREFIX];
        let shown = key.len().min(MAX_PREFIX);
        bytes[..shown].copy_from_slice(&key[..shown]);
        Self { bytes, len: key.len() }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Detail::Txn([compares, success, failure]) = self.detail {
            write!(f, "compare:{compares} success:{success} failure:{failure} ")?;
        }
        if self.key.len > 0 {
            write!(f, "key:{} ", self.key)?;
        }
        if self.end.len > 0 {
            write!(f, "range_end:{} ", self.end)?;
        }
        if let Detail::Value(bytes) = self.detail {
            write!(f, "value_size:{bytes} ")?;
        }
        Ok(())
    }
}

impl fmt::Display for KeyPrefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = self.bytes[..self.len.min(MAX_PREFIX)].escape_ascii();
        if self.len > MAX_PREFIX {
            return write!(f, "\"{shown}..\" ({} bytes)", self.len);
        }
        write!(f, "\"{shown}\"")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_shows_no_value_and_only_the_beginning_of_a_key() {
        let put =
            PutRequest { key: "k".repeat(70).into(), value: "secret".into(), ..Default::default() };
        let shown = Summary::of_call(&Request::Put(put.clone())).to_string();
        assert_eq!(shown, format!("key:\"{}..\" (70 bytes) value_size:6 ", "k".repeat(64)));
        let request = Some(Operation::RequestPut(PutRequest { key: "a\0".into(), ..put }));
        let success = vec![quorate_core::api::etcdserverpb::RequestOp { request }];
        let txn = TxnRequest { success, ..Default::default() };
        let shown = Summary::of_command(&Action::Txn(txn)).to_string();
        assert_eq!(shown, r#"compare:0 success:1 failure:0 key:"a\x00" "#);
    }
}
