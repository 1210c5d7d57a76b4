# shellcheck shell=bash
# The part of bench.sh that runs `quorate bench fleet` on three members.
#
#   Size            Default   QUICK=1
#   FLEET_OBJECTS   100000    20000     cold values of 4 kB; a list returns a hundredth, up to 500
#   FLEET_NODES     10000     10000     keys that receive heartbeats
#   FLEET_RATE      1000      1000      heartbeats per second
#   FLEET_SECONDS   300       30        a short run can miss the backend's merges
#
# The bytes written include those of all other processes that use the same device.

[[ -z ${QUICK:-} ]] || : "${FLEET_OBJECTS:=20000}" "${FLEET_SECONDS:=30}"
: "${FLEET_OBJECTS:=100000}" "${FLEET_NODES:=10000}" "${FLEET_RATE:=1000}" "${FLEET_SECONDS:=300}"

# Prints the sum of what function $1 prints for each member's process.
sum_of_members() {
  local pid
  for pid in "${PID[@]}"; do "$1" "$pid"; done | awk '{sum += $1} END {print sum}'
}

# Prints the sectors written to the data's block device, or nothing if it has none.
sectors_written() {
  sync --file-system "$DIR"
  awk -v device="$(stat --format '%Hd %Ld' "$DIR")" '$1 " " $2 == device {print $10}' /proc/diskstats
}

fleet_turn() {
  # shellcheck disable=SC2034 # cluster.sh reads them.
  local MEMBERS=3 EXTRA=(--quota-backend-bytes $((8 << 30)))
  local title="Fleet of $FLEET_OBJECTS objects, $FLEET_RATE writes/s for $FLEET_SECONDS s"
  local cpu sectors write_p50 write_p99 list_p50
  begin "$2"
  local fleet=(work "$QUORATE" bench fleet --endpoints "$ENDPOINTS")
  "${fleet[@]}" --fill --nodes "$FLEET_NODES" --objects "$FLEET_OBJECTS"
  pause $((5 + FLEET_OBJECTS / 6500)) # Lets the stores finish writing the objects.
  sectors=$(sectors_written) cpu=$(sum_of_members cpu_ms)
  "${fleet[@]}" --rate "$FLEET_RATE" --seconds "$FLEET_SECONDS" >"$DIR/result"
  figure "$1" "$title: CPU, s" "$(over $(($(sum_of_members cpu_ms) - cpu)) 1000)"
  figure "$1" "$title: anonymous memory, MiB" "$(sum_of_members anonymous_mib)"
  if [[ -n $sectors ]]; then
    figure "$1" "$title: written to the device, MB" "$(over $((($(sectors_written) - sectors) * 512)) 1e6)"
  else
    progress "skipping the bytes written: $DIR is not on a block device"
  fi
  { read -r _ _ _ write_p50 _ _ write_p99 _ && read -r _ _ _ list_p50 _; } <"$DIR/result"
  figure "$1" "$title: write p50, ms" "$write_p50"
  figure "$1" "$title: write p99, ms" "$write_p99"
  figure "$1" "$title: list p50, ms" "$list_p50"
  stop_cluster
}
