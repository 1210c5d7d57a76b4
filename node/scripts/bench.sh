#!/usr/bin/env bash
# Compares this store with an etcd under the same loads: `make bench`. Both stand on the same
# machine, one at a time, in turns (A B A B), always on fresh data; medians are what counts.
#
#   ETCD=<program>      that etcd instead of Debian's
#   QUICK=1             smaller sizes, 1 round      ROUNDS=3      turns of each store
#   KEY_SIZE VAL_SIZE   20 and 256 bytes            BASE_PORT     25000
#   QUORATE=<path>      this program instead of a built one; it is also the load generator
#   SUBJECT=<path>      the server under test, if it is not $QUORATE (etcd: how fair is the script?)
#   BENCHMARK=<path>    etcd's load generator: adds the part `go`, in which that is the client
#   ONLY=loads|guarded|watch|values|large|catch-up|go   some parts of it (several: ONLY="watch large")
#   ONLY=memory|history|delete|failover|churn|revisions|backup   more parts; bench_limits.sh has their sizes
#   ONLY=fleet                                          a large cluster's steady load; see bench_fleet.sh
#   ONLY=network                                        shaped links; see bench_network.sh
#
# What is fair here:
# - Both run with their defaults, so both wait for the disk before they acknowledge.
# - Reads are measured after a restart. etcd 3.4 copies its buffer of recent writes for each read, which
#   makes a read after many puts cost three times as much; later versions of etcd do not.
# - With three members the clients are spread over all of them (one client: the leader), and CPU
#   is the sum over the three processes.
# - A watch counts events that reached a watcher: 1,000 of them on one key, four clients putting.
# - The load generator takes its CPU from the same machine, the same amount for both.
#
# The raw figures, one JSON line a run, go to ./bench-data; the tables are made of nothing else.
set -euo pipefail
cd "$(dirname "$0")/../.."

BUILT=${CARGO_TARGET_DIR:-target}/release/quorate
QUORATE=${QUORATE:-$BUILT}
SUBJECT=${SUBJECT:-$QUORATE}
BASE_PORT=${BASE_PORT:-25000}
KEY_SIZE=${KEY_SIZE:-20}
VAL_SIZE=${VAL_SIZE:-256}
ONLY=${ONLY:-loads guarded watch values large catch-up memory history delete failover churn revisions fleet backup network${BENCHMARK:+ go}}
CTL=("$QUORATE" ctl)
if [[ -n ${QUICK:-} ]]; then
  ROUNDS=${ROUNDS:-1} CLIENTS=(1 64) KEYS=10000 SCALE=1 MILLION=100000 MANY=20000 WINDOW=2
else
  ROUNDS=${ROUNDS:-3} CLIENTS=(1 64 256) KEYS=20000 SCALE=2 MILLION=1000000 MANY=100000 WINDOW=5
fi
RESULTS=bench-data/$(date +%Y%m%d-%H%M%S).jsonl
DIR=bench-data/run.$$
MEMBERS=1 SERVER=
for name in ${!ETCDCTL_*} ${!ETCD_*}; do unset "$name"; done

source node/scripts/cluster.sh
source node/scripts/bench_fleet.sh
source node/scripts/bench_go.sh
source node/scripts/bench_limits.sh
trap 'stop_all; rm -rf "$DIR"' EXIT

install_etcd() {
  if [[ -n ${ETCD:-} ]]; then
    command -v "$ETCD" >/dev/null || fail "ETCD=$ETCD is no program"
    return 0
  fi
  ETCD=etcd
  ! command -v etcd >/dev/null || return 0
  local sudo=()
  ((EUID == 0)) || sudo=(sudo)
  say "Installing etcd-server (apt-get)"
  "${sudo[@]}" apt-get update -qq
  "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq etcd-server >/dev/null
}

load() { work "$QUORATE" bench "$@" --key-size "$KEY_SIZE" --pid "$(pids)" --json; }

# Appends a result: kind, store, members, then what the load generator says about the load "$@".
record() {
  local kind=$1 store=$2 members=$3
  shift 3
  load "$@" >"$DIR/result"
  printf '{"kind":"%s","store":"%s","members":%d,"run":%s}\n' \
    "$kind" "$store" "$members" "$(cat "$DIR/result")" >>"$RESULTS"
}

