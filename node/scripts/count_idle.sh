#!/usr/bin/env bash
# Checks the instructions that the simulator needs for one second of an idle cluster, with all checks. Idle ticks
# are the most frequent event of a sweep. SIMULATOR is `quorate-sim`.
set -euo pipefail

MAX_INSTRUCTIONS=12200000
PLAN=$(mktemp)
trap 'rm -f "$PLAN"' EXIT

instructions() {
  printf 'quorate plan 4\nmembers 5\nduration %ds\n' "$1" >"$PLAN"
  valgrind --tool=callgrind --callgrind-out-file=/dev/null "$SIMULATOR" sweep --plan "$PLAN" --seeds 1 2>&1 |
    awk '/Collected/ {print $NF}'
}

short=$(instructions 5)
long=$(instructions 15)
count=$(((long - short) / 10))
echo "an idle second in the simulator: $count instructions, and at most $MAX_INSTRUCTIONS are allowed"
((count <= MAX_INSTRUCTIONS))
