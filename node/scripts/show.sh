#!/usr/bin/env bash
# The demo behind `make run`: starts three members on loopback, kills the leader and restarts it.
# It prints each command before running it, and fails on an unexpected result. The cluster then runs
# until Ctrl-C. This script and cluster.sh must work with the bash 3.2 and BSD utilities of macOS.
#
#   ONCE=1          stop after the demo
#   RELEASE=1       build an optimized binary
#   BASE_PORT=2379  clients use BASE_PORT, +10 and +20; each peer port is one higher
#   QUORATE=<path>  use this binary instead of building one
#   SERVER=etcd     run another server with Quorate's client
set -euo pipefail
cd "$(dirname "$0")/../.."

BASE_PORT=${BASE_PORT:-2379}
if [[ -n ${RELEASE:-} ]]; then
  BUILT=${CARGO_TARGET_DIR:-target}/release/quorate
  BUILD=(cargo build --release -p quorate-node)
else
  BUILT=${CARGO_TARGET_DIR:-target}/debug/quorate
  BUILD=(cargo build --config .cargo/unoptimized.toml --workspace --bin quorate)
fi
[[ -z ${QUORATE:-} ]] || BUILT=
QUORATE=${QUORATE:-$BUILT}
SERVER=${SERVER:-$QUORATE}
CTL=("$QUORATE" ctl)
DIR=data
MEMBERS=3
OWNER=$DIR/.quorate-show # says that the directory is ours, and which process uses it
# A variable meant for another client must not reach ours.
for name in ${!ETCDCTL_*} ${!ETCD_*}; do unset "$name"; done

source node/scripts/cluster.sh

step() { printf '\n--- %s\n' "$*"; }

# Quotes a command as one would type it.
quote() {
  local line='' apostrophe="'\\''"
  for word in "$@"; do
    [[ $word =~ ^[[:alnum:]_.,:/=@-]+$ ]] || word="'${word//\'/$apostrophe}'"
    line+=" $word"
  done
  say "${line# }"
}

show() { say "\$ $(quote "$@")"; }

# Prints a command, runs it and prints what it says.
run() {
  show "$@"
  work "$@"
}

# The same, and the output must be this.
expect() {
  local wanted=$1 seen
  shift
  show "$@"
  seen=$("$@")
  say "$seen"
  [[ $seen == "$wanted" ]] || fail "expected: $wanted"
}

start() {
  start_member "$1"
  say "$(show "${COMMAND[@]}") &"
}

claim_directory() {
  if [[ -e $DIR && ! -e $OWNER ]]; then
    [[ -d $DIR && -z $(ls -A "$DIR") ]] || fail "./$DIR was not created by this demo: move or remove it"
  fi
  local user
  user=$(cat "$OWNER" 2>/dev/null || true)
  # The process ID may have been reused. Without `ps`, assume that it was not.
  if [[ $user != "$$" ]] && kill -0 "$user" 2>/dev/null &&
    [[ $(ps -o args= -p "$user" 2>/dev/null || echo show.sh) == *show.sh* ]]; then
    fail "./$DIR is in use by another demo (process $user)"
  fi
  rm -rf "$DIR"
  mkdir -p "$DIR"
  echo $$ >"$OWNER"
}

writable() { "${CTL[@]}" --endpoints "$1" --command-timeout 1s put probe ok; }

# Whether every member has told its name.
published() { ! "${CTL[@]}" --endpoints "$ALL" member list | grep -q unstarted; }

# Whether all members have applied the same entries.
level() {
  local indexes
  indexes=$("${CTL[@]}" --endpoints "$ALL" endpoint status | awk -F', ' '{print $13}')
  [[ $(wc -l <<<"$indexes") -eq $MEMBERS && $(sort -u <<<"$indexes" | wc -l) -eq 1 ]]
}

check_ports
if [[ $QUORATE == "$BUILT" ]]; then
  step "Build"
  [[ -n ${RELEASE:-} ]] ||
    say "This demo uses a debug build, which compiles faster and runs slower. For benchmarks, use RELEASE=1."
  work "${BUILD[@]}"
fi
[[ -x $QUORATE ]] || fail "$QUORATE is not an executable file"
claim_directory
ALL=$(clients 1 2 3)

step "Start three members; data and logs are in ./$DIR"
for n in 1 2 3; do start "$n"; done
await healthy 1 2 3
await published
run "${CTL[@]}" --endpoints "$ALL" member list

step "Write through one member, read through another"
expect OK "${CTL[@]}" --endpoints "$(client 1)" put greeting hello
expect $'greeting\nhello' "${CTL[@]}" --endpoints "$(client 2)" get greeting

step "Find the leader (column 9: is leader, 12: Raft index, 13: applied index)"
run "${CTL[@]}" --endpoints "$ALL" endpoint status
FIRST=$(leader 1 2 3)
[[ -n $FIRST ]] || fail "the cluster has no leader"
LEFT=$(clients $((FIRST % 3 + 1)) $(((FIRST + 1) % 3 + 1)))
say "The leader is m$FIRST."
PAGE=http://$(client $((FIRST % 3 + 1)))/ui
say "Open $PAGE in a browser to watch the failover."
if [[ -z ${ONCE:-} && -t 0 && -t 1 ]]; then
  read -r -t 30 -p "Press Enter to kill the leader, or wait 30 s. " || echo
fi

step "Kill the leader"
GONE=${PID[$FIRST]}
unset "PID[$FIRST]"
disown "$GONE" # Otherwise bash reports the signal.
run kill -KILL "$GONE"
TIMEFORMAT='Writes paused for %3R s. The election timeout is 1 s.'
{ time await writable "$LEFT"; } 2>&1

step "Two of three members are a quorum: no data is lost, and writes continue"
expect $'greeting\nhello' "${CTL[@]}" --endpoints "$LEFT" get greeting
expect OK "${CTL[@]}" --endpoints "$LEFT" put greeting "still here"
expect $'greeting\nstill here' "${CTL[@]}" --endpoints "$LEFT" get greeting
run "${CTL[@]}" --endpoints "$LEFT" status || true # A degraded cluster exits with 8.
[[ -n ${ONCE:-} ]] || pause 5 # Time to see that on the page.

step "Restart m$FIRST and wait until it has caught up"
start "$FIRST"
await healthy "$FIRST"
await level
run "${CTL[@]}" --endpoints "$ALL" endpoint status
say "All three have applied the same entries. A serializable read returns the local data of m$FIRST:"
expect $'greeting\nstill here' "${CTL[@]}" --endpoints "$(client "$FIRST")" get greeting --consistency=s

if [[ -n ${ONCE:-} ]]; then
  stop_all
  step "Done: all members have stopped"
  exit 0
fi
step "The cluster runs until you press Ctrl-C. Try these in another terminal:"
cat <<END
  $(quote "${CTL[@]}") --endpoints $ALL put key value
  $(quote "${CTL[@]}") --endpoints $ALL get key
  ETCDCTL_API=3 etcdctl --endpoints $ALL endpoint status -w table
  $(quote "${CTL[@]}") --endpoints $ALL status
  kill -STOP ${PID[$FIRST]}; sleep 10; kill -CONT ${PID[$FIRST]}    # and watch $PAGE
END
trap 'stop_all; say "All members have stopped."; exit 0' INT
while check_running; do pause 1; done
