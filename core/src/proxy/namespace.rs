//! Transparently prefixes the keys of all clients (`--namespace`).
//!
//! ```text
//!   client: get a..c      inside ->    member: get app/a..app/c
//!   client: a = 1         <- outside   member: app/a = 1
//! ```
//! No request can reach a key outside the prefix: an open-ended range stops at its end. Permissions
//! apply to the prefixed keys.

use alloc::string::ToString;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::api::etcdserverpb::request_op::Request as Op;
use crate::api::etcdserverpb::response_op::Response as OpResponse;
use crate::api::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
    PutRequest, PutResponse, RangeRequest, RangeResponse, RangeStreamResponse, TxnRequest,
    TxnResponse, WatchCreateRequest, WatchResponse,
};
use crate::api::mvccpb::KeyValue;
use crate::api::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use crate::api::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};

/// A key prefix. An empty one has no effect.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Namespace {
    prefix: Bytes,
}

/// A message that contains keys.
pub trait Keyed {
    /// Adds the prefix to all keys, or strips it.
    fn rename(&mut self, mapping: &KeyMapping<'_>);
}

/// The direction in which keys are translated.
pub enum KeyMapping<'a> {
    /// Add the prefix, for a member.
    Inside(&'a Namespace),
    /// Strip the prefix, for a client.
    Outside(&'a Namespace),
}

impl Namespace {
    /// Creates a namespace with this prefix.
    #[must_use]
    pub fn new(prefix: &str) -> Self {
        Self { prefix: Bytes::from(prefix.to_string()) }
    }

    /// Whether there is no prefix.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.prefix.is_empty()
    }

    /// Adds the prefix to the keys of a message for a member.
    #[must_use]
    pub fn inside<M: Keyed>(&self, mut message: M) -> M {
        if !self.is_empty() {
            message.rename(&KeyMapping::Inside(self));
        }
        message
    }

    /// Strips the prefix from the keys of a message for a client.
    #[must_use]
    pub fn outside<M: Keyed>(&self, mut message: M) -> M {
        if !self.is_empty() {
            message.rename(&KeyMapping::Outside(self));
        }
        message
    }

    /// Returns the range end that covers the prefix, or one zero byte if there is no upper bound.
    fn end(&self) -> Bytes {
        let kept = self.prefix.iter().rposition(|byte| *byte < 0xff);
        let Some(last) = kept else { return Bytes::from_static(&[0]) };
        let mut end = self.prefix[..=last].to_vec();
        end[last] += 1;
        end.into()
    }
}

impl KeyMapping<'_> {
    /// Translates a key. An empty key stays empty, so that the member rejects it.
    pub fn key(&self, key: &mut Bytes) {
        match self {
            Self::Inside(_) if key.is_empty() => {}
            Self::Inside(namespace) => *key = [&namespace.prefix[..], key].concat().into(),
            Self::Outside(namespace) if key.starts_with(&namespace.prefix) => {
                *key = key.slice(namespace.prefix.len()..);
            }
            Self::Outside(_) => {}
        }
    }

    /// Translates the name of a lock or election, which may be empty.
    fn name(&self, name: &mut Bytes) {
        match self {
            Self::Inside(namespace) if name.is_empty() => name.clone_from(&namespace.prefix),
            Self::Inside(_) | Self::Outside(_) => self.key(name),
        }
    }

    /// Translates a range end.
    fn end(&self, end: &mut Bytes) {
        match self {
            Self::Inside(_) if end.is_empty() => {}
            Self::Inside(namespace) if **end == [0] => *end = namespace.end(),
            Self::Inside(_) | Self::Outside(_) => self.key(end),
        }
    }
}

impl Keyed for KeyValue {
    fn rename(&mut self, mapping: &KeyMapping<'_>) {
        mapping.key(&mut self.key);
    }
}

impl<M: Keyed> Keyed for Option<M> {
    fn rename(&mut self, mapping: &KeyMapping<'_>) {
        self.iter_mut().for_each(|message| message.rename(mapping));
    }
}

impl<M: Keyed> Keyed for Vec<M> {
    fn rename(&mut self, mapping: &KeyMapping<'_>) {
        self.iter_mut().for_each(|message| message.rename(mapping));
    }
}

impl Keyed for RangeRequest {
    fn rename(&mut self, mapping: &KeyMapping<'_>) {
        mapping.key(&mut self.key);
        mapping.end(&mut self.range_end);
    }
}

