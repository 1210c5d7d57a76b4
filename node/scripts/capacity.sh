#!/usr/bin/env bash
# Runs one member with more data than memory, and prints the time and the peak anonymous memory of
# each phase: `make bench GB=16`. Memory is sampled every 50 ms. The data is in ./bench-data.
#
#   GB=16            gigabytes of 4 kB values; may be a fraction
#   COPIES=1         also measure a backup, its restore and a joining member
#   QUORATE=<path>   use this binary instead of building one
#   BASE_PORT=25000
set -euo pipefail
cd "$(dirname "$0")/../.."

BASE_PORT=${BASE_PORT:-25000}
DIR=bench-data/run.$$
MEMBERS=1
PAGE=1000
for name in ${!ETCDCTL_*} ${!ETCD_*}; do unset "$name"; done

source node/scripts/cluster.sh
source node/scripts/large_store.sh
trap 'stop_all; rm -rf "$DIR"' EXIT

KEYS=$(awk -v gb="${GB:-}" 'BEGIN {printf "%d", gb * 1e9 / 4000}')
((KEYS >= 10)) || fail "GB must be the size of the store in gigabytes, such as 16 or 0.1"
if [[ -z ${QUORATE:-} ]]; then
  QUORATE=${CARGO_TARGET_DIR:-target}/release/quorate
  work cargo build --release -p quorate-node
fi
SERVER=$QUORATE
CTL=("$QUORATE" ctl)
EXTRA=(--quota-backend-bytes $((KEYS * 4000 * 3 + (2 << 30))))

report() {
  awk -v phase="$1" -v ms="$ELAPSED_MS" -v mib="$PEAK_MIB" \
    'BEGIN {printf "| %s | %.1f | %.0f |\n", phase, ms / 1000, mib}'
}

# Reports phase $1, in which member 1 serves the command that follows.
phase() {
  observe "${PID[1]}" "${@:2}"
  report "$1"
}

# Lists all keys and values as Kubernetes does: each page is a limited range to the last key.
list_pages() {
  local first key bytes=0
  for ((first = 0; first < KEYS; first += PAGE)); do
    printf -v key '%020d' "$first"
    bytes=$((bytes + $(slow_ctl get "$key" --from-key --limit "$PAGE" --print-value-only | wc -c)))
  done
  ((bytes == KEYS * 4001)) || fail "the pages had $bytes bytes instead of $((KEYS * 4001))"
}

MEMBERS=2 check_ports
start_cluster
say "| $KEYS values of 4 kB | time, s | peak anonymous memory, MiB |"
say "|---|---:|---:|"
phase load load_4kb_values "$KEYS"
phase "list in pages of $PAGE" list_pages
phase "overwrite a tenth" load_4kb_values $((KEYS / 10))
phase compact slow_ctl compaction --physical $((1 + KEYS + KEYS / 10))
observe_restart
report "restart after SIGKILL"
[[ $(slow_ctl get 0 --from-key --limit 1 --keys-only -w json) == *"\"count\":$KEYS"[,\}]* ]] ||
  fail "keys are missing after the restart"

if [[ -n ${COPIES:-} ]]; then
  phase backup slow_ctl snapshot save "$DIR/backup"
  observe_restore "$QUORATE" utl
  report restore
  while anonymous_mib "${PID[1]}"; do sleep 0.05; done >"$DIR/leader-samples" &
  observe_learner
  report "join: the learner"
  PEAK_MIB=$(sort -g "$DIR/leader-samples" | tail -n 1)
  report "join: the leader"
fi
