#!/usr/bin/env bash
# Reports the lines of the core that a range of seeds does not execute. `make coverage` runs it.
#
#   sim/coverage.sh 1..10001
set -euo pipefail
seeds=${1:?usage: sim/coverage.sh FIRST..END}
cd "$(dirname "$0")/.."

if ! cargo llvm-cov --version >/dev/null 2>&1; then
  cat >&2 <<'END'
make coverage requires cargo-llvm-cov and the LLVM tools. Install them with:
  cargo install --locked cargo-llvm-cov
  rustup component add llvm-tools
END
  exit 2
fi

run=(cargo llvm-cov run --no-report -p quorate-sim)
# Build the simulator once, before the workers start.
"${run[@]}" -- --help >/dev/null
cargo llvm-cov clean --profraw-only

workers=$(getconf _NPROCESSORS_ONLN) status=0
seq 0 $((workers - 1)) |
  xargs -n 1 -P "$workers" "${run[@]}" -q -- coverage --seeds "$seeds" --workers "$workers" --worker ||
  status=1

report=(cargo llvm-cov report --ignore-filename-regex '/(sim|sim/bugs|testkit|jepsen-like-checks)/src/')
"${report[@]}" --show-missing-lines
"${report[@]}" --html
exit "$status"
