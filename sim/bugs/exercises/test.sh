#!/bin/sh
# Tests that the real code passes the exercises and that each typical mistake fails.
#
#   sim/bugs/exercises/test.sh [PLANTED_SIMULATOR [CARGO_BUILD_ARGS...]]
set -eu
cd "$(dirname "$0")/../../.."
TARGET=${CARGO_TARGET_DIR:-target}
bugs() { cargo run -q -p quorate-bugs -- "$@"; }
fails() {
  status=0
  "$@" || status=$?
  [ $status = 1 ] || { echo "error: expected a failing grade, got exit code $status: $*" >&2; exit 1; }
}

# The planted build has a switch for each mistake, so this part compiles nothing per exercise.
simulator=${1:-$TARGET/planted/debug/quorate-sim}
if [ $# = 0 ]; then bugs cargo build --bin quorate-sim; else shift; fi
bugs grade 1 "$simulator" # All exercises run the same plans, in different orders.
for number in 1 2 3 4 5 6; do
  sed -n "s/^mistake \($number-\)/\1/p" sim/bugs/exercises/mistakes.bugs | while read -r mistake; do
    echo "With the mistake $mistake:"
    (export QUORATE_MISTAKE="$mistake" && fails bugs grade $number "$simulator")
  done
done

# One exercise as a learner does it: start, make a mistake, and correct it.
work=$TARGET/exercise/test
rm -rf "$work" "$TARGET/exercise/5"
bugs exercise 5 "$work" "$@"
fails bugs exercise 5 "$work" "$@"
(cd "$work/5" && cargo check -q --offline --target-dir target)
file=$(grep -rl 'todo!' "$work/5/src")
cp "$file" "$work/template"
solve() {
  index='let index = self.membership().quorum_index(|id| self.match_index(id));'
  sed "s/todo!(.*)/$index if $1 { self.log.commit_to(index); }/" "$work/template" | tee "$work/solution" >"$file"
}
solve '{ println!("the quorum has {index}"); true }'
fails bugs exercise 5 "$work" "$@" >"$work/grade"
cat "$work/grade"
grep -q '^FAILED: state-machine safety (Raft paper, §5.4.3, Figure 3)$' "$work/grade"
grep -q 'a committed entry is lost' "$work/grade"
grep -q 'the quorum has' "$work/grade"
grep -q 'shrunk to' "$TARGET/exercise/5/counterexample.plan"
grep -q 'make exercise N=5' "$TARGET/exercise/5/counterexample.html"
cmp "$file" "$work/solution"
solve 'self.log.term(index) == Some(self.current_term)'
bugs exercise 5 "$work" "$@" | grep PASSED
echo "The real code passes the exercises, and every typical mistake fails."
