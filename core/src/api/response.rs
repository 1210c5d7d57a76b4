//! The result of an applied command, which is equal on every member, and the response header, which
//! is not. Also what a part of an answer takes when it is encoded by hand.

use alloc::boxed::Box;
use alloc::vec::Vec;

use prost::encoding::encoded_len_varint;

use crate::api::V2Answer;
use crate::api::etcdserverpb::{
    AlarmResponse, CompactionResponse, DeleteRangeResponse, DowngradeResponse, LeaseGrantResponse,
    LeaseRevokeResponse, Member, PutResponse, ResponseHeader, TxnResponse,
};
use crate::types::{ClusterId, Index, NodeId, Term};

/// The result of an applied command. Its header holds the revision only: the id and the term of the
/// answering member are filled in by [`Header`].
#[derive(Clone, PartialEq, Debug)]
pub enum Response {
    /// Of a put.
    Put(PutResponse),
    /// Of a delete.
    DeleteRange(DeleteRangeResponse),
    /// Of a transaction.
    Txn(TxnResponse),
    /// Of a compaction.
    Compact(CompactionResponse),
    /// Of a grant.
    LeaseGrant(LeaseGrantResponse),
    /// Of a revoke.
    LeaseRevoke(LeaseRevokeResponse),
    /// Of a change of users or roles: only a header.
    Auth(Option<ResponseHeader>),
    /// Of a log-in.
    LoggedIn {
        /// The header.
        header: Option<ResponseHeader>,
        /// The index of the entry, which becomes a part of the token.
        index: Index,
    },
    /// Of an alarm that a client raised or disarmed.
    Alarm(AlarmResponse),
    /// Of a downgrade that began or was cancelled.
    Downgrade(DowngradeResponse),
    /// Of a change of the members.
    Members {
        /// The header.
        header: Option<ResponseHeader>,
        /// The member that was added or changed.
        member: Option<Member>,
        /// All members.
        members: Vec<Member>,
    },
    /// Of a change of the keys of API version 2.
    V2(Box<V2Answer>),
    /// Of entries that no client asked for (configuration, publish): there is nothing to return.
    Done,
}

/// The part of a response header that belongs to the answering member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Header {
    /// The cluster.
    pub cluster: ClusterId,
    /// The member that answers.
    pub member: NodeId,
    /// Its term at this moment.
    pub term: Term,
}

impl Header {
    /// A complete header for an answer that shows the store at `revision`.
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

/// A header that holds only a revision, for [`Header::complete`].
#[must_use]
pub fn short_header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision, ..Default::default() })
}

/// The bytes of a field with a number below 16 that holds `length` bytes: its tag, that length, and those bytes.
#[must_use]
pub fn field_len(length: usize) -> usize {
    1 + encoded_len_varint(length as u64) + length
}
