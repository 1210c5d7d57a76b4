#!/usr/bin/env bash
# Cross-checks the workspace and its tests for macOS on Apple silicon. Nothing is linked or run.
# conda-forge provides a compiler with that target's standard library, and Zig compiles the C libraries.
set -euo pipefail
cd "$(dirname "$0")/.."

TRIPLE=aarch64-apple-darwin RUST=1.96.0
WORK=$(realpath -m "${CARGO_TARGET_DIR:-target}")/macos
[ -x "$WORK/rust/bin/rustc" ] ||
  micromamba create -q -y -p "$WORK/rust" -c conda-forge "rust=$RUST" "rust-std-$TRIPLE=$RUST"
[ -x "$WORK/zig/bin/cargo-zigbuild" ] ||
  python3 -m pip install -q --target "$WORK/zig" ziglang==0.17.1 cargo-zigbuild==0.24.1

PATH=$WORK/rust/bin:$PATH PYTHONPATH=$WORK/zig CARGO_TARGET_DIR=$WORK/target \
  "$WORK/zig/bin/cargo-zigbuild" check --workspace --all-targets --locked --target "$TRIPLE" "$@"
