# The part `go` of bench.sh: the loads come from etcd's own generator, $BENCHMARK.
#
# It is no client of ours, and does what the Go client of most users does: it pings behind responses, spreads the calls of
# each connection over all endpoints, and opens a stream for each keep-alive.

# The CPU that the members have used, in microseconds, and their memory in KiB.
members_cpu() {
  local pid
  for pid in "${PID[@]}"; do cat "/proc/$pid/stat"; done |
    awk -v hz="$(getconf CLK_TCK)" '{sum += $14 + $15} END {printf "%.0f", sum * 1e6 / hz}'
}
members_memory() {
  local pid
  for pid in "${PID[@]}"; do cat "/proc/$pid/status"; done | awk '/^VmRSS/ {sum += $2} END {print sum}'
}

# Appends a result: store, title, clients, operations, then the generator's command line. Of several reports the last one counts.
go_record() {
  local store=$1 title=$2 clients=$3 operations=$4 before
  shift 4
  before=$(members_cpu)
  work "$BENCHMARK" --precise "$@" >"$DIR/result" 2>/dev/null || fail "$BENCHMARK $* has failed"
  ! grep -A3 "Error distribution" "$DIR/result" >&2 || fail "$store has refused some of: $*"
  awk -v store="$store" -v members="$MEMBERS" -v title="Go: $title" -v clients="$clients" \
    -v cpu="$(over $(($(members_cpu) - before)) "$operations")" -v memory="$(members_memory)" '
    $1 == "Requests/sec:" {rate = $2}
    $1 == "50%" {p50 = $3 * 1e6}
    $1 == "99%" {p99 = $3 * 1e6}
    END {
      printf "{\"kind\":\"load\",\"store\":\"%s\",\"members\":%d,\"run\":{\"load\":\"%s\",\"clients\":%d,", store, members, title, clients
      printf "\"ops_per_second\":%f,\"p50_us\":%f,\"p99_us\":%f,", rate, p50, p99
      printf "\"server\":{\"cpu_us_per_op\":%f,\"rss_kib\":%d}}}\n", cpu, memory
    }' "$DIR/result" >>"$RESULTS"
}

# Requests on fresh members: store, title, clients, how many, then the generator's command.
go_requests() {
  local store=$1 title=$2 clients=$3 total=$(($4 * SCALE))
  shift 4
  begin "$(server "$store")"
  local spread=(--endpoints "$ENDPOINTS" --conns 8)
  ((clients > 1)) || spread=(--endpoints "$TARGET")
  "${CTL[@]}" --endpoints "$TARGET" put key "$(printf "%0${VAL_SIZE}d" 0)" >/dev/null
  go_record "$store" "$title" "$clients" "$total" "$@" "${spread[@]}" --clients "$clients" --total "$total"
  stop_cluster
}

# One turn of one store.
go_turn() {
  local pairs=(--key-size "$KEY_SIZE" --val-size "$VAL_SIZE" --key-space-size "$KEYS")
  go_requests "$1" "range l" 64 15000 range key
  go_requests "$1" put 1 1500 put "${pairs[@]}"
  go_requests "$1" put 256 15000 put "${pairs[@]}"
  ((MEMBERS == 1)) || return 0
  go_requests "$1" put 64 15000 put "${pairs[@]}"
  go_requests "$1" txn 64 10000 txn-put "${pairs[@]}"
  go_requests "$1" "lease keep-alive" 64 15000 lease-keepalive
  go_requests "$1" "put of 500 kB" 16 500 put --val-size 500000 --key-space-size 100
  begin "$2"
  go_record "$1" "watch, 100 puts a second" 1000 $((1000 * 200 * SCALE)) watch-latency --endpoints "$TARGET" \
    --conns 8 --clients 8 --streams 100 --watchers-per-stream 10 --val-size "$VAL_SIZE" --put-total $((200 * SCALE))
  stop_cluster
}
