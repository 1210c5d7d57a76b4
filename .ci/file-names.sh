#!/usr/bin/env bash
# Checks that file names reach programs unchanged through make, whatever characters they contain.
# It runs the Makefile and the scripts in a copy, with stand-ins that record their arguments.
set -euo pipefail
cd "$(dirname "$0")/.."
WORK=$(mktemp -d)
trap 'rm -rf "$WORK"' EXIT
cp --parents -r Makefile node/scripts sim/fuzz/fuzz.sh "$WORK"
cd "$WORK"

stand_in() {
  mkdir -p -- "$(dirname -- "$1")"
  cat >"$WORK/stand-in" <<'END'
#!/bin/sh
printf '%s\n' "$0" "$@" "FUZZ_INPUT=${FUZZ_INPUT:-}" >>"$RECORD_FILE"
END
  install -- "$WORK/stand-in" "$1"
}
for program in bin/cargo target/debug/{quorate-lab,quorate-chaos,torment}; do stand_in "$program"; done
mkdir -p core/tests jepsen-like-checks/tests sim/tests node/server/src
echo 'Fuzz::new("wal")' | tee core/tests/fuzz.rs >node/server/src/fuzz.rs

# These would start members. They only record the environment, in which they get their file names.
for script in bench check_dist counts dist kubernetes show upgrade; do
  printf '#!/bin/sh\nenv >>"%s"\n' "$WORK/record" >"node/scripts/$script.sh"
done

# Runs make with the remaining arguments. A stand-in must record the line $1.
expect() {
  : >record
  env -i PATH="$WORK/bin:$PATH" HOME="$WORK/my home" RECORD_FILE="$WORK/record" ${INHERITED:+"$INHERITED"} \
    make "${@:2}" >output 2>&1 && grep -qxF -- "$1" record && return
  cat output record
  printf 'error: %s make %s: no program got %s\n' "${INHERITED:-}" "${*:2}" "$1" >&2
  exit 1
}

# Gives the name $1 to each variable that takes one. Programs must get $2.
check() {
  local name=$1 wanted=$2 target
  for target in sim shrink startup sweep; do expect "--plan=$wanted" "$target" PLAN="$name"; done
  for target in shrink startup experiment chaos; do expect "--out=$wanted" "$target" OUT="$name"; done
  expect "--plan=$wanted" sim BUG=bug PLAN="$name"
  expect "--html=$wanted" sim HTML="$name"
  expect "$wanted" experiment NAME="$name"
  expect "$wanted" lab-new DIR="$name"
  expect "--dir=$wanted" lab CMD=raft DIR="$name"
  expect "--html=$wanted" lab CMD=raft HTML="$name"
  expect "--keep=$wanted" lab CMD=raft KEEP="$name"
  expect "--server=$wanted" torment QUORATE="$name"
  expect "--server=$wanted" torment ETCD="$name"
  expect "--from=$wanted" torment FROM="$name"
  for target in run bench counts kubernetes upgrade; do expect "QUORATE=$wanted" "$target" QUORATE="$name"; done
  expect "SIMULATOR=$wanted" counts SIMULATOR="$name"
  expect "ETCD=$wanted" bench ETCD="$name"
  expect "KUBE=$wanted" kubernetes KUBE="$name"
  expect "OLD=$wanted" upgrade OLD="$name"
  expect "DIST_PROGRAM=$wanted" dist DIST_PROGRAM="$name"

  stand_in "$wanted.bin"
  expect "FUZZ_INPUT=$(realpath -- "$wanted.bin")" fuzz TARGET=wal INPUT="$name.bin"
  if [[ $name != -* ]]; then
    stand_in "$wanted.d/debug/quorate-chaos"
    expect "--out=$wanted.d/timelines" chaos CARGO_TARGET_DIR="$name.d"
  fi

  # A command is for the shell, which expands `~` itself.
  expect "$name" lab CMD="$name"
  for variable in CMD BEFORE AFTER; do expect "$name" chaos "$variable=$name"; done
  INHERITED=PLAN=$wanted expect "--plan=$wanted" sim
  INHERITED=QUORATE=$wanted expect "--server=$wanted" torment
}

while IFS= read -r name; do
  check "$name" "$name"
done <<'END'
plain
two  spaces
it's "quoted" `twice`
$HOME $$ ${x} $(error expanded) $(
a&b;c|d>e (f) #g %h =i :j !k
*?[a]{b,c},
back\slash\#\ \
é ü 日本
-dash
a ~/b~
END
# shellcheck disable=SC2016,SC2088 # As a shell passes it that expands no `~` after `=`.
check '~/it'\''s  $x' "$WORK/my home/it's  \$x"
expect "--out=$WORK/my home" experiment OUT='~'
expect madsim sweep ENGINE=madsim
echo "file names survive make"
