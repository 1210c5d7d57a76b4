//! Engines, which decide when the events of a world happen, and nothing else.

#[cfg(madsim)]
pub mod mad;
pub mod raw;

/// The error if this build has no madsim engine.
pub const NO_MADSIM: &str = "built without --cfg madsim: RUSTFLAGS in the environment (or a build \
    from another directory) overrides .cargo/config.toml; add `--cfg madsim` to RUSTFLAGS or use \
    `make`";

/// A stub for builds without madsim.
#[cfg(not(madsim))]
pub mod mad {
    use crate::run::Outcome;
    use crate::run::world::World;

    /// Always panics.
    pub fn run(_: World, _: u64) -> Outcome {
        panic!("{}", super::NO_MADSIM)
    }
}
