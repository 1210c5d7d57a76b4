#!/usr/bin/env bash
# Checks that `make test` goes on after each kind of failure, and lists them all. It runs in a tiny
# cargo project, because the list depends on the wording of cargo's output.
set -euo pipefail
cd "$(dirname "$0")/.."
WORK=$(mktemp -d)
trap 'rm -rf "$WORK"' EXIT
mkdir "$WORK"/{.ci,src,tests}
cp Makefile "$WORK"
cp .ci/test.sh "$WORK/.ci"
cd "$WORK"
unset CARGO_TARGET_DIR CARGO_BUILD_BUILD_DIR FEATURES MAKEFLAGS MAKELEVEL
export CARGO_TERM_COLOR=always RUST_TEST_THREADS=1

# Runs `make test`, which must exit with $1, and end with the text on standard input.
expect() {
  local expected status=0
  expected=$(cat)
  make test QUORATE_SIM_SEEDS=7 >output 2>errors || status=$?
  [[ $status == "$1" && $(<output) == *"$expected" ]] && return
  cat output errors
  printf 'error: make test exited with %s; expected %s, and this summary:\n%s\n' "$status" "$1" "$expected" >&2
  exit 1
}

printf '[package]\nname = "tiny"\nedition = "2024"\n' >Cargo.toml
touch src/lib.rs
cat >tests/simulations.rs <<'END'
mod simulations {
    #[test] fn sweep() { assert_eq!(std::env::var("QUORATE_SIM_SEEDS").unwrap(), "7"); }
}
END
cat >tests/skips.rs <<'END'
use std::io::{Write, stderr};
#[test] fn skips() {
    assert!(std::env::var("QUORATE_SIM_SEEDS").is_err());
    for line in ["a: x", "a: y", "b: x"] { writeln!(stderr(), "SKIPPED {line} cannot be run").unwrap(); }
}
#[test] #[ignore] fn ignored() {}
END
SKIPPED='tests skipped: 2, and 1 ignored by default; missing programs: x, y'
expect 0 <<<"$SKIPPED"

echo 'mod simulations { #[test] fn sweep() { panic!() } }' >tests/simulations.rs
expect 2 <<END
failed:
  --test simulations: simulations::sweep
$SKIPPED
END

cat >tests/crash.rs <<'END'
#[test] fn a_fails() { panic!() }
#[test] fn b_kills() {
    std::process::Command::new("sh").args(["-c", "kill -KILL $PPID"]).status().unwrap();
}
END
cat >src/lib.rs <<'END'
//! ```
//! panic!()
//! ```
#[test] #[should_panic] fn first() {}
#[test] fn second() { panic!() }
END
expect 2 <<END
failed:
  --test simulations: simulations::sweep
  --lib: first
  --lib: second
  --test crash: a_fails
  --test crash: exited abnormally (signal: 9, SIGKILL: kill)
  --doc: src/lib.rs - (line 1)
$SKIPPED
END

echo 'not Rust' >tests/crash.rs
expect 2 <<'END'
failed:
  --test simulations: simulations::sweep
  could not compile `tiny` (test "crash")
tests skipped: 0, and 0 ignored by default
END

echo 'not TOML' >Cargo.toml
expect 2 <<'END'
failed:
  exit status 101: cargo test --workspace --no-fail-fast --test simulations
  exit status 101: unset QUORATE_SIM_SEEDS; cargo test --workspace --no-fail-fast -- --skip simulations::
tests skipped: 0, and 0 ignored by default
END
echo "make test lists every kind of failure"
