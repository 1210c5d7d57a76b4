#!/usr/bin/env bash
# The lab as users get it: the installed binary, its three starters, and the adapters for libraries.
# It needs python3, go and golang-etcd-server-dev.
# `make test` and `make test-long` grade the Python solution and its mistakes.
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

# Each adapter passes a few seeds, and each finding of the manual repeats.
adapters=$repository/sim/lab/adapters
export CARGO_TARGET_DIR=$TARGET
for library in raft-rs etcd pysyncobj; do
  "$adapters/run.sh" "$library" --seeds 10..15
done
# shellcheck disable=SC2016 # The backticks are Markdown.
sed -n 's/^|.* `\(.* --seed [0-9]*\)` |$/\1/p' "$repository/docs/lab/libraries.md" >findings
[ -s findings ]
while read -ra arguments; do
  if "$adapters/run.sh" "${arguments[@]}" --no-shrink >output 2>&1 </dev/null ||
    ! grep -E '^Violated: (Linearizability|State Machine Safety|Election Safety)' output; then
    cat output
    echo "this finding does not repeat: ${arguments[*]}" >&2
    exit 1
  fi
done <findings
cd "$adapters/raft-rs"
cargo fmt --check
CARGO_TARGET_DIR=$TARGET/adapters cargo clippy -q --locked -- -D warnings
cd "$adapters/etcd"
GO111MODULE=off GOPATH=/usr/share/gocode go vet .
[ -z "$(gofmt -l .)" ]
