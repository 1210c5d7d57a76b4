#!/usr/bin/env bash
# Searches for inputs that are read wrongly: `make fuzz` runs it. Needs only the toolchain.
#
#   TARGET=name    only this one; without it all, one after the other on each processor
#   TIME=120       seconds of processor time, for each
#   INPUT=file     reads this file, and searches for nothing
#
# What was found before is kept in target/reached/fuzz/, and the next search goes on from there.
set -euo pipefail

target=${TARGET:-} time=${TIME:-120} input=${INPUT:-}
[ -z "$input" ] || input=$(realpath -e -- "$input")
cd "$(dirname "$0")/../.."

# Each target is named where it is defined.
defined() { grep -rhoE --include='*.rs' 'Fuzz::new\("[^"]+' "$@" | cut -d'"' -f2 | sort; }
integration=$(defined core/tests jepsen-like-checks/tests sim/tests) unit=$(defined node/*/src)
if [ -n "$target" ]; then
  integration=$(grep -xF -- "$target" <<<"$integration" || true)
  unit=$(grep -xF -- "$target" <<<"$unit" || true)
  if [ -z "$integration$unit" ]; then
    echo "unknown target \"$target\"; choose one of: $(defined core/tests jepsen-like-checks/tests sim/tests node/*/src | xargs)" >&2
    exit 2
  fi
fi
if [ -n "$input" ] && [ -z "$target" ]; then
  echo "INPUT=file needs TARGET=name" >&2
  exit 2
fi

export RUSTC_WORKSPACE_WRAPPER=$PWD/sim/fuzz/rustc.sh CARGO_TARGET_DIR=$PWD/target/reached
export FUZZ_SECONDS=$time FUZZ_TARGET=$target FUZZ_INPUT=$input
# The server's targets are unit tests of its libraries, all others in the crates' test programs. These are always
# built: then cargo selects the same features each time, and nothing is built twice.
programs=(--test suite --test checks)
[ -z "$unit" ] || programs+=(--lib)
exec cargo test --workspace --no-fail-fast "${programs[@]}" -- fuzz_ --quiet --nocapture --test-threads="$(nproc)"
