#!/bin/sh
# Builds the playground into target/play/index.html, and serves it on loopback (PORT=8000; ONCE=1: only builds).
# PLAY=program puts the page together; without it that program is built, too.
#
# The core is built for browsers with its planted bugs, which one can switch on there. That needs the standard
# library for wasm32-unknown-unknown: rustup's, or one made from Debian's sources of it.
set -eu
cd "$(dirname "$0")/../.."
TARGET=${CARGO_TARGET_DIR:-target}
WASM=wasm32-unknown-unknown

cargo build -q -p quorate-bugs
build() {
  # The empty RUSTFLAGS drops --cfg madsim, because madsim does not compile for browsers.
  RUSTFLAGS='' "$TARGET/debug/quorate-bugs" cargo build --profile play --target $WASM -p quorate-play --lib "$@"
}

linker=$(ls /usr/bin/wasm-ld /usr/bin/wasm-ld-* 2>/dev/null | tail -1 || true)
if [ -d "$(rustc --print target-libdir --target $WASM)" ]; then
  build
elif [ -d /usr/lib/rustlib/src/rust/library ] && [ -n "$linker" ]; then
  # Without its default features, the standard library omits the crates for backtraces.
  RUSTC=/usr/bin/rustc RUSTC_BOOTSTRAP=1 CARGO_TARGET_WASM32_UNKNOWN_UNKNOWN_LINKER=$linker \
    build -Zbuild-std=std,panic_abort -Zbuild-std-features=
else
  echo "error: Rust cannot build for browsers here. Try: rustup target add $WASM" >&2
  echo "On Debian without rustup's servers: apt-get install rustc-web rust-web-src lld-19" >&2
  exit 2
fi
[ -n "${ONCE:-}" ] || set -- --port "${PORT:-8000}"
[ -n "${PLAY:-}" ] || cargo build -p quorate-play --no-default-features --bin quorate-play
exec "${PLAY:-$TARGET/debug/quorate-play}" --core "$TARGET/planted/$WASM/play/quorate_play.wasm" --out "$TARGET/play" "$@"
