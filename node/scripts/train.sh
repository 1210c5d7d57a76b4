#!/usr/bin/env bash
# Lets a program do what members usually do, so that the compiler learns from it (`.cargo/pgo.sh`).
#
#   PROGRAM=<path>   server and load generator        BASE_PORT   25000
#
# What is left out here is compiled to be small, not quick. So this has the usual loads; TLS, users and JSON are not among them.
set -euo pipefail
cd "$(dirname "$0")/../.."

SERVER=${PROGRAM:?the program to train}
CTL=("$SERVER" ctl)
BASE_PORT=${BASE_PORT:-25000}
DIR=$(mktemp -d)
for name in ${!ETCDCTL_*} ${!ETCD_*}; do unset "$name"; done

source node/scripts/cluster.sh
trap 'stop_all; rm -rf "$DIR"' EXIT

load() { work "$SERVER" bench "$@" --key-size 20; }
alone() { load "$@" --endpoints "$(client 1)"; }
crowd() { load "$@" --endpoints "$ENDPOINTS" --clients 64 --conns 9; }
puts() { crowd put --val-size 256 --key-space-size 50000 "$@"; }

small_requests() { # who asks, how often
  "$1" put --total "$2" --key-space-size 50000 --val-size 256
  "$1" txn --total "$2" --key-space-size 50000 --val-size 256
  "$1" range --total "$2" --key-space-size 50000 --consistency l
  "$1" range --total "$2" --key-space-size 50000 --consistency s
  "$1" lease --total "$2"
  "$1" lease --total "$2" --grant
}

large_requests() {
  alone range --everything --total 3
  crowd watch --val-size 256 --key-space-size 1 --watchers 1000 --streams 100 --total 300
  work "${CTL[@]}" --endpoints "$(client 1)" endpoint hashkv
  work "${CTL[@]}" --endpoints "$(client 1)" snapshot save "$DIR/backup"
  work "${CTL[@]}" --endpoints "$(client 1)" --command-timeout 60s compaction --physical 50000
  crowd put --val-size 500000 --key-space-size 100 --total 100
}

# The last member misses more than the others keep for it, and gets a snapshot.
catch_up() {
  stop_process "${PID[3]}"
  unset "PID[3]"
  ENDPOINTS=$(clients 1 2)
  await healthy 1 2
  puts --total 30000
  start_member 3
  await healthy 3
}

for MEMBERS in 1 3; do
  check_ports
  EXTRA=(--snapshot-count 2000)
  ENDPOINTS=$(clients $(seq "$MEMBERS"))
  start_cluster
  puts --sequential-keys --total 50000
  stop_cluster # A start reads all of that.
  start_cluster
  small_requests alone 1000
  small_requests crowd 15000
  large_requests
  ((MEMBERS == 1)) || catch_up
  stop_cluster # Only a process that ends in order leaves its counts.
  rm -rf "${DIR:?}"/*
done
