#!/usr/bin/env bash
# Uses what `make dist` has made as somebody does who has nothing else: unpacked outside of the checkout,
# and the image's program in a root directory that holds only the image.
set -euo pipefail
cd "$(dirname "$0")/../.."

NAME=$(cd dist && printf '%s\n' quorate-*-linux-"${ARCH:-amd64}".tar.gz | tail -1)
NAME=${NAME%.tar.gz}
PLACE=$(mktemp -d)
MEMBER=
finish() {
  [ -z "$MEMBER" ] || kill "$MEMBER" 2>/dev/null || true
  rm -rf "$PLACE"
}
trap finish EXIT
tar -C "$PLACE" -xzf "dist/$NAME.tar.gz"
mkdir "$PLACE/image" "$PLACE/root"
tar -C "$PLACE/image" -xf "dist/$NAME.oci.tar"
cd "$PLACE"
for name in $(env | sed -n 's/^\(ETCD[A-Z0-9_]*\)=.*/\1/p'); do unset "$name"; done

PORT=${PORT:-23900}
URL=http://127.0.0.1:$PORT PEER=http://127.0.0.1:$((PORT + 1))

fail() { echo "$*" >&2; exit 1; }

# Starts a member with the command "$@", and waits until it serves a write and a read.
start_member() {
  "$@" --listen-client-urls "$URL" --advertise-client-urls "$URL" \
    --listen-peer-urls "$PEER" --initial-advertise-peer-urls "$PEER" --initial-cluster "default=$PEER" 2>log &
  MEMBER=$!
  for _ in $(seq 100); do
    "$NAME/etcdctl" --endpoints "$URL" put key value >/dev/null 2>&1 && break
    kill -0 "$MEMBER" 2>/dev/null || fail "$(<log)"
    sleep 0.2
  done
  [ "$("$NAME/etcdctl" --endpoints "$URL" get key --print-value-only)" = value ] || fail "$(<log)"
}

stop_member() {
  kill "$MEMBER"
  wait "$MEMBER"
  MEMBER=
}

start_member "$NAME/etcd" --data-dir data
"$NAME/etcdctl" --endpoints "$URL" snapshot save backup >/dev/null
"$NAME/etcdutl" snapshot status backup
stop_member

# The layer is the one that the manifest names, and that is the one that the index names.
digest() { sed 's/.*"layers":\[//; s/.*"manifests":\[//' "$1" | grep -o 'sha256:[0-9a-f]*' | head -1 | tr : /; }
MANIFEST=image/blobs/$(digest image/index.json)
LAYER=image/blobs/$(digest "$MANIFEST")
(cd image/blobs/sha256 && sha256sum -- * | awk '$1 != $2 {exit 1}')
tar -C root -xzf "$LAYER"
if [ "$(id -u)" != 0 ] && ! unshare --map-root-user true; then
  echo "$NAME.tar.gz works. SKIPPED: running the image needs root or user namespaces"
  exit
fi
CONFIG=image/blobs/$(grep -o 'sha256:[0-9a-f]*' "$MANIFEST" | head -1 | tr : /)
IFS=, read -ra VARIABLES < <(sed -n 's/.*"Env":\[\([^]]*\)\].*/\1/p' "$CONFIG" | tr -d '"')
IN_IMAGE=(env -i "${VARIABLES[@]}" "$(PATH=$PATH:/usr/sbin command -v chroot)" root)
[ "$(id -u)" = 0 ] || IN_IMAGE=(unshare --map-root-user "${IN_IMAGE[@]}")
"${IN_IMAGE[@]}" etcd --version | grep -q 'Quorate Version'

start_member "${IN_IMAGE[@]}" etcd
[ -d root/var/lib/quorate/data/member ] || fail "the image does not use its default data directory"
stop_member
start_member "${IN_IMAGE[@]}" etcd --data-dir=/var/lib/etcd # As in kubeadm's manifest.
[ -d root/var/lib/etcd/member ] || fail "the image ignores --data-dir"

# The host's NSS modules crash a static binary. This name resolves only if the binary ignores the list of them.
mkdir root/etc
echo '127.0.0.1 member.test' >root/etc/hosts
echo 'hosts: myhostname resolve' >root/etc/nsswitch.conf
"${IN_IMAGE[@]}" etcdctl --endpoints "member.test:$PORT" get key >/dev/null ||
  fail "the static binary tries to load NSS modules"
stop_member
echo "$NAME works"
