#!/usr/bin/env bash
# Lints the Raft library's benchmark, and checks its instructions per entry against those of raft-rs.
set -euo pipefail
cd "$(dirname "$0")/.."
CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}")/raft-bench
export CARGO_TARGET_DIR
cd core/raft/bench
cargo fmt --check
cargo clippy -q --release --locked -- -D warnings
cargo build -q --release --locked

instructions() {
  valgrind --tool=callgrind --callgrind-out-file=/dev/null "$CARGO_TARGET_DIR/release/raft-bench" 40000 "$@" 2>&1 |
    awk '/Collected/ {print $NF}'
}

# Each batch size, with its bound in percent.
for bound in 1:82 64:102 4096:99; do
  batch=${bound%:*} max=${bound#*:}
  ours=$(instructions quorate-raft "$batch")
  theirs=$(instructions raft-rs "$batch")
  echo "batches of $batch: $((100 * ours / theirs))% of the instructions of raft-rs, and at most $max% are allowed"
  ((100 * ours <= max * theirs))
done
