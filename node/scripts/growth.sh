#!/usr/bin/env bash
# How the costs of one member grow with what it holds: `make bench GROWTH=1`. Nothing should grow faster than its
# work: a put beside a million leases is to cost what a put costs.
#
#   keys          10^4 .. 10^7   each with 16 bytes of value      one point a decade, a fresh
#   watchers      10 .. 10^5     of different keys, and of one    member for each
#   leases        10^2 .. 10^6   none of which ends meanwhile
#   connections   1 .. 10^4      that stay open and do nothing
#
#   QUICK=1       up to 10^5 keys, 1000 watchers, 10^4 leases and 1000 connections; changes no file
#   ONLY=keys|watchers|leases|connections   some of them (several between spaces); changes no file
#   QUORATE=<path>  this program instead of a built one      BASE_PORT  25000
#
# The raw figures, one JSON line a load, go to ./bench-data. The table goes into docs/performance.md, between
# two comments, and the chart into docs/growth.svg.
set -euo pipefail
cd "$(dirname "$0")/../.."

BUILT=${CARGO_TARGET_DIR:-target}/release/quorate
QUORATE=${QUORATE:-$BUILT}
SERVER=$QUORATE
CTL=("$QUORATE" ctl)
BASE_PORT=${BASE_PORT:-25000}
MEMBERS=1
RESULTS=bench-data/growth-$(date +%Y%m%d-%H%M%S).jsonl
DIR=bench-data/run.$$
PAGE=docs/performance.md
CHART=docs/growth.svg
for name in ${!ETCDCTL_*} ${!ETCD_*}; do unset "$name"; done
if [[ -n ${QUICK:-} ]]; then
  KEYS='10000 100000' WATCHERS='10 100 1000' LEASES='100 1000 10000' CONNECTIONS='1 10 100 1000'
else
  KEYS='10000 100000 1000000 10000000' WATCHERS='10 100 1000 10000 100000'
  LEASES='100 1000 10000 100000 1000000' CONNECTIONS='1 10 100 1000 10000'
fi
# So many operations show CPU time, which the kernel tells in hundredths of a second.
OPERATIONS=40000
# What 10^7 keys take at most, for a key, with what the system needs beside them.
BYTES_OF_KEY=800

source node/scripts/cluster.sh
trap 'stop_all; rm -rf "$DIR"' EXIT

progress() { printf '%4d s  %s\n' "$SECONDS" "$*" >&2; }

resident() { awk '/^VmRSS/ {print $2}' "/proc/$(pids)/status"; }

load() { work "$QUORATE" bench "$@" --endpoints "$(client 1)" --pid "$(pids)" --json; }

# A fresh member, and what it takes without anything.
begin() {
  progress "$2 $1"
  rm -rf "$DIR"
  start_cluster
  # What was first needed is part of what a member takes.
  load put --clients 64 --conns 4 --total 2000 --key-space-size 1 >/dev/null
  pause 1
  BASE=$(resident)
}

# Runs the load "$@" three times, and appends its figures under the name $3, beside $2 items of the kind $1.
record() {
  local of=$1 count=$2 name=$3
  shift 3
  for _ in 1 2 3; do
    load "$@" --title "$name" >"$DIR/result"
    printf '{"of":"%s","count":%d,"base_kib":%s,"run":%s}\n' "$of" "$count" "$BASE" \
      "$(cat "$DIR/result")" >>"$RESULTS"
    BASE=null # A load leaves something behind, too.
  done
}

requests=(--clients 64 --conns 4 --total "$OPERATIONS" --val-size 16)
reads=(--clients 64 --conns 4 --total "$OPERATIONS")

keys() {
  local free
  free=$(awk '/^MemAvailable/ {print $2}' /proc/meminfo)
  if ((free < $1 * BYTES_OF_KEY >> 10)); then
    say "SKIPPED: $1 keys may take $(($1 * BYTES_OF_KEY >> 20)) MiB, and $((free >> 10)) MiB are free"
    return 0
  fi
  begin keys "$1"
  load txn --puts 100 --sequential-keys --key-space-size "$1" --total $(($1 / 100)) --val-size 16 \
    --clients 16 --conns 4 >/dev/null
  pause 3
  record keys "$1" put put --key-space-size "$1" "${requests[@]}"
  record keys "$1" get range --key-space-size "$1" "${reads[@]}"
  stop_cluster
}

watchers() {
  begin watchers "$1"
  record watchers "$1" 'put and its event' watch --watchers "$1" --streams 10 --key-space-size "$1" \
    "${requests[@]}"
  stop_cluster
  begin "watchers of one key" "$1"
  record watchers "$1" event watch --watchers "$1" --streams 10 --key-space-size 1 \
    --clients 16 --conns 4 --total $((400000 / $1 > 40 ? 400000 / $1 : 40)) --val-size 16
  stop_cluster
}

leases() {
  begin leases "$1"
  load lease --grant --clients 64 --conns 4 --total "$1" --ttl 36000 >/dev/null
  pause 1
  record leases "$1" put put "${requests[@]}"
  record leases "$1" keep-alive lease "${reads[@]}"
  stop_cluster
}

connections() {
  begin connections "$1"
  record connections "$1" put put --idle-conns "$1" "${requests[@]}"
  record connections "$1" get range --key-space-size 1 --idle-conns "$1" "${reads[@]}"
  stop_cluster
}

# Puts the table between its two comments.
rewrite_page() {
  awk -v table="$1" '
    /^<!-- growth: end -->$/ { inside = 0 }
    !inside { print }
    /^<!-- growth: begin/ {
      inside = 1
      print ""
      while ((getline line < table) > 0) print line
      print ""
    }
  ' "$PAGE" >"$DIR/page"
  cat "$DIR/page" >"$PAGE"
}

if [[ $QUORATE == "$BUILT" ]]; then
  say "Building"
  work cargo build --release -p quorate-node
fi
[[ -x $QUORATE ]] || fail "there is no program $QUORATE"
check_ports
mkdir -p bench-data
: >"$RESULTS"
for part in ${ONLY:-keys watchers leases connections}; do
  case $part in
    keys) points=$KEYS ;;
    watchers) points=$WATCHERS ;;
    leases) points=$LEASES ;;
    connections) points=$CONNECTIONS ;;
    *) fail "ONLY=$part is none of keys, watchers, leases and connections" ;;
  esac
  for count in $points; do "$part" "$count"; done
done
progress "done; raw figures in $RESULTS"

mkdir -p "$DIR"
"$QUORATE" bench growth "$RESULTS" --chart "$DIR/chart" >"$DIR/table"
cat "$DIR/table"
if [[ -z ${QUICK:-}${ONLY:-} ]]; then
  cat "$DIR/chart" >"$CHART"
  rewrite_page "$DIR/table"
fi
