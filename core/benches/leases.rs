//! Benchmarks a leader with 100,000 leases. An expiry check should cost time proportional to the
//! number of expired leases, so that idle ticks are cheap.

#![allow(clippy::unwrap_used, reason = "a measurement may panic as a test may")]
#![expect(clippy::disallowed_types, reason = "a measurement needs a clock")]

use std::time::Instant;

use quorate_core::api::etcdserverpb::LeaseGrantRequest;
use quorate_core::api::wire::command::Action;
use quorate_core::member::Input;
use quorate_core::request::Request;
use quorate_core::types::LeaseId;
use quorate_testkit::single_member::{SingleMember, propose};

const LEASES: i64 = 100_000;

fn main() {
    let mut member = SingleMember::new(1);
    member.pass(1);
    time("100,000 grants", || {
        in_batches(&mut member, 1000, |member, id| {
            let grant = LeaseGrantRequest { id, ttl: 60 + id % 60 };
            member.call(|id| propose(id, Action::LeaseGrant(grant)).unwrap())
        });
    });
    assert_eq!(member.store.leases().count(), 100_000);
    time("5,000 idle ticks", || member.pass(5000));
    time("100,000 renewals", || {
        in_batches(&mut member, 100, |member, id| member.call(|_| Request::KeepAlive(LeaseId(id))));
    });
    assert_eq!(member.told.len(), 100_000);
    time("100,000 ends in 30,000 ticks", || member.pass(30_000));
    assert_eq!(member.store.leases().count(), 0);
}

/// Makes one call per lease, in batches of `size`.
fn in_batches(
    member: &mut SingleMember,
    size: i64,
    call: impl Fn(&mut SingleMember, i64) -> Input,
) {
    for first in (1..=LEASES).step_by(size as usize) {
        let calls: Vec<Input> = (first..first + size).map(|id| call(member, id)).collect();
        member.run(calls);
    }
}

fn time(label: &str, work: impl FnOnce()) {
    let start = Instant::now();
    work();
    println!("{label}: {:?}", start.elapsed());
}
