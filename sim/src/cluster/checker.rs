//! The interface through which invariants observe the cluster. See [`crate::invariants`].

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_core::api::etcdserverpb::{Compare, RangeRequest, WatchResponse};
use quorate_core::api::wire::Command;
use quorate_core::api::{Credentials, Failure, Login, RequestError};
use quorate_core::maintenance::{CompactionInput, CompactionStep};
use quorate_core::member::{DiskOutput, Input, Round};
use quorate_core::raft::{Entry, Envelope};
use quorate_core::request::{Request as ConsensusRequest, RequestOutcome};
use quorate_core::router::{Request, ResponseAction};
use quorate_core::snap::SnapshotTask;
use quorate_core::startup::{Incarnation, Roster};
use quorate_core::store::{AppliedStep, Effects, Left};
use quorate_core::types::RequestId;
use quorate_core::wal::{FileOp, Recovered, Write};
use quorate_core::watch::{Dispatch, WatchInput};

use super::Cluster;
use super::archiver::ArchiveEvent;
use super::backups::Content;
use super::cache::CacheChange;
use super::hooks::CallResult;
use super::loader::LoadDecision;
use super::origin::CallOrigin;
use super::reply::Reply;
use super::response_memory::Owner;
use super::slow_readers::SlowRead;
use crate::base::violation::Violation;
use crate::cluster::raft_model::{State, Turn};

/// The result of a check.
pub(crate) type Check = Result<(), Violation>;

/// An entry that was just applied, and what it did.
pub(crate) struct AppliedEntry<'a> {
    pub entry: &'a Entry,
    pub command: &'a Command,
    /// They lack the key-values that `step` omits, or that no client of the member needs.
    pub effects: &'a Effects,
    pub step: &'a AppliedStep,
    pub state: State,
}

/// A call of one of the plan's clients.
#[derive(Clone, Copy)]
pub(crate) struct ClientCall<'a> {
    pub number: u32,
    /// What the client sent, unless it has stopped waiting.
    pub pending: Option<(&'a Request, &'a Credentials)>,
}

/// An event on the network between a member and one peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LinkEvent {
    /// The member dials the peer URL with this index.
    Dialing { url: usize },
    /// That dial has succeeded.
    Established,
    /// No process listens at that URL, or a firewall has rejected the dial.
    Refused,
    /// The dial has failed for another reason.
    Failed,
    /// The member has accepted a connection from the peer.
    Accepted,
    /// The member has applied an update of the peer's URLs.
    UrlsChanged,
}

