# shellcheck shell=bash
# Sourced, at the root of the checkout, by `make upgrade`, which compiles earlier releases.

# Unpacks commit $1 as the workspace $2, so that it can reuse the current source's compiled dependencies.
# Cargo identifies a workspace's crates by relative path, so the release's crates go into a subdirectory:
# otherwise their artifacts would replace those of the current source.
unpack_release() {
  mkdir -p "$2/$1"
  git archive "$1" | tar -x -C "$2/$1" ||
    { echo "commit $1 is not in this clone: fetch all of its history" >&2; exit 2; }
  mv "$2/$1"/Cargo.{toml,lock} "$2"
  sed -i -E -e "/^members/s|\"([^\"]+)\"|\"$1/\1\"|g" -e "s|path = \"|&$1/|" \
    -e '/^\[profile/,$d' "$2/Cargo.toml"
  # Dependencies are reused only with the profiles of the current Cargo.toml.
  sed -n -e '/^quorate-/d' -e '/^\[profile/,$p' Cargo.toml >>"$2/Cargo.toml"
}
