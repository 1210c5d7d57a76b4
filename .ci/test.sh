#!/usr/bin/env bash
# `make test`: runs its arguments, and ends with one line about the tests that did not run.
#
# A test that cannot run prints "SKIPPED name: reason" to stderr. A missing program's reason is
# "program cannot be run: error".
set -uo pipefail

WORK=$(mktemp -d) || exit
trap 'rm -rf "$WORK"' EXIT
[[ ! -t 2 ]] || export CARGO_TERM_COLOR=${CARGO_TERM_COLOR:-always}

{ "$@" 2>&1 >&3 3>&- | tee "$WORK/stderr" >&2; } 3>&1 | tee "$WORK/stdout"
status=$?

sort "$WORK/stderr" "$WORK/stdout" | awk '
  /^test result: / { ignored += $8 }
  sub(/^.*SKIPPED /, "") {
    skipped += !tests[$1]++
    sub(/^[^ ]* /, "")
    is_program = sub(/ cannot be run.*/, "")
    if (reasons[$0]++) next
    if (is_program) missing = missing (missing ? ", " : "; missing programs: ") $0
    else others = others "; " $0
  }
  END {
    printf "tests skipped: %d, and %d ignored by default%s%s\n", skipped, ignored, missing, others
  }
' >&2
exit "$status"
