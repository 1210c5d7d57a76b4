# shellcheck shell=bash
# Operations on a large store, and measurements of their time and anonymous memory. Source it after
# cluster.sh. Anonymous memory excludes mapped files, which the kernel can evict. Linux only.

# Runs a slow client command on member 1.
slow_ctl() { "${CTL[@]}" --endpoints "$(client 1)" --command-timeout 1h "$@"; }

now_ms() { echo $(($(date +%s%N) / 1000000)); }

# Prints the anonymous memory of process $1 in MiB. Fails if the process has exited.
anonymous_mib() {
  awk '$1 == "RssAnon:" {print $2 / 1024; found = 1} END {exit !found}' "/proc/$1/status" 2>/dev/null
}

# Runs a command while sampling process $1. Sets ELAPSED_MS and PEAK_MIB.
observe() {
  local pid=$1 start sampler
  shift
  start=$(now_ms)
  while anonymous_mib "$pid"; do sleep 0.05; done >"$DIR/samples" &
  sampler=$!
  "$@" >/dev/null
  ELAPSED_MS=$(($(now_ms) - start))
  kill "$sampler" 2>/dev/null || true
  wait "$sampler" 2>/dev/null || true
  anonymous_mib "$pid" >>"$DIR/samples" || true
  PEAK_MIB=$(sort -g "$DIR/samples" | tail -n 1)
  [[ -n $PEAK_MIB ]] || fail "process $pid exited before its memory was sampled: use a larger store"
}

# Writes $1 keys with values of 4 kB. Further arguments go to the load generator.
load_4kb_values() {
  work "$QUORATE" bench put --endpoints "$(client 1)" --clients 64 --conns 4 --val-size 4000 \
    --sequential-keys --key-space-size "$1" --total "$1" "${@:2}" >"$DIR/load" ||
    fail "the load failed: $(cat "$DIR/load")"
}

# A client that is started earlier would add its reconnection backoff to the measured time.
listens() { (exec 3<>"/dev/tcp/$(client "$1" | tr : /)"); }
serves() { listens "$1" && healthy "$1"; }

# Kills member 1, and observes it from its restart to its first linearizable read.
observe_restart() {
  kill_member 1
  start_member 1
  AWAIT_SECONDS=3600 observe "${PID[1]}" await serves 1
}

has_marker() {
  listens 2 && [[ -n $("${CTL[@]}" --endpoints "$(client 2)" get marker --consistency s) ]]
}

catch_up_learner() {
  AWAIT_SECONDS=3600 await has_marker
  pause 5 # It may serve reads before it has persisted the snapshot.
}

# Adds member 2 as a learner, and observes it until 5 s after it has the latest write.
observe_learner() {
  slow_ctl put marker latest >/dev/null
  await slow_ctl member add m2 --learner --peer-urls "http://$(peer 2)"
  local EXTRA=("${EXTRA[@]}" --initial-cluster-state existing)
  MEMBERS=2 start_member 2
  observe "${PID[2]}" catch_up_learner
  ELAPSED_MS=$((ELAPSED_MS - 5000))
}

await_restore() { wait "$WORKER" || fail "the restore failed: $(tail -n 5 "$DIR/restore.log")"; }

# Observes the tool "$@" while it restores $DIR/backup, then deletes the backup and the result.
observe_restore() {
  "$@" snapshot restore "$DIR/backup" --data-dir "$DIR/restored" >"$DIR/restore.log" 2>&1 &
  WORKER=$!
  observe "$WORKER" await_restore
  WORKER=
  rm -rf "$DIR/backup" "$DIR/restored"
}
