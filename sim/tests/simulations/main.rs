//! The seeded fault simulations. `cargo sim` runs only these tests, and `make test` runs them first.
//!
//! `QUORATE_SIM_SEEDS` selects a seed (`7`) or a range (`0..5000`) for the sweeps.

/// The names of all tests start with `simulations::`, so that `make test` can skip them afterwards.
#[path = "."]
mod simulations {
    mod regressions;
    mod sweeps;
}

mod coverage;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
