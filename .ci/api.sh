#!/usr/bin/env bash
# `make api`: fails if a public item of a library crate was removed or changed since the last release.
#
# cargo-semver-checks would document each crate in a workspace of its own, without Cargo.lock and
# `--cfg madsim`. So this script documents both whole workspaces, and passes it the results.
set -euo pipefail
cd "$(dirname "$0")/.."

RELEASE=d2bf8e98
CHECKER_VERSION=0.51.0
TARGET=$(realpath -m "${CARGO_TARGET_DIR:-target}")
# Neither the checker nor a release changes, so all checkouts share them.
CACHE=${XDG_CACHE_HOME:-$HOME/.cache}/quorate
CHECKER=$CACHE/cargo-semver-checks-$CHECKER_VERSION
BASELINE=$CACHE/api-$RELEASE-$(rustc --version | cut -d ' ' -f 2)
WORK=$(mktemp -d)
trap 'rm -rf "$WORK"' EXIT

if [[ ! -x $CHECKER/bin/cargo-semver-checks ]]; then
  echo "Installing cargo-semver-checks $CHECKER_VERSION in $CHECKER. This takes about 7 minutes on two cores, once."
  CARGO_PROFILE_DEV_DEBUG=false cargo install --quiet --locked --debug --root "$CHECKER" \
    --target-dir "$WORK/checker" "cargo-semver-checks@$CHECKER_VERSION"
fi

# rustdoc's JSON output is unstable. Enabling it for rustc too would rebuild the dependencies.
cat >"$WORK/rustdoc" <<'END'
#!/bin/sh
RUSTC_BOOTSTRAP=1 exec rustdoc -Z unstable-options --output-format json --document-hidden-items --cap-lints allow "$@"
END
chmod +x "$WORK/rustdoc"

# Writes the API of each library in workspace $1 to directory $2.
document() {
  RUSTDOC=$WORK/rustdoc CARGO_BUILD_BUILD_DIR=$TARGET CARGO_TARGET_DIR=$WORK/target \
    cargo doc --quiet --locked --manifest-path "$1/Cargo.toml" --workspace --lib --no-deps --document-private-items
  mkdir -p "$2.part"
  mv "$WORK"/target/doc/*.json "$2.part"
  mv "$2.part" "$2"
}

.cargo/build.sh checks
if [[ ! -d $BASELINE ]]; then
  echo "Documenting release $RELEASE"
  source .ci/release-source.sh
  unpack_release "$RELEASE" "$WORK/release"
  CARGO_INCREMENTAL=0 document "$WORK/release" "$BASELINE"
fi
document . "$WORK/current"

status=0
for baseline in "$BASELINE"/*.json; do
  echo "Checking $(basename "$baseline" .json) against $RELEASE"
  "$CHECKER/bin/cargo-semver-checks" semver-checks --release-type minor \
    --baseline-rustdoc "$baseline" --current-rustdoc "$WORK/current/$(basename "$baseline")" || status=1
done
exit $status
