#!/usr/bin/env bash
# Upgrades a cluster of each release in RELEASES, as `make upgrade`: three members on loopback, one at a time,
# while a client writes. One of them goes back and forth once. At the end every acknowledged write must be
# on every member, and a fourth one can be added.
#
#   OLD=<path>        the only binary to start from; without it, each release is built from git history
#   QUORATE=<path>    the new one; without it, that is built, too
#   BUILD_ONLY=1      only build the releases
#   BASE_PORT=24790   where the ports begin
set -euo pipefail
cd "$(dirname "$0")/../.."

RELEASES=(d2bf8e98 8d68eb8c) # 0.5.0 and 0.6.0
TARGET=$(realpath -m "${CARGO_TARGET_DIR:-target}")
BASE_PORT=${BASE_PORT:-24790}
MEMBERS=3
DIR=$(mktemp -d)
for name in ${!ETCDCTL_*} ${!ETCD_*}; do unset "$name"; done

if [[ -z ${QUORATE:-} ]]; then
  cargo build -p quorate-node
  QUORATE=$TARGET/debug/quorate
fi

# Builds commit $1, unoptimized, as the binary $2. It reuses the dependencies compiled in $TARGET.
build_release() {
  local root=$DIR/source-$1
  echo "Building release $1. This takes about a minute on two cores, once."
  mkdir -p "$(dirname "$2")"
  source .ci/release-source.sh
  unpack_release "$1" "$root"
  CARGO_INCREMENTAL=0 CARGO_BUILD_BUILD_DIR=$TARGET CARGO_TARGET_DIR=$root/target \
    cargo build --locked --manifest-path "$root/Cargo.toml" -p quorate-node
  mv "$root/target/debug/quorate" "$2.$$" # This may copy across file systems.
  mv "$2.$$" "$2"
}

if [[ -z ${OLD:-} ]]; then
  trap 'rm -rf "$DIR"' EXIT
  for release in "${RELEASES[@]}"; do
    # A release never changes, so all checkouts share its binary.
    binary=${XDG_CACHE_HOME:-$HOME/.cache}/quorate/quorate-$release
    [[ -x $binary ]] || build_release "$release" "$binary"
    [[ -n ${BUILD_ONLY:-} ]] || OLD=$binary QUORATE=$QUORATE node/scripts/upgrade.sh
  done
  exit
fi
SERVER=$OLD
CTL=("$QUORATE" ctl)

source node/scripts/cluster.sh
WRITER=
trap 'stop_all; [[ -z $WRITER ]] || stop_process "$WRITER"; rm -rf "$DIR"' EXIT

# Writes one key after the other, each until it is acknowledged, as a client's library does.
write_on() {
  trap - EXIT INT TERM HUP
  local n=0
  while [[ ! -e $DIR/enough ]]; do
    n=$((n + 1))
    until "${CTL[@]}" --endpoints "$(clients 1 2 3)" put "count/$n" "$n" >/dev/null 2>>"$DIR/writer.log"; do :; done
    echo "$n" >"$DIR/acknowledged.new"
    mv "$DIR/acknowledged.new" "$DIR/acknowledged" # A reader never sees an empty file.
  done
}

# Whether so many writes are acknowledged.
written() { (($(cat "$DIR/acknowledged") >= $1)); }

# Starts member $1 again, with the program $2, when some more writes went through the cluster as it is.
restart() {
  await written $(($(cat "$DIR/acknowledged") + 50))
  stop_process "${PID[$1]}"
  unset "PID[$1]"
  SERVER=$2
  start_member "$1"
  await healthy "$1"
  say "m$1 runs $([[ $2 == "$OLD" ]] && echo "the old version" || echo "the new version"); $(cat "$DIR/acknowledged") writes so far"
}

# The old release's tools must work on an archive that both releases have written.
check_archive() {
  local tool
  "$OLD" utl archive verify "$ETCD_BACKUP_URL" >/dev/null
  "$OLD" utl archive prune "$ETCD_BACKUP_URL" --retention 1s --yes
  for tool in "$OLD" "$QUORATE"; do
    "$tool" utl archive export "$ETCD_BACKUP_URL" "$DIR/export.db" >/dev/null
    "$tool" utl snapshot status "$DIR/export.db" -w json | grep -q "\"revision\":$REVISION," ||
      fail "$tool does not export revision $REVISION"
    rm "$DIR/export.db"
  done
  say "the old version verifies, prunes and exports the archive"
}

check_ports
export ETCD_BACKUP_URL=$DIR/archive
say "upgrading from $OLD"
start_cluster
write_on &
WRITER=$!
await test -e "$DIR/acknowledged"
for n in 1 2 3; do restart "$n" "$QUORATE"; done
say "one step back, and forth again"
restart 2 "$OLD"
restart 2 "$QUORATE"
await written $(($(cat "$DIR/acknowledged") + 50))
touch "$DIR/enough"
wait "$WRITER"
WRITER=
LAST=$(cat "$DIR/acknowledged")
for n in 1 2 3; do
  found() {
    [[ $("${CTL[@]}" --endpoints "$(client "$n")" get count/ --prefix --keys-only --consistency=s | grep -c count/) == "$LAST" ]]
  }
  await found
done
say "all $LAST writes are on every member"
await "${CTL[@]}" --endpoints "$(clients 1 2 3)" member add m4 --learner --peer-urls="http://$(peer 4)"
say "members can be changed"
REVISION=$("${CTL[@]}" --endpoints "$(client 1)" put last 1 -w fields | sed -n 's/^"Revision" : //p')
stop_all
check_archive
say "done"
