//! Fuzzes peer messages and forwarded commands.

use bytes::Bytes;
use prost::Message as _;
use quorate_core::api::etcdserverpb::{
    AuthRoleAddRequest, AuthUserAddRequest, CompactionRequest, DeleteRangeRequest,
    LeaseGrantRequest, LeaseRevokeRequest, Member, PutRequest,
};
use quorate_core::api::wire::auth_command::Change;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::envelope::Message as Wire;
use quorate_core::api::wire::{self, Command};
use quorate_core::member::{Input, Output};
use quorate_core::raft::{self, Custom, Envelope, Message, RoleKind};
use quorate_core::random::Random;
use quorate_core::request::{changes_members, publishes, requester_of};
use quorate_core::types::{NodeId, Ticks};
use quorate_fuzz::fuzz::Fuzz;
use quorate_testkit::single_member::SingleMember;
use quorate_testkit::store::generator::Draw;
use quorate_testkit::store::harness::{configuration, publish};

/// Returns the seed messages.
fn messages() -> Vec<Vec<u8>> {
    let entry = |index| wire::LogEntry { index, term: 2, command: Bytes::from("command") };
    let chunk = wire::Chunk {
        id: 1,
        last_index: 9,
        last_term: 2,
        offset: 4,
        bytes: Bytes::from("rows"),
        last: true,
        total: 8,
        ..Default::default()
    };
    let question = wire::LeaseRequest { n: 1, lease: 7, renew: true };
    let life = Some(wire::LeaseLife { granted: 60, left: 30 });
    let all = [
        Wire::PreVote(wire::Candidacy { last_index: 3, last_term: 2 }),
        Wire::PreVoteResponse(wire::Ballot { vote_granted: true, proposed_term: 2 }),
        Wire::RequestVote(wire::Candidacy { last_index: 3, last_term: 2 }),
        Wire::RequestVoteResponse(wire::Ballot { vote_granted: true, proposed_term: 0 }),
        Wire::AppendEntries(wire::AppendEntries {
            prev_index: 3,
            prev_term: 2,
            entries: vec![entry(4), entry(5)],
            leader_commit: 3,
            commit_only: false,
        }),
        Wire::AppendAccepted(wire::AppendAccepted { match_index: 5 }),
        Wire::AppendRejected(wire::AppendRejected { prev_index: 5, hint_index: 3, hint_term: 1 }),
        Wire::Heartbeat(wire::Heartbeat { leader_commit: 3, read_round: 4, replicated_index: 2 }),
        Wire::HeartbeatResponse(wire::HeartbeatResponse { read_round: 4 }),
        Wire::Forward(wire::Forward { command: Bytes::from("command") }),
        Wire::Returned(wire::Returned { term: 2, command: Bytes::from("command") }),
        Wire::ReadIndex(wire::ReadIndex { session: 1, sequence: 4 }),
        Wire::ReadIndexResponse(wire::ReadIndexResponse { session: 1, sequence: 4, index: 3 }),
        Wire::LeaseRequests(wire::LeaseRequests { boot: 1, requests: vec![question] }),
        Wire::LeaseResponses(wire::LeaseResponses {
            boot: 1,
            index: 3,
            responses: vec![wire::LeaseResponse { n: 1, life }],
        }),
        Wire::InstallSnapshot(chunk.clone()),
        Wire::RecoveryChunk(chunk),
        Wire::RecoveryRequest(wire::RecoveryRequest { min_index: 3 }),
        Wire::TimeoutNow(wire::TimeoutNow {}),
    ];
    let envelope = |message| wire::Envelope { from: 1, to: 2, term: 3, message: Some(message) };
    all.into_iter().map(|message| envelope(message).encode_to_vec()).collect()
}

/// Fixes the checksum if the input is a snapshot chunk.
fn with_valid_checksum(input: &[u8]) -> Option<Vec<u8>> {
    let mut envelope = wire::Envelope::decode(input).ok()?;
    let (Wire::InstallSnapshot(chunk) | Wire::RecoveryChunk(chunk)) = envelope.message.as_mut()?
    else {
        return None;
    };
    chunk.sum = crc32c::crc32c(&chunk.bytes);
    Some(envelope.encode_to_vec())
}

