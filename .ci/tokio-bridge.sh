#!/usr/bin/env bash
# Lints and tests `Test::on_tokio`, and lints `quorate-chaos` as `cargo install` builds it. Needs protoc.
#
# Other compiler flags rebuild everything. These tests are short, so nothing large is optimized.
set -euo pipefail
cd "$(dirname "$0")/.."

export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-target}/tokio-bridge
flags=(--locked --config "$PWD/.cargo/unoptimized.toml")
RUSTFLAGS='' cargo clippy "${flags[@]}" -p quorate-chaos -p quorate-sim-app --no-deps -- -D warnings

export RUSTFLAGS='--cfg madsim --cfg tokio_unstable'
flags+=(-p quorate-sim-app --all-features --test bridge)
cargo clippy "${flags[@]}" --no-deps -- -D warnings
cargo test "${flags[@]}"
