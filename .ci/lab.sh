#!/usr/bin/env bash
# The lab as users get it: the installed binary, its three starters, and the adapter for quorate-raft.
# It needs python3 and go. `make test` and `make test-long` grade the Python solution and its mistakes.
set -euo pipefail
cd "$(dirname "$0")/.."
TARGET=$(realpath -m "${CARGO_TARGET_DIR:-target}")/lab
WORK=$(mktemp -d)
trap 'rm -rf "$WORK"' EXIT
unset CARGO_TARGET_DIR RUSTFLAGS

cargo build --locked --target-dir "$TARGET/adapter" -p quorate-raft --features serde --example lab
if cargo tree --locked -p quorate-lab | grep quorate-core; then
  echo "the lab must not depend on the core" >&2
  exit 1
fi
# From another directory, cargo does not read this repository's configuration.
repository=$PWD
cd "$WORK"
cargo install --locked --git "file://$repository" --root . --target-dir "$TARGET/install" quorate-lab
PATH=$WORK/bin:$PATH

quorate-lab -- "$TARGET/adapter/debug/examples/lab"

for kit in python go rust; do
  # The commands that it prints must work, and a starter fails only because it has no Raft.
  quorate-lab new "$kit" "$kit" | grep '^  ' >steps
  if sh -e steps >output 2>&1 || ! grep -q 'there is no leader' output; then
    cat output
    exit 1
  fi
done
(cd go && go vet . && [ -z "$(gofmt -l .)" ])
(cd rust && cargo clippy -q -- -D warnings)