#[test]
fn fuzz_messages() {
    Fuzz::new("messages").seeds(messages()).run(|input| {
        for bytes in [Some(input.to_vec()), with_valid_checksum(input)].into_iter().flatten() {
            match raft::decode(&bytes) {
                Ok(envelope) => {
                    let mut written = Vec::new();
                    raft::encode(&envelope, &mut written);
                    assert!(!envelope.to_string().is_empty());
                    assert_eq!(raft::decode(&written), Ok(envelope));
                }
                Err(error) => assert!(!error.to_string().is_empty()),
            }
        }
    });
}

/// Returns length-prefixed sequences of commands of all kinds. Earlier commands set up state for
/// later ones.
fn commands() -> Vec<Vec<u8>> {
    let mut draw = Draw { random: Random::new(3), keys: ["a", "b", "c"].map(Bytes::from).into() };
    let put =
        |key: &'static str| PutRequest { key: Bytes::from(key), lease: 7, ..Default::default() };
    let delete = DeleteRangeRequest { key: "a".into(), range_end: "c".into(), prev_kv: true };
    let auth = |change| Action::Auth(wire::AuthCommand { change: Some(change) });
    let root = || "root".to_owned();
    let user = Change::UserAdd(AuthUserAddRequest { name: root(), ..Default::default() });
    let role = Change::RoleAdd(AuthRoleAddRequest { name: root() });
    let added = Member { id: 5, peer_ur_ls: vec!["http://e:1".into()], ..Default::default() };
    let add = wire::MemberChange {
        change: Some(wire::member_change::Change::Add(added)),
        ..Default::default()
    };
    let v2 = wire::V2Change {
        path: "/a/b".into(),
        change: Some(wire::v2_change::Change::Put(wire::V2Put::default())),
    };
    let actions = vec![
        Action::LeaseGrant(LeaseGrantRequest { ttl: 9, id: 7 }),
        Action::Put(put("a")),
        Action::Put(put("b")),
        Action::DeleteRange(delete),
        Action::Compact(CompactionRequest { revision: 2, physical: true }),
        Action::LeaseRevoke(LeaseRevokeRequest { id: 7 }),
        Action::MemberChange(add),
        Action::V2Change(v2),
        publish(1, "one"),
        configuration(&[1, 2]),
    ];
    let txns = (0..20).map(|_| Action::Txn(draw.txn(3, 2)));
    let framed = |actions: Vec<Action>| -> Vec<u8> {
        let command = |action| Command { action: Some(action), ..Default::default() };
        actions.into_iter().flat_map(|it| command(it).encode_length_delimited_to_vec()).collect()
    };
    let mut all: Vec<Vec<u8>> = txns.map(|txn| framed(vec![txn])).collect();
    all.extend([framed(actions), framed(vec![auth(user), auth(role)])]);
    all
}

/// Any forwarded command that a leader appends must be safe to apply.
#[test]
fn fuzz_commands() {
    // The log, the store and the responses each hold their own copy of a command.
    Fuzz::new("commands").seeds(commands()).tried(8000).memory(2000).run(|input| {
        let _ = (requester_of(input), changes_members(input), publishes(input));
        let SingleMember { mut member, mut store, .. } = leader();
        let (mut rest, mut n) = (input, 0);
        while !rest.is_empty()
            && let Ok(command) = Command::decode_length_delimited(&mut rest)
        {
            n += 1;
            let command = Command { member: 2, boot: 1, n, ..command }.encode_to_vec().into();
            let (from, to, term) = (NodeId(2), NodeId(1), member.view().term);
            let message = Message::Custom(Custom::Forward { command });
            member.handle(Input::Receive(Envelope { from, to, term, message }));
            let mut outputs = Vec::new();
            member.flush(&mut outputs);
            for output in outputs {
                if let Output::Raft(raft::Output::Persist(write)) = output {
                    store.apply(&write.entries);
                }
            }
        }
    });
}

fn leader() -> SingleMember {
    let mut node = SingleMember::new(1);
    node.run([Input::Tick(Ticks(300))]);
    assert_eq!(node.member.view().role, RoleKind::Leader);
    node
}
