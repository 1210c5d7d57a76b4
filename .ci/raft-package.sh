#!/usr/bin/env bash
# Packages quorate-raft, and tests the package outside the repository with its optional features.
set -euo pipefail
cd "$(dirname "$0")/.."
CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}")/raft-package
export CARGO_TARGET_DIR CARGO_PROFILE_DEV_DEBUG=false CLIPPY_CONF_DIR=$PWD/core
unpacked=$(mktemp -d)
trap 'rm -rf "$unpacked"' EXIT

rm -rf "$CARGO_TARGET_DIR/package"
cargo package -q -p quorate-raft --allow-dirty --no-verify
# The archive has fixed modification times, with which cargo would reuse outdated artifacts.
tar -xmzf "$CARGO_TARGET_DIR"/package/quorate-raft-*.crate --strip-components=1 -C "$unpacked"
cmp LICENSE "$unpacked/LICENSE"
cd "$unpacked"
cargo test --all-features
cargo clippy --all-features --all-targets -- -D warnings