impl Keyed for RangeResponse {
    fn rename(&mut self, mapping: &KeyMapping<'_>) {
        self.kvs.rename(mapping);
    }
}

impl Keyed for PutRequest {
    fn rename(&mut self, mapping: &KeyMapping<'_>) {
        mapping.key(&mut self.key);
    }
}

impl Keyed for PutResponse {
    fn rename(&mut self, mapping: &KeyMapping<'_>) {
        self.prev_kv.rename(mapping);
    }
}

impl Keyed for DeleteRangeRequest {
    fn rename(&mut self, mapping: &KeyMapping<'_>) {
        mapping.key(&mut self.key);
        mapping.end(&mut self.range_end);
    }
}

impl Keyed for DeleteRangeResponse {
    fn rename(&mut self, mapping: &KeyMapping<'_>) {
        self.prev_kvs.rename(mapping);
    }
}

impl Keyed for TxnRequest {
    fn rename(&mut self, mapping: &KeyMapping<'_>) {
        for compare in &mut self.compare {
            mapping.key(&mut compare.key);
            mapping.end(&mut compare.range_end);
        }
        for operation in self.success.iter_mut().chain(&mut self.failure) {
            match &mut operation.request {
                Some(Op::RequestRange(range)) => range.rename(mapping),
                Some(Op::RequestPut(put)) => put.rename(mapping),
                Some(Op::RequestDeleteRange(delete)) => delete.rename(mapping),
                Some(Op::RequestTxn(nested)) => nested.rename(mapping),
                None => {}
            }
        }
    }
}

impl Keyed for TxnResponse {
    fn rename(&mut self, mapping: &KeyMapping<'_>) {
        for operation in &mut self.responses {
            match &mut operation.response {
                Some(OpResponse::ResponseRange(range)) => range.rename(mapping),
                Some(OpResponse::ResponsePut(put)) => put.rename(mapping),
                Some(OpResponse::ResponseDeleteRange(delete)) => delete.rename(mapping),
                Some(OpResponse::ResponseTxn(nested)) => nested.rename(mapping),
                None => {}
            }
        }
    }
}

impl Keyed for WatchCreateRequest {
    fn rename(&mut self, mapping: &KeyMapping<'_>) {
        if self.key.is_empty() {
            // In a watch, the empty key means the smallest key.
            self.key = Bytes::from_static(&[0]);
        }
        mapping.key(&mut self.key);
        mapping.end(&mut self.range_end);
    }
}

impl Keyed for WatchResponse {
    fn rename(&mut self, mapping: &KeyMapping<'_>) {
        for event in &mut self.events {
            event.kv.rename(mapping);
            event.prev_kv.rename(mapping);
        }
    }
}

/// Leases belong to no namespace, so one may have keys of several.
impl Keyed for LeaseTimeToLiveResponse {
    fn rename(&mut self, mapping: &KeyMapping<'_>) {
        if let KeyMapping::Outside(namespace) = mapping {
            self.keys.retain(|key| key.starts_with(&namespace.prefix));
        }
        self.keys.rename(mapping);
    }
}

/// Implements `Keyed` for requests that name a lock or election.
macro_rules! named {
    ($($message:ident)*) => {
        $(impl Keyed for $message {
            fn rename(&mut self, names: &KeyMapping<'_>) {
                names.name(&mut self.name);
            }
        })*
    };
}

named! { LockRequest CampaignRequest LeaderRequest }

/// Implements `Keyed` for messages whose keys are in the listed fields.
macro_rules! keyed {
    ($($message:ident { $($field:ident),* })*) => {
        $(impl Keyed for $message {
            fn rename(&mut self, names: &KeyMapping<'_>) {
                let _ = names;
                $(self.$field.rename(names);)*
            }
        })*
    };
}

keyed! {
    RangeStreamResponse { range_response }
    LeaseTimeToLiveRequest {}
    LockResponse { key }
    UnlockRequest { key }
    UnlockResponse {}
    LeaderKey { name, key }
    CampaignResponse { leader }
    ProclaimRequest { leader }
    ProclaimResponse {}
    LeaderResponse { kv }
    ResignRequest { leader }
    ResignResponse {}
}

impl Keyed for Bytes {
    fn rename(&mut self, mapping: &KeyMapping<'_>) {
        mapping.key(self);
    }
}
