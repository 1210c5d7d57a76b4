#!/usr/bin/env bash
# Compiles the crates of this workspace so that they count which of their code runs. Cargo calls it in
# place of rustc, as RUSTC_WORKSPACE_WRAPPER, for `make fuzz`.
#
# What runs while something is built counts nothing, nor does the crate that holds the counters.
# Libraries from elsewhere are compiled as always.
set -euo pipefail

counted=(
  -Clink-dead-code # What nothing calls is not reached, too.
  -Cpasses=sancov-module
  -Cllvm-args=-sanitizer-coverage-level=3
  -Cllvm-args=-sanitizer-coverage-inline-8bit-counters
  -Cllvm-args=-sanitizer-coverage-pc-table
  -Cllvm-args=-sanitizer-coverage-prune-blocks=0 # Or a stretch of code may have the counter of another one.
)
case " $* " in
  *' --crate-name build_script_'* | *' --crate-type proc-macro '*) exec "$@" ;;
  *' --crate-name quorate_fuzz '*) exec "$@" --cfg reached ;;
  *' --crate-name '*) exec "$@" --cfg reached "${counted[@]}" ;;
  *) exec "$@" ;;
esac