# All loads of one kind (put, range ...) with each number of clients.
measure() {
  local kind=$1 store=$2 members=$3
  shift 3
  local clients total conns endpoints
  for clients in "${CLIENTS[@]}"; do
    # Enough to see CPU time, which the kernel tells in hundredths of a second.
    if ((clients == 1)); then
      total=3000 conns=1 endpoints=$TARGET
    else
      total=30000 conns=9 endpoints=$ENDPOINTS
    fi
    [[ $store != echo ]] || total=$((4 * total))
    record "$kind" "$store" "$members" "$@" --endpoints "$endpoints" --key-space-size "$KEYS" \
      --clients "$clients" --conns "$conns" --total $((total * SCALE))
  done
}

# Starts MEMBERS members of this store. The others stay out of the way until it is stopped.
begin() {
  SERVER=$1
  rm -rf "$DIR"
  start_cluster
  ENDPOINTS=$(clients $(seq "$MEMBERS"))
  TARGET=$(client "$(leader $(seq "$MEMBERS"))")
}

restart() {
  stop_cluster
  start_cluster
  TARGET=$(client "$(leader $(seq "$MEMBERS"))")
}

fill() {
  load put --val-size "$VAL_SIZE" --endpoints "$ENDPOINTS" --clients 64 --conns 9 \
    --sequential-keys --key-space-size "$1" --total "$1" >/dev/null
}

# One turn of one store.
turn() {
  local store=$1 server=$2
  begin "$server"
  fill "$KEYS"
  restart
  measure load "$store" "$MEMBERS" range --consistency l
  measure load "$store" "$MEMBERS" range --consistency s
  measure load "$store" "$MEMBERS" put --val-size "$VAL_SIZE"
  measure load "$store" "$MEMBERS" txn --val-size "$VAL_SIZE"
  stop_cluster
}

# One turn of those who are told and those who stay.
listeners() {
  local store=$1 server=$2 spread=(--endpoints "$(clients $(seq "$MEMBERS"))" --conns 9)
  begin "$server"
  record load "$store" "$MEMBERS" watch "${spread[@]}" --clients 9 --val-size "$VAL_SIZE" \
    --key-space-size 1 --watchers 1000 --streams 100 --total $((500 * SCALE))
  # As fast as it goes, whoever puts faster has its watchers hear later.
  record load "$store" "$MEMBERS" watch "${spread[@]}" --clients 9 --val-size "$VAL_SIZE" \
    --key-space-size 1 --watchers 1000 --streams 100 --total $((200 * SCALE)) --rate 100 \
    --title "watch, 100 puts a second"
  record load "$store" "$MEMBERS" lease "${spread[@]}" --clients 64 --total $((20000 * SCALE))
  record load "$store" "$MEMBERS" lease "${spread[@]}" --clients 64 --total $((10000 * SCALE)) --grant
  stop_cluster
}

# One turn of puts over TLS, and of puts of a user whose rights are checked.
guarded() {
  local store=$1 encrypted
  encrypted=127.0.0.1:$((BASE_PORT + 5))
  EXTRA=(--auto-tls --listen-client-urls "http://$(client 1),https://$encrypted")
  MEMBERS=1
  begin "$2"
  fill "$KEYS"
  local puts=(put --val-size "$VAL_SIZE" --key-space-size "$KEYS")
  local crowd=(--clients 64 --conns 9 --total $((30000 * SCALE)))
  local alone=(--clients 1 --conns 1 --total $((3000 * SCALE)))
  record load "$store" 1 "${puts[@]}" --endpoints "$encrypted" --tls "${crowd[@]}" --title "put over TLS"
  record load "$store" 1 "${puts[@]}" --endpoints "$encrypted" --tls "${alone[@]}" --title "put over TLS"
  local ctl=("${CTL[@]}" --endpoints "$TARGET") user=(--user writer:w)
  "${ctl[@]}" user add root:r >/dev/null
  "${ctl[@]}" user grant-role root root >/dev/null
  "${ctl[@]}" user add writer:w >/dev/null
  "${ctl[@]}" role add writers >/dev/null
  "${ctl[@]}" role grant-permission writers readwrite 0 a >/dev/null
  "${ctl[@]}" user grant-role writer writers >/dev/null
  "${ctl[@]}" auth enable >/dev/null
  record load "$store" 1 "${puts[@]}" --endpoints "$TARGET" "${user[@]}" "${crowd[@]}" --title "put of a user"
  record load "$store" 1 "${puts[@]}" --endpoints "$TARGET" "${user[@]}" "${alone[@]}" --title "put of a user"
  stop_cluster
  EXTRA=()
}

# One turn of puts of large values: 1.5 GB at most, which the quota of both stores allows.
values() {
  begin "$2"
  record load "$1" 1 put --val-size 500000 --endpoints "$TARGET" --key-space-size 100 \
    --clients 16 --conns 4 --total $((750 * SCALE * SCALE)) --title "put of 500 kB"
  stop_cluster
}

