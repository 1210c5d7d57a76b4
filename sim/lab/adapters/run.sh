#!/usr/bin/env bash
# Builds the adapter of a library, and runs `quorate-lab` on it with the options that the library needs.
#
#   run.sh raft-rs|etcd|pysyncobj[==VERSION] [arguments of quorate-lab]
#
# etcd needs Debian's golang-go and golang-etcd-server-dev. The others download their library.
set -euo pipefail
adapters=$(cd "$(dirname "$0")" && pwd)
built=${CARGO_TARGET_DIR:-$adapters/../../../target}/adapters
mkdir -p "$built"
built=$(cd "$built" && pwd)
library=${1:-}

case $library in
  raft-rs)
    cargo build --quiet --locked --manifest-path "$adapters/raft-rs/Cargo.toml" --target-dir "$built"
    options=(--blocking-writes --exit-after-removal)
    command=("$built/debug/lab-raft-rs")
    ;;
  etcd)
    (cd "$adapters/etcd" && GO111MODULE=off GOPATH=/usr/share/gocode go build -o "$built/etcd" .)
    options=(--blocking-writes --exit-after-removal)
    # A node does one thing at a time, and further threads only slow it down.
    command=(env GOMAXPROCS=1 "$built/etcd")
    ;;
  pysyncobj | pysyncobj==*)
    [ "$library" != pysyncobj ] || library=pysyncobj==0.3.17
    if ! [ -e "$built/$library/installed" ]; then
      python3 -m venv --clear "$built/$library"
      "$built/$library/bin/pip" install --quiet --disable-pip-version-check "$library" >&2
      touch "$built/$library/installed"
    fi
    options=(--ordered-links --blocking-writes)
    [[ " $* " = *" --stage"* ]] || options+=(--stage "1,2,3")
    command=("$built/$library/bin/python" "$adapters/pysyncobj/adapter.py")
    ;;
  *)
    echo "usage: $0 raft-rs|etcd|pysyncobj[==VERSION] [arguments of quorate-lab]" >&2
    exit 2
    ;;
esac
exec quorate-lab "${options[@]}" "${@:2}" -- "${command[@]}"
