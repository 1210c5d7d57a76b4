//! Cargo ignores the flags in `.cargo/config.toml` when `RUSTFLAGS` is set. Fail in that case,
//! instead of passing with nothing simulated.

#[test]
fn this_build_really_simulates() {
    assert!(
        quorate_sim::run::Engine::Madsim.is_built(),
        "the madsim engine is missing: {}",
        quorate_sim::run::engine::NO_MADSIM
    );
}
