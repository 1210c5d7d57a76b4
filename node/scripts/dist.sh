#!/usr/bin/env bash
# Makes what can be installed elsewhere: `make dist`.
#
#   dist/quorate-VERSION-linux-ARCH.tar.gz    one program under its four names, the files of node/packaging, the manual
#   dist/quorate-VERSION-linux-ARCH.oci.tar   the same program as a container image: an archive in OCI's layout
#
#   ARCH=amd64   or arm64, which needs its Rust target and C compiler (aarch64-linux-gnu-gcc)
#   PGO=1        the program of `.cargo/pgo.sh`, which must run on this machine
#   DIST_DEBUG=1 package a debug build, to test the packaging quickly
#   DIST_PROGRAM=<path>  package this binary as it is, and build nothing
#
# The program is static: it runs on any distribution, and in a container that holds nothing else. Equal
# commits and tools make equal archives, except with PGO=1: no two runs count the same.
set -euo pipefail
cd "$(dirname "$0")/../.."

ARCH=${ARCH:-amd64}
case $ARCH in
  amd64) TARGET=x86_64-unknown-linux-gnu ;;
  arm64)
    TARGET=aarch64-unknown-linux-gnu
    export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc
    ;;
  *) echo "ARCH=$ARCH: amd64 or arm64" >&2; exit 2 ;;
esac
if ! [ -d "$(rustc --print sysroot)/lib/rustlib/$TARGET" ]; then
  echo "there is no Rust for $TARGET here: rustup target add $TARGET" >&2
  exit 1
fi
if [ -n "${DIST_PROGRAM:-}" ]; then
  PROGRAM=$DIST_PROGRAM
elif [ -z "${PGO:-}" ]; then
  source .cargo/whole.sh
  # Only the final link is static, so the libraries are shared with other builds of the same profile.
  build=(--locked -p quorate-node --bin quorate --features "${FEATURES:-}")
  PROGRAM=debug/quorate
  [ -n "${DIST_DEBUG:-}" ] || build+=(--release) PROGRAM=release/quorate
  [ "$TARGET" = "$(rustc --print host-tuple)" ] || build+=(--target "$TARGET") PROGRAM=$TARGET/$PROGRAM
  OUTPUT=${CARGO_TARGET_DIR:-target}
  CARGO_BUILD_BUILD_DIR=$OUTPUT cargo rustc --target-dir "$OUTPUT/dist" "${build[@]}" \
    -- -C target-feature=+crt-static
  PROGRAM=$OUTPUT/dist/$PROGRAM
elif [ "$TARGET" = "$(rustc --print host-tuple)" ]; then
  PROGRAM=$(RUSTFLAGS='' .cargo/pgo.sh quorate) # Nothing that is only right for this machine.
else
  echo "PGO=1 runs the program, and this machine is no ARCH=$ARCH" >&2
  exit 2
fi

VERSION=$(cargo pkgid -p quorate-node | sed 's/.*[@#]//')
EPOCH=$(git log -1 --format=%ct 2>/dev/null || echo 0)
NAME=quorate-$VERSION-linux-$ARCH
WORK=$(mktemp -d)
trap 'rm -rf "$WORK"' EXIT
mkdir -p dist

# Packs the files of a directory in the same way each time.
pack() {
  tar -C "$1" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$EPOCH" -c "${@:2}"
}

# One program under all names.
names() {
  install -D -m 755 "$WORK/program" "$1/quorate"
  for name in etcd etcdctl etcdutl; do ln -s quorate "$1/$name"; done
}

cp "$PROGRAM" "$WORK/program"
"${OBJCOPY:-objcopy}" --strip-debug "$WORK/program" 2>/dev/null || true # That of another machine may be missing.
names "$WORK/$NAME"
install -m 755 node/packaging/quorate-certs "$WORK/$NAME"
install -m 644 node/packaging/{quorate.service,quorate-verify.{service,timer},alerts.yml,statefulset.yaml} \
  LICENSE SECURITY.md CHANGELOG.md "$WORK/$NAME"
install -D -m 644 -t "$WORK/$NAME/docs" docs/*.md docs/growth.svg
pack "$WORK" "$NAME" | gzip -n >"dist/$NAME.tar.gz"

# The image: a layer, a configuration that names it, a manifest that names both, and the index. Each is a
# blob whose name is its own hash.
BLOBS=$WORK/image/blobs/sha256
mkdir -p "$BLOBS" "$WORK/root"
names "$WORK/root/usr/local/bin"
install -d -m 700 "$WORK/root/var/lib/quorate"

# Adds a file as a blob; prints its hash and size as a descriptor of this type.
blob() {
  local sum size
  sum=$(sha256sum "$2" | cut -d' ' -f1) size=$(stat -c %s "$2")
  cp "$2" "$BLOBS/$sum"
  printf '{"mediaType":"application/vnd.oci.image.%s","digest":"sha256:%s","size":%s}' "$1" "$sum" "$size"
}

pack "$WORK/root" usr var >"$WORK/layer.tar"
gzip -n <"$WORK/layer.tar" >"$WORK/layer.tar.gz"
LAYER=$(blob layer.v1.tar+gzip "$WORK/layer.tar.gz")
CREATED=$(date -u -d "@$EPOCH" +%FT%TZ)
cat >"$WORK/config" <<END
{"created":"$CREATED","architecture":"$ARCH","os":"linux",
"config":{"Env":["PATH=/usr/local/bin","QUORATE_DEFAULT_DATA_DIR=/var/lib/quorate/data"],"Entrypoint":["/usr/local/bin/quorate"],
"ExposedPorts":{"2379/tcp":{},"2380/tcp":{}},"Volumes":{"/var/lib/quorate":{}},"WorkingDir":"/var/lib/quorate"},
"rootfs":{"type":"layers","diff_ids":["sha256:$(sha256sum "$WORK/layer.tar" | cut -d' ' -f1)"]}}
END
CONFIG=$(blob config.v1+json "$WORK/config")
printf '{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json","config":%s,"layers":[%s]}' \
  "$CONFIG" "$LAYER" >"$WORK/manifest"
MANIFEST=$(blob manifest.v1+json "$WORK/manifest")
printf '{"schemaVersion":2,"manifests":[%s]}' \
  "${MANIFEST%\}},\"annotations\":{\"org.opencontainers.image.ref.name\":\"$VERSION\",\"io.containerd.image.name\":\"localhost/quorate:$VERSION\"}}" >"$WORK/image/index.json"
printf '{"imageLayoutVersion":"1.0.0"}' >"$WORK/image/oci-layout"
pack "$WORK/image" oci-layout index.json blobs >"dist/$NAME.oci.tar"
ls -l dist/"$NAME"*
