#!/usr/bin/env bash
# Measures which code of the core the seeds execute. `make coverage` runs it.
#
#   sim/coverage.sh             the default seeds, which must reach all but the listed exceptions
#   sim/coverage.sh 1..10001    other seeds, for which it lists the unreached lines
set -euo pipefail
seeds=${1:-1..1001}
cd "$(dirname "$0")/.."

if ! cargo llvm-cov --version >/dev/null 2>&1; then
  cat >&2 <<'END'
make coverage requires cargo-llvm-cov and the LLVM tools. Install them with:
  cargo install --locked cargo-llvm-cov
  rustup component add llvm-tools
END
  exit 2
fi

# A report includes every binary in this directory, so it must not have those of tests.
export CARGO_LLVM_COV_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}/coverage
run=(cargo llvm-cov run --no-report -p quorate-sim)
# Build the simulator once, before the workers start.
"${run[@]}" -- --help >/dev/null
cargo llvm-cov clean --profraw-only

workers=$(getconf _NPROCESSORS_ONLN) status=0
seq 0 $((workers - 1)) |
  xargs -n 1 -P "$workers" "${run[@]}" -q -- coverage --seeds "$seeds" --workers "$workers" --worker ||
  status=1

report=(cargo llvm-cov report --ignore-filename-regex '/(sim|sim/bugs|testkit|jepsen-like-checks)/src/')
"${report[@]}" --html
if [ $# = 0 ]; then
  "${report[@]}" --json | python3 sim/coverage.py
else
  "${report[@]}" --show-missing-lines
fi
exit "$status"
