//! Transactions on a few keys, whose compares usually hold.
//!
//! A compare uses what its client last saw, so it holds unless another client has changed the key.
//! Both outcomes are common. A rejected transaction tests little, so only one in twenty may write a
//! key twice.

use super::Requests;
use crate::plan::{Aspect, Compare, Keys, Operand, Relation, Txn, TxnOp};

impl Requests<'_> {
    /// Generates a transaction with at most `depth` levels of nesting.
    pub(super) fn txn(&mut self, depth: u32) -> Txn {
        let compares = (0..self.draws.pick(&[0, 1, 1, 1, 2, 3])).map(|_| self.compare()).collect();
        let allow_conflicts = self.draws.chance(5);
        let success = self.steps(depth, allow_conflicts);
        let failure =
            if self.draws.chance(50) { self.steps(depth, allow_conflicts) } else { Vec::new() };
        Txn { compares, success, failure }
    }

    fn compare(&mut self) -> Compare {
        let aspect = self.draws.pick(Aspect::ALL);
        let keys = if self.draws.chance(80) { Keys::One(self.key()) } else { self.keys() };
        let relation = match self.draws.below(10) {
            0..6 => Relation::Equal,
            6..8 => Relation::NotEqual,
            8 => Relation::Less,
            _ => Relation::Greater,
        };
        let operand = match self.draws.below(10) {
            0..6 => Operand::Seen(0),
            6 => Operand::Seen(self.draws.either_sign(1, 2)),
            7 => Operand::Number(1),
            _ => Operand::Number(0),
        };
        Compare { aspect, keys, relation, operand }
    }

    fn steps(&mut self, depth: u32, allow_conflicts: bool) -> Vec<TxnOp> {
        let count = self.draws.pick(&[0, 1, 1, 2, 3, 5]);
        let mut written: Vec<TxnOp> = Vec::new();
        for _ in 0..count {
            let step = self.step(depth);
            if allow_conflicts || !written.iter().any(|other| conflict(other, &step)) {
                written.push(step);
            }
        }
        written
    }

    fn step(&mut self, depth: u32) -> TxnOp {
        match self.draws.below(20) {
            0..9 => TxnOp::Put(self.put()),
            9..12 => TxnOp::Delete(self.delete()),
            12..15 if depth > 0 => TxnOp::Txn(self.txn(depth - 1)),
            12..18 => TxnOp::Range(self.range(false, None)),
            _ => {
                let at = self.read_revision();
                TxnOp::Range(self.range(false, Some(at)))
            }
        }
    }
}

/// Whether two operations conflict within one branch: one puts a key that the other changes.
fn conflict(one: &TxnOp, other: &TxnOp) -> bool {
    let (mut first, mut second) = (Vec::new(), Vec::new());
    changes(one, &mut first);
    changes(other, &mut second);
    let meet = |(keys, put): &(Keys, bool)| {
        second.iter().any(|(others, puts)| (*put || *puts) && overlap(*keys, *others))
    };
    first.iter().any(meet)
}

/// Collects the keys that an operation changes, and whether each change is a put.
fn changes(step: &TxnOp, into: &mut Vec<(Keys, bool)>) {
    match step {
        TxnOp::Put(put) => into.push((Keys::One(put.key), true)),
        TxnOp::Delete(delete) => into.push((delete.keys, false)),
        TxnOp::Range(_) => {}
        TxnOp::Txn(txn) => {
            txn.success.iter().chain(&txn.failure).for_each(|step| changes(step, into));
        }
    }
}

fn overlap(one: Keys, other: Keys) -> bool {
    let end = |keys| match keys {
        Keys::One(key) => u16::from(key) + 1,
        Keys::Span(_, end) => u16::from(end),
        Keys::From(_) => u16::MAX,
    };
    u16::from(one.first()) < end(other) && u16::from(other.first()) < end(one)
}