/// Declares [`Checker`], and implements it for pairs. Pairs dispatch statically, so an observation
/// costs nothing in the checkers that ignore it.
macro_rules! observations {
    ($($(#[$doc:meta])* fn $name:ident($($arg:ident: $type:ty),*);)*) => {
        /// Observes a run and reports violations. Each method does nothing by default.
        #[allow(unused_variables, reason = "the default methods ignore their arguments")]
        pub(crate) trait Checker {
            $($(#[$doc])*
            #[inline]
            fn $name(&mut self, cluster: &Cluster, $($arg: $type),*) -> Check {
                Ok(())
            })*

            /// Runs `next` after this checker. The first violation is reported.
            fn and<C: Checker>(self, next: C) -> (Self, C)
            where
                Self: Sized,
            {
                (self, next)
            }
        }

        impl<A: Checker, B: Checker> Checker for (A, B) {
            $(#[inline]
            fn $name(&mut self, cluster: &Cluster, $($arg: $type),*) -> Check {
                match self.0.$name(cluster, $($arg),*) {
                    Ok(()) => self.1.$name(cluster, $($arg),*),
                    violation => violation,
                }
            })*
        }
    };
}

// Each method also takes `&mut self` and `cluster: &Cluster`, and returns a `Check`.
observations! {
    /// A peer message arrives at a member's machine.
    fn on_deliver(member: usize, envelope: &Envelope);
    /// The member accepts that message, and is about to queue it for consensus.
    fn before_enqueue(member: usize);
    /// A fault has made a member campaign before its election timeout. Its turn follows.
    fn on_forced_timeout(member: usize);
    /// Consensus is about to handle these inputs.
    fn on_inputs(member: usize, inputs: &[Input]);
    /// Consensus has handled its inputs. No output has been passed on yet.
    fn on_round(member: usize, turn: &Turn, round: &Round, ticked: bool);
    /// Consensus requests a WAL write, which the Raft checker has not seen yet.
    fn before_write(member: usize, write: &Write);
    /// The Raft checker has recorded that write.
    fn on_write(member: usize, turn: &Turn, write: &Write);
    /// The Raft checker has recorded a turn that changed something. Its messages are sent next.
    fn on_outputs(member: usize, turn: &Turn, round: &Round);
    /// A member sends a peer message, whose encoding hashes to `digest`.
    fn on_send(member: usize, envelope: &Envelope, digest: u64);
    /// Consensus passes orders to the snapshotter.
    fn on_snapshot_orders(member: usize, turn: &Turn, orders: &[SnapshotTask]);
    /// All outputs of a turn have been passed on. A fault may have killed the process.
    fn on_turn_end(member: usize, turn: &Turn, ticked: bool);
    /// A member dials a peer to which it already has a connection.
    fn on_redundant_dial(member: usize, peer: usize);
    /// Something has happened to a member's connections to a peer.
    fn on_link(member: usize, peer: usize, event: LinkEvent);
    /// A member accepts a handshake, in which a peer reports its feature level.
    fn on_handshake(member: usize, peer: usize);
    /// A member is about to apply an entry.
    fn before_apply(member: usize, entry: &Entry);
    /// A member is about to apply a command that no member has applied before.
    fn before_first_apply(member: usize, command: &Command);
    /// It has applied that command.
    fn on_first_apply(member: usize, applied: &AppliedEntry);
    /// Any member has applied an entry. This follows `on_first_apply`.
    fn on_apply(member: usize, entry: &Entry, step: &AppliedStep);
    /// A store has applied an entry, was loaded, or was replaced by a snapshot.
    fn on_store_change(member: usize);
    /// A member has run an eviction step, or offered values to its cache.
    fn on_cache_change(member: usize, change: &CacheChange);
    /// A member has run a step of removal, which has retained this many further bytes for readers.
    fn on_sweep(member: usize, left: Left, retained: u64);
    /// The core has made a decision about a client's load.
    fn on_load(member: usize, decision: LoadDecision);
    /// A slow reader has received its whole response, or an error.
    fn on_slow_read(member: usize, read: &SlowRead, result: &Result<(), Failure>);
    /// A response begins to wait for memory.
    fn on_response_wait(member: usize, owner: Owner);
    /// A response is about to be resumed, canceled or unpinned.
    fn on_response_action(member: usize, owner: Owner, action: ResponseAction);
    /// Reservations may have changed, and all resulting actions are recorded.
    fn on_response_memory(member: usize);
    /// A member has looked for stalled clients, and acted.
    fn on_clients_checked(member: usize);
    /// A member has reached a deadline of the values that responses wait for, and acted.
    fn on_values_shared(member: usize);
    /// The response to another client's small read would have to wait for memory.
    fn on_small_read_queued(member: usize);
    /// A member has decided how its disks affect it.
    fn on_disks(member: usize, output: &DiskOutput);
    /// The applier wakes consensus.
    fn on_apply_wakeup(member: usize);
    /// A member accepts the snapshot chunk at this offset.
    fn on_snapshot_chunk(member: usize, offset: u64);
    /// A backup is complete. The store had this content when it began.
    fn on_backup(member: usize, file: &Bytes, content: &Content);
    /// Something has happened in a member's continuous backup.
    fn on_archive(member: usize, event: ArchiveEvent);
    /// An operation on a WAL or snapshot file has completed.
    fn on_file_op(member: usize, op: &FileOp);
    /// The backend has completed a step of this kind.
    fn on_backend_step(member: usize, step: &str);
    /// The WAL writer begins its next operation, becomes idle, or is killed.
    fn on_wal_progress(member: usize);
    /// Startup has read and repaired the WAL.
    fn on_wal_recovered(member: usize, repaired: &Recovered);
    /// A member records the data directory of a peer that wants to join.
    fn on_directory_accepted(member: usize, directory: Incarnation);
    /// A member with a new data directory is admitted.
    fn on_join(member: usize);
    /// A member has written its identity file.
    fn on_roster_saved(member: usize, roster: &Roster);
    /// The actors of a process have started.
    fn on_running(member: usize);
    /// The automatic compactor has taken a step.
    fn on_compactor_step(member: usize, input: CompactionInput, step: &CompactionStep);
    /// The applier is about to queue changes for the watch hub.
    fn before_publish(member: usize);
    /// It has stopped queueing them, so the hub must read them from history.
    fn on_backlog_closed(member: usize);
    /// The watch hub is about to handle these inputs.
    fn on_hub_inputs(member: usize, inputs: &VecDeque<WatchInput>);
    /// It has handled the first `taken` of them.
    fn on_hub_turn(member: usize, taken: usize, dispatch: &Dispatch);
    /// It sends a response without events.
    fn on_hub_response(member: usize, response: &WatchResponse);
    /// A client's call arrives.
    fn on_client_request(member: usize, number: u32, request: &Request);
    /// A read that exercises the options of a range arrives.
    fn on_range_probe(member: usize, number: u32, range: &RangeRequest, compares: &[Compare]);
    /// The router is about to admit, defer or reject a call of any origin.
    fn before_admit(member: usize, origin: CallOrigin, request: &Request);
    /// The router passes a request of `weight` bytes to consensus, or rejects it.
    fn on_routed(member: usize, weight: usize, requested: &Result<ConsensusRequest, RequestError>);
    /// The router proposes a client's command.
    fn on_client_proposal(member: usize, call: ClientCall, command: &Bytes);
    /// The router requests a read index.
    fn on_read_index_request(member: usize, id: RequestId);
    /// The router serves a linearizable read without a read index.
    fn on_local_read(member: usize);
    /// Consensus or the store responds to requests from the router.
    fn on_responses(member: usize, answers: &[(RequestId, RequestOutcome)]);
    /// A member responds to a call of any origin.
    fn on_response(member: usize, origin: CallOrigin, result: &CallResult);
    /// A member returns data to a client: a successful response, or a page of one.
    fn on_client_read(member: usize, call: ClientCall);
    /// A reply leaves for a client.
    fn on_client_reply(member: usize, call: ClientCall, reply: &Reply);
    /// A member rejects a token that it knows.
    fn on_token_rejected(member: usize, number: u32, login: &Login);
    /// A watch response leaves for a client, whose stream was opened with `login`.
    fn on_watch_response(
        member: usize,
        client: usize,
        login: Option<&Login>,
        response: &WatchResponse
    );
    /// The calls in progress at a member may fail, because of a snapshot or a disturbance.
    fn on_calls_excused(member: usize);
    /// The cluster has recovered from all faults and is idle.
    fn on_settled();
    /// The run has ended, and the history checkers have found nothing.
    fn on_close();
}
