#!/usr/bin/env bash
# `make test`: runs each argument as a shell command, even after one has failed. It ends with the list
# of failures, and one line about the tests that did not run.
#
# A test that cannot run prints "SKIPPED name: reason" to stderr. A missing program's reason is
# "program cannot be run: error".
set -uo pipefail

LOG=$(mktemp) || exit
trap 'rm -f "$LOG"' EXIT
[[ ! -t 1 ]] || export CARGO_TERM_COLOR=${CARGO_TERM_COLOR:-always}

status=0
for command in "$@"; do
  # Cargo names a failed program on stderr, after its tests on stdout. One pipe keeps that order.
  bash -c "$command" 2>&1 | tee -a "$LOG"
  code=$?
  printf '\nCOMMAND EXITED %s %s\n' "$code" "$command" >>"$LOG"
  [[ $code == 0 ]] || status=$code
done

LC_ALL=C awk '
  function add_failure(text) {
    if (!listed[text]++) failures = failures "\n  " text
    is_explained = 1
  }
  function add_test(name) {
    if (!(name in is_pending)) pending[++pending_count] = name
    is_pending[name] = 1
  }
  function forget_tests() {
    pending_count = 0
    split("", is_pending)
  }

  { gsub(/\033\[[0-9;]*m/, "") }

  # A program that crashes prints no final list, and other output can split the line of a result.
  /^test .* \.\.\. FAILED$/ {
    name = substr($0, 6, length($0) - 16)
    sub(/ - (should panic|compile|compile fail)$/, "", name)
    if (name !~ / \.\.\. /) add_test(name)
  }
  is_in_list && /^    [^ ]/ { add_test(substr($0, 5)); next }
  { is_in_list = /^failures:$/ }

  /^test result: / { ignored += $8 }
  /^test result: ok/ { forget_tests() }
  /error: (doc)?test failed, to rerun pass `/ {
    split($0, quoted, "`")
    program = quoted[2]
    for (n = 1; n <= pending_count; n++) add_failure(program ": " pending[n])
    forget_tests()
  }
  program && /^  process didn.t exit successfully: / {
    sub(/^.*` \(/, "(")
    add_failure(program ": exited abnormally " $0)
    program = ""
  }
  /^ *(Running|Doc-tests) / { program = "" }
  /^error: (could not compile|failed to run custom build command)/ {
    sub(/ due to .*/, "")
    add_failure(substr($0, 8))
  }
  /^COMMAND EXITED / {
    code = $3
    sub(/^COMMAND EXITED [0-9]+ /, "")
    if (code != 0) has_failed = 1
    if (code != 0 && !is_explained) add_failure("exit status " code ": " $0)
    is_explained = 0
    program = ""
    forget_tests()
  }

  sub(/^.*SKIPPED /, "") {
    skipped += !tests[$1]++
    sub(/^[^ ]* /, "")
    is_program = sub(/ cannot be run.*/, "")
    if (reasons[$0]++) next
    if (is_program) missing = missing (missing ? ", " : "; missing programs: ") $0
    else others = others "; " $0
  }

  END {
    if (has_failed) print "\nfailed:" failures
    printf "tests skipped: %d, and %d ignored by default%s%s\n", skipped, ignored, missing, others
  }
' "$LOG"
exit "$status"
