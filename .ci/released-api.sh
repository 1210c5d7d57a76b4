#!/usr/bin/env bash
# Type-checks the integration tests, benchmarks and examples of release 0.2.0 against today's libraries.
# Unlike `make api`, it notices changed types, but only in the items that they use.
# Arguments go to `cargo build`.
#
# It calls rustc as `cargo check` does, with the libraries that `make test` has built. A separate cargo
# workspace would resolve other features and compile every dependency again.
set -euo pipefail
cd "$(dirname "$0")/.."

RELEASE=6e98bee4
WORK=$(mktemp -d)
trap 'rm -rf "$WORK"' EXIT
git archive "$RELEASE" | tar -x -C "$WORK"
cargo build --workspace --lib --tests --message-format=json-render-diagnostics "$@" >"$WORK/artifacts.json"

libraries() {
  jq -r --arg crate "$1" 'select(.target.name == $crate) | .filenames[]? | select(endswith(".rlib"))' \
    "$WORK/artifacts.json"
}

flags=(--edition 2024 --emit metadata --out-dir "$WORK" --cfg madsim --cap-lints allow)
flags+=(-L "dependency=${CARGO_TARGET_DIR:-target}/debug/deps")
for crate in quorate_{checks,core,play,reached,sim,worlds} \
  bytes crc32c insta madsim mimalloc proptest prost serde serde_json tempfile; do
  # Build scripts have their own copies of some libraries. Take the one whose hash the simulator refers to.
  mapfile -t candidates < <(libraries "$crate")
  library=${candidates[0]:?cargo did not build $crate}
  for candidate in "${candidates[@]}"; do
    if grep -qF "$(basename "${candidate##*-}" .rlib)" "$(libraries quorate_sim)"; then library=$candidate; fi
  done
  flags+=(--extern "$crate=$library")
done

shopt -s nullglob
for root in "$WORK"/{core,sim,sim/play,jepsen-like-checks}/{tests,benches,examples}/{*,*/main}.rs; do
  echo "Checking ${root#"$WORK/"} of $RELEASE"
  env CARGO_MANIFEST_DIR=. CARGO_BIN_EXE_quorate-sim=. CARGO_PKG_NAME=released rustc --test "${flags[@]}" "$root"
done
