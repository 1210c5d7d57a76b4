#!/usr/bin/env bash
# Applies the patch of docs/changing-the-protocol.md to a copy of the source, and runs that page's commands.
# Arguments go to `cargo test`.
set -euo pipefail
cd "$(dirname "$0")/.."
COPY=$(realpath -m "${CARGO_TARGET_DIR:-target}")/patched
rm -rf "$COPY/source"
mkdir -p "$COPY/source"
git ls-files -z --cached --others --exclude-standard | xargs -0 cp --parents --no-dereference -t "$COPY/source"
patch --quiet -p1 -d "$COPY/source" <docs/flexible-quorums/quorums.patch
(cd "$COPY/source" && cargo build --config .cargo/unoptimized.toml --target-dir "$COPY" -p quorate-sim --bin quorate-sim)
PATCHED_SIMULATOR=$COPY/debug/quorate-sim cargo test --workspace "$@" --test suite -- --ignored manual::the_patched
