//! Bounds the memory per key. A separate binary, because it counts all allocations of the process.

use quorate_testkit::store::memory::{Counting, measure};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

#[test]
fn a_key_value_takes_at_most_400_bytes() {
    measure(100_000);
}
