//! Measures the memory per key with a million keys (400 MB, a few seconds).

use quorate_testkit::store::memory::{Counting, measure};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn main() {
    measure(1_000_000);
}