floor() {
  mkdir -p "$DIR"
  ENDPOINTS=$(client 1) TARGET=$ENDPOINTS
  "$QUORATE" bench echo-server --listen "$ENDPOINTS" --val-size "$VAL_SIZE" >"$DIR/m1.log" 2>&1 &
  PID[1]=$!
  await answers_at_all
  measure load echo 1 range
  measure load echo 1 put --val-size "$VAL_SIZE"
  stop_cluster
}

answers_at_all() { "${CTL[@]}" --endpoints "$ENDPOINTS" --command-timeout 1s get key; }

# Reads of everything, beside which others put; memory; backups; a kill and a restart: with many keys.
large() {
  local store=$1 server=$2
  begin "$server"
  fill "$MANY"
  record load "$store" 1 range --everything --endpoints "$TARGET" --total 10 --title "range of $MANY"
  stop_cluster
  begin "$server"
  fill "$MILLION"
  # Memory is read a while after the last put, when what was only needed on the way is free again.
  pause 5
  record memory "$store" 1 range --endpoints "$TARGET" --key-space-size "$MILLION" --total 100
  for _ in 1 2 3; do backup "$store"; done
  beside "$store"
  kill_member 1
  local begin end
  begin=$(date +%s%N)
  start_member 1
  await healthy 1
  end=$(date +%s%N)
  printf '{"kind":"restart","store":"%s","members":1,"seconds":%s}\n' "$store" \
    "$(awk "BEGIN {print ($end - $begin) / 1e9}")" >>"$RESULTS"
  stop_cluster
}

# A backup to the disk, by the same client for both.
backup() {
  local begin end
  begin=$(date +%s%N)
  work "${CTL[@]}" --endpoints "$TARGET" snapshot save "$DIR/backup" >/dev/null
  end=$(date +%s%N)
  rm "$DIR/backup"
  printf '{"kind":"backup","store":"%s","members":1,"seconds":%s}\n' "$1" \
    "$(awk "BEGIN {print ($end - $begin) / 1e9}")" >>"$RESULTS"
}

# Puts at a steady pace: alone, and while one client reads every key again and again.
beside() {
  local puts=(record load "$1" 1 put --val-size "$VAL_SIZE" --endpoints "$TARGET" --key-space-size "$MILLION"
    --clients 16 --conns 4 --rate 1000 --total 10000)
  "${puts[@]}" --title "put among $MILLION"
  "$QUORATE" bench range --everything --endpoints "$TARGET" --total 1000000 >/dev/null 2>&1 &
  local reader=$!
  pause 1
  "${puts[@]}" --title "put beside range of $MILLION"
  kill "$reader" 2>/dev/null || true
  wait "$reader" 2>/dev/null || true
}

# Throughput of two members while the third, which was away, is sent all that it missed: as a share of
# what they do before, and of what all three do afterwards. The clients never rest.
catch_up() {
  local store=$1 last two before during after
  EXTRA=(--snapshot-count 2000)
  MEMBERS=3
  begin "$2"
  fill "$MANY"
  last=$(other_than "$(leader 1 2 3)")
  kill_member "$last"
  two=$(clients $(seq 3 | grep -v "$last"))
  local puts=("$QUORATE" bench put --key-size "$KEY_SIZE" --val-size "$VAL_SIZE" --endpoints "$two"
    --clients 64 --conns 8 --key-space-size "$MANY")
  # More entries than any of them keeps for a member that is away.
  work "${puts[@]}" --total 20000 >/dev/null
  "${puts[@]}" --total 1000000000 >/dev/null 2>&1 &
  local writer=$!
  pause 1
  before=$(rate pause "$WINDOW")
  start_member "$last"
  during=$(rate await healthy "$last")
  after=$(rate pause "$WINDOW")
  kill "$writer" 2>/dev/null || true
  wait "$writer" 2>/dev/null || true
  printf '{"kind":"catch-up","store":"%s","members":3,"share":%s,"share_of_three":%s,"seconds":%s}\n' \
    "$store" "$(over ${during% *} ${before% *})" "$(over ${during% *} ${after% *})" "${during#* }" \
    >>"$RESULTS"
  stop_cluster
  EXTRA=()
}

# Runs bench_network.sh on fresh data.
on_network() {
  rm -rf "$DIR"
  work env QUORATE="$QUORATE" BASE_PORT="$BASE_PORT" RESULTS="$RESULTS" DIR="$DIR" \
    node/scripts/bench_network.sh "$@"
}

