#!/usr/bin/env bash
# Holds what an operation costs against bounds: `make counts`. It counts only what does not depend on how fast the
# machine is, or on what else it does:
#
#   allocations, system calls   of all members of a real cluster     (count_members.sh)
#   messages, instructions      of the core, in the simulator        (count_core.sh)
#
#   QUORATE=<path> SIMULATOR=<path>   `quorate` and `quorate-sim`, built without optimisation
#   RECORD=1                          make new bounds from these counts
#
# The bounds are in counts.txt, and a little above what was counted when they were recorded.
set -euo pipefail
cd "$(dirname "$0")/../.."

BOUNDS=node/scripts/counts.txt
for tool in strace valgrind; do
  command -v "$tool" >/dev/null || { echo "counts.sh needs $tool, a package of that name" >&2; exit 2; }
done

node/scripts/count_idle.sh
counts=$(node/scripts/count_members.sh)
counts+=$'\n'$(node/scripts/count_core.sh)
if [[ -n ${RECORD:-} ]]; then
  awk '
    BEGIN {
      split("allocations calls messages instructions", columns)
      # Threads that meet in another order wake each other more or less often; another compiler counts otherwise.
      split("1.25 1.5 1 1.2", room)
      printf "%-12s%-9s%-13s%-7s%-10s%s\n", "operation", "members", columns[1], columns[2], columns[3], columns[4]
    }
    { key = $1 " " $2; if (!(key in seen)) { seen[key]; order[++rows] = key }; count[key, $3] = $4 }
    function up(value) { return value == int(value) ? value : int(value) + 1 }
    END {
      for (row = 1; row <= rows; row++) {
        split(order[row], of, " ")
        printf "%-12s%-9s", of[1], of[2]
        for (n = 1; n <= 4; n++) bound[n] = up(count[order[row], columns[n]] * room[n])
        printf "%-13s%-7s%-10s%s\n", bound[1], bound[2], bound[3], bound[4]
      }
    }' <<<"$counts" >"$BOUNDS"
fi

awk -v file="$BOUNDS" '
  FNR == NR && FNR == 1 { for (n = 3; n <= NF; n++) column[n] = $n; next }
  FNR == NR { for (n = 3; n <= NF; n++) bound[$1, $2, column[n]] = $n; next }
  !(($1, $2) in seen) { seen[$1, $2]; order[++rows] = $1 SUBSEP $2 }
  { count[$1, $2, $3] = $4 }
  END {
    printf "%-12s%-9s", "operation", "members"
    for (n = 3; n in column; n++) printf "%20s", column[n]
    print "\n" sprintf("%21s", "") "  each: counted / at most"
    for (row = 1; row <= rows; row++) {
      split(order[row], of, SUBSEP)
      printf "%-12s%-9s", of[1], of[2]
      for (n = 3; n in column; n++) {
        is = count[of[1], of[2], column[n]]
        most = bound[of[1], of[2], column[n]]
        printf "%20s", is " / " most
        if (column[n] == "instructions" && is <= 0)
          wrong[++failures] = sprintf("%s, %d member(s): no instructions were counted: see DOORS in count_core.sh", of[1], of[2])
        else if (is == "" || most == "" || is > most + 0)
          wrong[++failures] = sprintf("%s, %d member(s): %s %s, and at most %s are allowed: %.1f too many",
            of[1], of[2], is, column[n], most, is - most)
      }
      print ""
    }
    for (n = 1; n <= failures; n++) print wrong[n]
    if (failures) {
      print "Find out what needs them. If it is worth it, record new bounds by `make counts RECORD=1`, and commit " file "."
      exit 1
    }
  }' "$BOUNDS" - <<<"$counts"
