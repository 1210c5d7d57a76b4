//! Results of applied commands, which are identical on every member, and response headers, which
//! are not.

use alloc::boxed::Box;
use alloc::vec::Vec;

use prost::encoding::encoded_len_varint;

use crate::api::V2Response;
use crate::api::etcdserverpb::{
    AlarmResponse, CompactionResponse, DeleteRangeResponse, DowngradeResponse, LeaseGrantResponse,
    LeaseRevokeResponse, Member, PutResponse, ResponseHeader, TxnResponse,
};
use crate::types::{ClusterId, Index, NodeId, Term};

/// The result of an applied command. Its header contains only the revision; [`Header`] adds the
/// responding member's ID and term.
#[derive(Clone, PartialEq, Debug)]
pub enum Response {
    /// The result of a put.
    Put(PutResponse),
    /// The result of a delete.
    DeleteRange(DeleteRangeResponse),
    /// The result of a transaction.
    Txn(TxnResponse),
    /// The result of a compaction.
    Compact(CompactionResponse),
    /// The result of a lease grant.
    LeaseGrant(LeaseGrantResponse),
    /// The result of a lease revocation.
    LeaseRevoke(LeaseRevokeResponse),
    /// The result of a user or role change, which is just a header.
    Auth(Option<ResponseHeader>),
    /// The result of Authenticate.
    LoggedIn {
        /// The header.
        header: Option<ResponseHeader>,
        /// The index of the entry, which becomes a part of the token.
        index: Index,
    },
    /// The result of raising or disarming an alarm.
    Alarm(AlarmResponse),
    /// The result of enabling or canceling a downgrade.
    Downgrade(DowngradeResponse),
    /// The result of a membership change.
    Members {
        /// The header.
        header: Option<ResponseHeader>,
        /// The member that was added or changed.
        member: Option<Member>,
        /// All members.
        members: Vec<Member>,
    },
    /// The result of a v2 write.
    V2(Box<V2Response>),
    /// The empty result of an internal entry (configuration, publish).
    Done,
}

/// The response header fields that depend on the responding member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Header {
    /// The cluster.
    pub cluster: ClusterId,
    /// The responding member.
    pub member: NodeId,
    /// Its current term.
    pub term: Term,
}

impl Header {
    /// Returns a complete header for a response at `revision`.
    #[must_use]
    pub fn at(&self, revision: i64) -> ResponseHeader {
        ResponseHeader {
            cluster_id: self.cluster.0,
            member_id: self.member.0,
            revision,
            raft_term: self.term.0,
        }
    }

    /// Completes a header that holds only a revision.
    pub fn complete(&self, header: &mut Option<ResponseHeader>) {
        let revision = header.as_ref().map_or(0, |header| header.revision);
        *header = Some(self.at(revision));
    }
}

/// Returns a header with only a revision, to be filled in by [`Header::complete`].
#[must_use]
pub fn short_header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision, ..Default::default() })
}

/// Returns the encoded size of a length-delimited protobuf field with `length` bytes of payload.
/// The field number must be below 16.
#[must_use]
pub fn field_len(length: usize) -> usize {
    1 + encoded_len_varint(length as u64) + length
}