# One turn of each store on a thin, a distant and a stalling link.
network() {
  local link name mbit rtt_ms stall_ms store
  if ! on_network check; then
    progress "skipping the network part: it needs user and network namespaces, /dev/net/tun, ip and Python 3.10"
    return
  fi
  for link in "thin 2 20 0" "distant 5 300 0" "stalling 10 20 2200"; do
    read -r name mbit rtt_ms stall_ms <<<"$link"
    for store in quorate etcd; do
      progress "a $name link: $store"
      on_network "$store" "$(server "$store")" "$mbit" "$rtt_ms" "$stall_ms"
    done
  done
}

# Revisions per second while "$@" runs, and how long that took.
rate() {
  local begin end first last
  first=$(revision) begin=$(date +%s%N)
  "$@" >/dev/null
  last=$(revision) end=$(date +%s%N)
  awk "BEGIN {s = ($end - $begin) / 1e9; print ($last - $first) / s, s}"
}

revision() {
  "${CTL[@]}" --endpoints "$TARGET" get health -w json | sed 's/.*"revision":\([0-9]*\).*/\1/'
}

over() { awk "BEGIN {print $1 / $2}"; }

# A member that is not this one.
other_than() { echo $(($1 % 3 + 1)); }

if [[ $QUORATE == "$BUILT" ]]; then
  say "Building"
  work cargo build --release -p quorate-node
fi
[[ -x $QUORATE ]] || fail "there is no program $QUORATE"
[[ $ONLY != *go* ]] || command -v "${BENCHMARK:-}" >/dev/null ||
  fail "BENCHMARK must name etcd's load generator (tools/benchmark of its source)"
[[ $ONLY != *delete* && $ONLY != *backup* ]] || command -v curl >/dev/null || fail "the delete and backup benchmarks need curl"
install_etcd
MEMBERS=3
check_ports
mkdir -p bench-data
: >"$RESULTS"

server() { if [[ $1 == etcd ]]; then echo "$ETCD"; else echo "$SUBJECT"; fi; }
progress() { printf '%4d s  %s\n' "$SECONDS" "$*" >&2; }
# Runs the function $1 for both stores in turns, round after round. $2 says what it measures.
in_turns() {
  local round store
  for round in $(seq "$ROUNDS"); do
    for store in quorate etcd; do
      progress "round $round of $ROUNDS, $2: $store"
      "$1" "$store" "$(server "$store")"
    done
  done
}
if [[ $ONLY == *loads* ]]; then
  for round in $(seq "$ROUNDS"); do
    progress "round $round of $ROUNDS: the echo"
    MEMBERS=1
    floor
    for MEMBERS in 1 3; do
      progress "round $round of $ROUNDS, $MEMBERS member(s): quorate"
      turn quorate "$SUBJECT"
      progress "round $round of $ROUNDS, $MEMBERS member(s): etcd"
      turn etcd "$ETCD"
    done
  done
fi
if [[ $ONLY == *guarded* ]]; then
  in_turns guarded "TLS and users"
fi
if [[ $ONLY == *watch* ]]; then
  for round in $(seq "$ROUNDS"); do
    for MEMBERS in 1 3; do
      for store in quorate etcd; do
        progress "round $round of $ROUNDS, $MEMBERS member(s), watchers and leases: $store"
        listeners "$store" "$(server "$store")"
      done
    done
  done
fi
if [[ $ONLY == *values* ]]; then
  MEMBERS=1
  in_turns values "large values"
fi
if [[ $ONLY == *large* ]]; then
  MEMBERS=1
  in_turns large "with $MANY and $MILLION keys"
fi
if [[ $ONLY == *catch-up* ]]; then
  in_turns catch_up "catching up a member"
fi
for part in memory history delete failover churn revisions fleet; do
  [[ $ONLY != *$part* ]] || in_turns "${part}_turn" "$part"
done
if [[ $ONLY == *backup* ]]; then
  for round in $(seq "$ROUNDS"); do
    progress "round $round of $ROUNDS, continuous backup: quorate"
    backup_cpu quorate "$SUBJECT"
    backup_memory quorate "$SUBJECT"
  done
fi
[[ $ONLY != *network* ]] || network
if [[ $ONLY == *go* ]]; then
  for MEMBERS in 1 3; do in_turns go_turn "$MEMBERS member(s), etcd's load generator"; done
fi
progress "done; raw figures in $RESULTS"

say "quorate $(git rev-parse --short HEAD 2>/dev/null || echo unknown) against $("$ETCD" --version | head -n 1)," \
  "$(nproc) cores, Linux $(uname -r), keys of $KEY_SIZE B, values of $VAL_SIZE B, medians of $ROUNDS."
say
"$QUORATE" bench compare "$RESULTS"
