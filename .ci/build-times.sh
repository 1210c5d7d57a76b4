#!/usr/bin/env bash
# `make build-times`: measures the wait for each first result, and prints it as a Markdown table.
#
#   ONLY="run replay play edit test"   the rows to measure; "replay" includes the shrink after it
#   COMMIT=HEAD                        the commit to measure; uncommitted changes are ignored
#
# Each row starts in a fresh clone with its crates already downloaded, except that the edit follows the
# replay. CPU time is the user and system time of all processes, so it depends little on the core count.
set -euo pipefail
cd "$(dirname "$0")/.."

ROWS="run replay play edit test"
[[ $# == 0 ]] || { echo "usage: make build-times [ONLY=\"$ROWS\"] [COMMIT=HEAD]" >&2; exit 2; }
[[ ${ONLY:-} == *[^[:space:]]* ]] || ONLY=$ROWS
for row in $ONLY; do
  [[ " $ROWS " == *" $row "* ]] || { echo "error: ONLY has the unknown row \"$row\"; choose from: $ROWS" >&2; exit 2; }
done
COMMIT=$(git rev-parse --verify --quiet "${COMMIT:-HEAD}^{commit}") ||
  { echo "error: COMMIT is not a commit of this clone" >&2; exit 2; }
SOURCE=$PWD
WORK=$(mktemp -d)
trap 'rm -rf "$WORK"' EXIT
# Nothing may come from an earlier build, or from the make command that started this script.
unset CARGO_TARGET_DIR CARGO_BUILD_TARGET_DIR CARGO_BUILD_BUILD_DIR MAKEFLAGS MAKELEVEL QUORATE PLAY
export RUSTC_WRAPPER=

REPLAY=(make sim SEED=12 BUG=commit-older-term)
FAILURE_FOUND='=== Failure summary ==='

is_selected() { [[ " $ONLY " == *" $1 "* ]]; }

fresh_clone() {
  cd "$WORK"
  rm -rf clone
  git clone --quiet --no-checkout "$SOURCE" clone
  cd clone
  git checkout --quiet --detach "$COMMIT"
  cargo fetch --quiet --locked
}

# Prints the row $1 for the remaining arguments. They must succeed, or print $EXPECTED if that is set.
measure() {
  local TIMEFORMAT='%R %U %S' status=0
  { time "${@:2}" >"$WORK/output" 2>&1 </dev/null; } 2>"$WORK/time" || status=$?
  if [[ -n ${EXPECTED:-} ]]; then
    status=0
    grep -qF "$EXPECTED" "$WORK/output" || status=1
  fi
  if [[ $status != 0 ]]; then
    tail -n 60 "$WORK/output" >&2
    echo "error: unexpected result of: ${*:2}" >&2
    exit 1
  fi
  tr , . <"$WORK/time" | LC_ALL=C awk -v row="$1" '{ printf "| %s | %.2f | %.2f |\n", row, ($2 + $3) / 60, $1 / 60 }'
}

# Changes the code of one function, without changing its result.
edit_raft() {
  local file=core/raft/src/node/commit.rs
  sed 's/fn maybe_commit(.*{$/& core::hint::black_box(());/' "$file" >"$WORK/edited"
  ! cmp -s "$file" "$WORK/edited" || { echo "error: $file has no function maybe_commit" >&2; exit 1; }
  cp "$WORK/edited" "$file"
}

echo "Measuring $(git rev-parse --short "$COMMIT"). All rows together take about 30 minutes on two cores." >&2
echo '| Step | CPU minutes | Elapsed minutes |'
echo '|---|---:|---:|'
if is_selected run; then
  fresh_clone
  measure "\`make run\`" make run ONCE=1 BASE_PORT="${BASE_PORT:-23790}"
fi
if is_selected replay || is_selected edit; then
  fresh_clone
  EXPECTED=$FAILURE_FOUND measure "The README's replay" "${REPLAY[@]}"
fi
if is_selected replay; then
  measure "The shrink after it" make shrink SEED=12 BUG=commit-older-term
fi
if is_selected edit; then
  edit_raft
  EXPECTED=$FAILURE_FOUND measure "A one-line edit of \`core/raft\`, then a replay" "${REPLAY[@]}"
fi
if is_selected play; then
  fresh_clone
  measure "\`make play\`" make play ONCE=1
fi
if is_selected test; then
  fresh_clone
  measure "\`make test\`" make test
fi
