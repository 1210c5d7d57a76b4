//! Checks that the v2 keyspace survives restarts after random changes.

use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::v2_change::Change;
use quorate_core::api::wire::{V2Change, V2Delete, V2Put};
use quorate_core::api::{Response, V2Response};
use quorate_core::random::Random;
use quorate_core::store::v2_path;

use crate::store::harness::{Node, load};

pub fn apply_change(node: &mut Node, path: &str, change: Change) -> V2Response {
    let change = V2Change { path: v2_path(path), change: Some(change) };
    match node.execute(Action::V2Change(change)).unwrap() {
        Response::V2(response) => *response,
        other => panic!("a change answered {other:?}"),
    }
}

fn random_change(random: &mut Random) -> (String, Change) {
    let names = ["a", "b", "_c", "a-b", "d/e"];
    let depth = 1 + random.below(3);
    let path = (0..depth).map(|_| names[random.below(5) as usize]).collect::<Vec<_>>().join("/");
    let flag = |random: &mut Random| random.below(3) == 0;
    let put = V2Put {
        value: "x".repeat(random.below(3) as usize),
        dir: random.below(6) == 0,
        exists: flag(random).then(|| flag(random)),
        previous_index: if flag(random) { random.below(50) } else { 0 },
        // Few distinct times, so that keys share an expiration or get the same one again.
        expiration: flag(random).then(|| random.below(10).cast_signed()),
        refresh: flag(random),
        ..V2Put::default()
    };
    let change = match random.below(10) {
        0 => Change::Append(put),
        1 => Change::Expire(random.below(10).cast_signed()),
        2 | 3 => {
            let (dir, recursive) = (flag(random), flag(random));
            Change::Delete(V2Delete { dir, recursive, ..V2Delete::default() })
        }
        _ => Change::Put(put),
    };
    (path, change)
}

/// Applies random changes, and occasionally checks that a reloaded store is identical.
pub fn world(seed: u64) {
    let (mut random, mut node) = (Random::new(seed), Node::new());
    for _ in 0..100 {
        let (path, change) = random_change(&mut random);
        apply_change(&mut node, &path, change);
        if random.below(20) == 0 {
            node.flush();
            let reloaded = load(&node.disk).unwrap();
            expect_eq!(
                reloaded.full_hash(),
                node.store.full_hash(),
                "seed {seed}: the full hash after a reload"
            );
            expect_eq!(
                reloaded.size_in_use(),
                node.store.size_in_use(),
                "seed {seed}: the size in use after a reload"
            );
            expect_eq!(
                reloaded.v2_get("/", true),
                node.store.v2_get("/", true),
                "seed {seed}: the v2 keys after a reload"
            );
            expect_eq!(
                reloaded.v2_next_end(),
                node.store.v2_next_end(),
                "seed {seed}: the next v2 expiry after a reload"
            );
            node.store = reloaded;
        }
    }
}
