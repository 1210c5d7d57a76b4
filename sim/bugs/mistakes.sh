#!/bin/sh
# Verifies that the simulator finds each bug of mistakes.txt, starting at its recorded seed.
#
#   sim/bugs/mistakes.sh PLANTED_SIMULATOR
set -eu
simulator=${1:?usage: $0 PLANTED_SIMULATOR}
list=$(dirname "$0")/mistakes.txt

grep -v '^#' "$list" | while read -r name recorded verdict; do
  seed=$recorded
  until QUORATE_MISTAKE=$name "$simulator" run --quiet --seed "$seed" | grep -F "$verdict" >/dev/null; do
    seed=$((seed + 1))
    [ $seed -lt $((recorded + 2000)) ] || { echo "$name MISSED in seeds $recorded..$seed"; exit 1; }
  done
  echo "$name caught by seed $seed"
  [ "$seed" = "$recorded" ] || echo "  recorded seed $recorded no longer finds it: update $list"
done
