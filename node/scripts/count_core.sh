#!/usr/bin/env bash
# What one operation costs in the core, for `make counts`: messages between members, and instructions. Prints lines
# of the form "put 3 messages 6.0". SIMULATOR is `quorate-sim`.
#
# The simulator runs the very core of the server, in one thread and without a clock: so the same program always
# gives the same counts. Of each operation it runs a plan that has it a hundred times, and one that has it never;
# the difference is what counts. Instructions are those of the members' state machines alone, and not those of
# whatever simulates and judges them.
set -euo pipefail

export QUORATE_SIM_AUDITS=0
TIMES=100
# The doors of the core (ARCHITECTURE.md, "The life of one put"). All that they call is counted, too. None of them
# may call another, and each must be there by its name: generic functions may be inlined into the simulator.
DOORS=(
  'quorate_core::member::Member::handle'
  'quorate_core::member::Member::flush'
  'quorate_core::wal::plan::Wal::plan'
  'quorate_core::store::apply::*::dispatch'
  'quorate_core::store::apply::*::resume'
  'quorate_core::watch::actor::WatchActor::step'
  'quorate_core::router::route::Route::read_store'
)
DIR=$(mktemp -d)
trap 'rm -rf "$DIR"' EXIT

# A calm cluster of $1 members. Its only client talks to member 1, which leads. It does what the lines of $2 say,
# and then $3 again and again, if that is anything.
plan() {
  cat <<PLAN
quorate plan 4
members $1
clients 1
duration 6s
require-success on
client-failover off
heartbeat-interval 400ms
election-timeout 2s
latency 500us
scheduling-delay 50us
disk-write-latency 50us
fsync-latency 500us
wal-segment-bytes 65536
compaction-batch 1000
trailing-entries 1000
backend-batch-interval 100ms
backend-sync-interval 1s
op 1 client 0 think 5s move-leader 1
PLAN
  local number=2 line
  while read -r line; do
    echo "op $((number++)) client 0 think 1ms $line"
  done < <(echo "$2"; [[ -z $3 ]] || for ((n = 0; n < TIMES; n++)); do echo "$3"; done)
}

# Runs a plan. What it counted ends up in a file beside it.
run() {
  local doors=("${DOORS[@]/#/--toggle-collect=}")
  valgrind --tool=callgrind --callgrind-out-file=/dev/null "${doors[@]}" \
    "$SIMULATOR" sweep --plan "$1" --seeds 1 --engine madsim --counters >"$1.out" 2>&1 || { tail -n 20 "$1.out" >&2; return 1; }
  awk '/^ *messages sent / {messages = $NF} /Collected :/ {print messages, $NF}' "$1.out" >"$1.counts"
}

declare -A OPERATION=(
  [none]=''
  [put]='put k1 size 256'
  [get]='range k1'
  [txn]='txn if version k1 != 0 then put k1 size 256 end'
  [keep-alive]='keep-alive l1'
  [none-watched]=''
  [put-watched]='put k1 size 256'
)
FIRST=$'put k1 size 256\ngrant l1 ttl 1000'
WATCHERS=$(for _ in {1..10}; do echo 'watch s1 k1'; done)

plans=()
for operation in "${!OPERATION[@]}"; do
  first=$FIRST
  [[ $operation != *-watched ]] || first+=$'\n'$WATCHERS
  for members in 1 3; do
    plan "$members" "$first" "${OPERATION[$operation]}" >"$DIR/$operation.$members"
    plans+=("$DIR/$operation.$members")
  done
done
# Two at a time: what is counted does not depend on how fast it goes.
for ((n = 0; n < ${#plans[@]}; n += 2)); do
  run "${plans[n]}" &
  run "${plans[n + 1]}"
  wait $!
done

# Prints the cost of the operation $1, which was done $2 times in the plan $3, and not in $4. With $5 and $6, what
# these two differ by is no part of it.
tell() {
  local of=$1 times=$2 members
  shift 2
  for members in 1 3; do
    paste "${@/%/.$members.counts}" | awk -v of="$of $members" -v times="$times" '{
      printf "%s messages %.1f\n", of, ($1 - $3 - ($5 - $7)) / times
      printf "%s instructions %.0f\n", of, ($2 - $4 - ($6 - $8)) / times
    }'
  done
}
cd "$DIR"
for operation in put get txn keep-alive; do tell "$operation" "$TIMES" "$operation" none; done
tell event $((10 * TIMES)) put-watched none-watched put none
