//! Puts, deletes and ranges, compared with a reference model that lists every change.
//!
//! After each random command, random reads with every option must agree, both in one step and
//! incrementally. At random moments the store is flushed and reloaded, and must be unchanged.

use bytes::Bytes;
use prost::Message;
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::api::wire::command::Action;
use quorate_core::api::{RequestError, Response};
use quorate_core::random::Random;

use crate::narration::brief;
use crate::store::generator::Draw;
use crate::store::harness::{
    Node, check_encoding, configuration, load, publish, read, read_in_steps,
};
use crate::store::model::Model;

/// Applies a command to the model, and returns the expected response.
fn expect(model: &mut Model, action: &Action) -> Result<Response, RequestError> {
    match action {
        Action::Put(put) => model.put(put).map(Response::Put),
        Action::DeleteRange(delete) => Ok(Response::DeleteRange(model.delete(delete))),
        Action::Configuration(_) | Action::Publish(_) => Ok(Response::Done),
        Action::Txn(_)
        | Action::Compact(_)
        | Action::LeaseGrant(_)
        | Action::LeaseRevoke(_)
        | Action::LeaseCheckpoint(_)
        | Action::Auth(_)
        | Action::Alarm(_)
        | Action::RaisedAlarm(_)
        | Action::MemberChange(_)
        | Action::Voters(_)
        | Action::Downgrade(_)
        | Action::Running(_)
        | Action::V2Change(_)
        | Action::LeaseEnd(_) => panic!("this model has none"),
    }
}

fn compare_reads(node: &Node, model: &Model, draw: &mut Draw, reads: u64) {
    for _ in 0..reads {
        let request = draw.range(model.revision);
        narrate!("  check {}", brief(&request));
        let expected = model.range(&request);
        expect_eq!(read(&node.store, &request), expected, "the response to {}", brief(&request));
        let budget = 1 + draw.random.below(5) as usize;
        let in_steps = read_in_steps(&node.store, &request, budget);
        expect_eq!(in_steps, expected, "in steps of {budget}, the response to {}", brief(&request));
        if let Ok(response) = &expected {
            check_encoding(&node.store, &request, response);
        }
    }
    let now = model.at(model.revision);
    expect_eq!(node.store.keys(), now.len(), "the key count");
    expect_eq!(node.store.revision(), model.revision, "the revision");
}

/// Reloads the store from its backend, and checks that it is unchanged.
pub fn restart(node: &mut Node) {
    node.flush();
    let loaded = load(&node.disk).unwrap();
    expect_eq!(loaded.full_hash(), node.store.full_hash(), "the full hash after a reload");
    expect_eq!(loaded.state_hash(), node.store.state_hash(), "the state hash after a reload");
    expect_eq!(loaded.applied(), node.store.applied(), "the applied entry after a reload");
    expect_eq!(loaded.revision(), node.store.revision(), "the revision after a reload");
    expect_eq!(loaded.members(), node.store.members(), "the members after a reload");
    expect_eq!(loaded.keys(), node.store.keys(), "the key count after a reload");
    let sizes = |store: &quorate_core::store::Store| (store.size_in_use(), store.size());
    expect_eq!(sizes(&loaded), sizes(&node.store), "the sizes after a reload");
    expect_eq!(loaded.position_row(), node.store.position_row(), "the position row after a reload");
    node.store = loaded;
}

pub fn run(seed: u64, keys: Vec<Bytes>, commands: u64, reads: u64) {
    let mut node = Node::new();
    let mut model = Model::new();
    let mut draw = Draw { random: Random::new(seed), keys };
    node.run(configuration(&[3, 1, 2]));
    for _ in 0..commands {
        let action = match draw.random.below(20) {
            0..4 => Action::DeleteRange(draw.delete()),
            4 => publish(draw.random.below(4), "name"),
            _ => Action::Put(draw.put()),
        };
        let expected = expect(&mut model, &action);
        expect_eq!(
            node.execute(action.clone()),
            expected,
            "seed {seed}: the result of {}",
            brief(&action)
        );
        compare_reads(&node, &model, &mut draw, reads);
        if draw.one_in(20) {
            restart(&mut node);
        }
    }
    check_rows(&node, &model);
}

/// Checks that the backend holds the history in order, in standard protobuf encoding.
fn check_rows(node: &Node, model: &Model) {
    let rows = node.disk.iter().filter(|(key, _)| key[0] == b'k');
    for ((_, value), (_, _, key, kv)) in rows.zip(&model.past) {
        let tombstone = KeyValue { key: key.clone(), ..Default::default() };
        expect_eq!(*value, kv.as_ref().unwrap_or(&tombstone).encode_to_vec(), "a stored key-value");
    }
}

/// A small key set, so that keys are often deleted and recreated. It includes shared prefixes and
/// extreme bytes.
fn few_keys() -> Vec<Bytes> {
    let keys: [&[u8]; 12] = [
        b"a",
        b"a\0",
        b"aa",
        b"ab",
        b"b",
        b"\0",
        b"\0\0",
        b"\xff",
        b"\xff\xff",
        b"b\xff",
        b"ba",
        b"c/d/e",
    ];
    keys.iter().map(|key| Bytes::from_static(key)).collect()
}

/// Runs the world on a small key set.
pub fn run_on_few(seed: u64, commands: u64, reads: u64) {
    run(seed, few_keys(), commands, reads);
}
