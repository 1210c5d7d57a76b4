#!/usr/bin/env bash
# `make kubernetes`: runs a Kubernetes control plane on three members, on loopback, through the
# failures and procedures that docs/kubernetes.md lists. No acknowledged object may be lost.
#
#   KUBE=<directory>  contains kubeadm, kube-apiserver and kube-controller-manager (default: from PATH)
#   QUORATE=<path>    the binary to test (default: a debug build)
#   FROM=<path>       an etcd 3.5.11 or later: the cluster grows on it, and then migrates
#   BASE_PORT=25790   the first of 30 ports
set -euo pipefail
cd "$(dirname "$0")/../.."
export LC_ALL=C
for name in ${!ETCDCTL_*} ${!ETCD_*}; do unset "$name"; done

BASE_PORT=${BASE_PORT:-25790}
MEMBERS=3
TIMEOUT=90 # Seconds, for each condition.
NAMESPACE=/api/v1/namespaces/default
source node/scripts/cluster.sh

KUBE=${KUBE:-$(dirname "$(command -v kube-apiserver || true)")}
for name in kubeadm kube-apiserver kube-controller-manager; do
  [[ -x $KUBE/$name ]] ||
    fail "$KUBE/$name not found: set KUBE to the directory of the Kubernetes binaries (see docs/kubernetes.md)"
done
for name in curl jq; do command -v "$name" >/dev/null || fail "$name is not installed"; done
check_ports
for port in $((BASE_PORT + 2)) $((BASE_PORT + 3)) $((BASE_PORT + 4)) $((BASE_PORT + 12)) $((BASE_PORT + 22)); do
  ! (exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null || fail "port $port is in use: set another BASE_PORT"
done
if [[ -z ${QUORATE:-} ]]; then
  cargo build -p quorate-node
  QUORATE=${CARGO_TARGET_DIR:-target}/debug/quorate
fi
command -v "$QUORATE" >/dev/null || fail "QUORATE=$QUORATE is not an executable"
[[ -z ${FROM:-} ]] || command -v "$FROM" >/dev/null || fail "FROM=$FROM is not an executable"
SERVER=${FROM:-$QUORATE}
VERSION=$("$KUBE/kubeadm" version -o short)
DIR=$(mktemp -d)
source node/scripts/kubeadm.sh
CTL=("$QUORATE" ctl --cacert "$PKI/etcd/ca.crt"
  --cert "$PKI/etcd/healthcheck-client.crt" --key "$PKI/etcd/healthcheck-client.key")
WRITER='' REPLICAS=0 SECONDS=0

finish() {
  local status=$?
  stop_control_plane
  [[ -z $WRITER ]] || stop_process "$WRITER"
  stop_all
  if ((status == 0 || status > 128)); then
    rm -rf "$DIR"
  else
    tail -n 10 "$DIR"/*.log | cut -c 1-400 >&2
    say "FAILED; logs and data are in $DIR" >&2
  fi
}
trap finish EXIT

step() { say "[$SECONDS s] $*"; }

# Runs `ctl` against member $1.
ctl() { "${CTL[@]}" --endpoints "https://$(client "$1")" "${@:2}"; }

# Retries a command until it succeeds, and leaves its output in $DIR/output.
retry() {
  local deadline=$((SECONDS + TIMEOUT))
  until "$@" >"$DIR/output" 2>"$DIR/errors"; do
    supervise
    ((SECONDS < deadline)) || fail "timed out after $TIMEOUT s: $*: $(tail -q -c 1000 "$DIR"/{errors,output})"
    pause 0.2
  done
}

# --- Members

is_ready() { http "http://$(metrics "$1")/readyz" && http "http://$(metrics "$1")/livez"; }

run_member() {
  start_member "$1"
  retry is_ready "$1"
}

# Prints the number of the running member that is the leader, or fails.
current_leader() {
  local n
  for n in "${!PID[@]}"; do
    if http "http://$(metrics "$n")/metrics" | grep -x 'etcd_server_is_leader 1' >/dev/null; then
      echo "$n"
      return
    fi
  done
  false
}

# Prints the line of member $2 in the member list of member $1, if it has one.
listing() { ctl "$1" member list | awk -F ', ' -v url="https://$(peer "$2")" '$4 == url'; }

# These change member $2 through member $1. They check the list first, so they can be retried after
# an unknown outcome.
add_member() {
  local line
  line=$(listing "$1" "$2") || return
  [[ -n $line ]] || ctl "$1" member add "m$2" --peer-urls "https://$(peer "$2")" "${@:3}"
}
promote_member() {
  local line
  line=$(listing "$1" "$2") || return
  [[ $line == *false ]] || ctl "$1" member promote "${line%%,*}"
}
remove_member() {
  local line
  line=$(listing "$1" "$2") || return
  [[ -z $line ]] || ctl "$1" member remove "${line%%,*}"
}

# Prints --initial-cluster for members 1 to $1.
initial_cluster() {
  local n
  for n in $(seq "$1"); do echo "m$n=https://$(peer "$n")"; done | paste -sd,
}

# Starts m1, which must acknowledge no write and exit with the commands to replace it.
expect_rejection() {
  local status=0 deadline=$((SECONDS + TIMEOUT)) log=$DIR/m1-rejected.log
  member_command 1
  "${COMMAND[@]}" >"$log" 2>&1 &
  PID[1]=$!
  while is_running "${PID[1]}"; do
    ! ctl 1 --command-timeout 1s put split brain >/dev/null 2>&1 || fail "the emptied m1 acknowledged a write"
    ((SECONDS < deadline)) || fail "the emptied m1 did not exit"
  done
  wait "${PID[1]}" || status=$?
  unset 'PID[1]'
  ((status == 1)) || fail "the emptied m1 exited with status $status instead of 1"
  { grep -q 'member remove' "$log" && grep -q 'member add' "$log"; } ||
    fail "the emptied m1 did not print the commands to replace it"
}

# --- Workload and checks

# A jq filter for what must be preserved of a ConfigMap.
RECORD='"\(.metadata.name) \(.metadata.uid) \(.metadata.resourceVersion) \(.data.value)"'

# Creates ConfigMaps, each with one attempt, and records the responses.
write_objects() {
  trap - EXIT INT TERM HUP
  local n=0 response
  until [[ -e $DIR/stop-writing ]]; do
    n=$((n + 1))
    if response=$(api POST "$NAMESPACE/configmaps?pretty=false" \
      "{\"metadata\":{\"name\":\"$1-$n\"},\"data\":{\"value\":\"$RANDOM\"}}" 2>&1); then
      echo "$response" >>"$DIR/acknowledged"
    else
      echo "[$SECONDS s] $1-$n: ${response//$'\n'/ }" >>"$DIR/failed-writes.log"
    fi
    sleep 0.02
  done
}

start_writer() {
  rm -f "$DIR/stop-writing"
  touch "$DIR/acknowledged" "$DIR/failed-writes.log"
  write_objects "$1" &
  WRITER=$!
}

stop_writer() {
  touch "$DIR/stop-writing"
  wait "$WRITER"
  WRITER=
}

acknowledged() { wc -l <"$DIR/acknowledged"; }
failed() { wc -l <"$DIR/failed-writes.log"; }
has_acknowledged() { (($(acknowledged) >= $1)); }
await_writes() { retry has_acknowledged $(($(acknowledged) + 10)); }

# Whether there are $1 Pods, in namespace $2 if given.
has_pods() { api GET "${2:-$NAMESPACE}/pods" | jq -e ".items | length == $1"; }

# Scales a Deployment up. The new Pod appears only if the controllers' watches and writes work.
check_controllers() {
  REPLICAS=$((REPLICAS + 1))
  retry api PATCH '/apis/apps/v1/namespaces/default/deployments/web?fieldManager=test' '{
    "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
    "spec": {"replicas": '$REPLICAS', "selector": {"matchLabels": {"app": "web"}},
      "template": {"metadata": {"labels": {"app": "web"}},
        "spec": {"containers": [{"name": "web", "image": "never-pulled"}]}}}}'
  retry has_pods "$REPLICAS"
}

# Fails unless file $3 has every line of file $2. $1 names its source.
expect_all() {
  local missing
  missing=$(comm -23 <(sort "$2") <(sort "$3"))
  [[ -z $missing ]] || fail "$1 lost $(wc -l <<<"$missing") acknowledged objects, such as ${missing%%$'\n'*}"
}

# Reads every member as well, because the API server responds from its cache. A failed read is
# retried; a wrong result is not.
check_objects() {
  local n count prefix=/registry/configmaps/default/
  count=$(acknowledged)
  head -n "$count" "$DIR/acknowledged" | jq -r "$RECORD" >"$DIR/expected"
  retry api GET "$NAMESPACE/configmaps"
  expect_all kube-apiserver "$DIR/expected" <(jq -r ".items[] | $RECORD" "$DIR/output")
  for n in "${!PID[@]}"; do
    retry ctl "$n" get --prefix "$prefix" --keys-only --write-out json
    expect_all "m$n" <(awk -v prefix="$prefix" '{print prefix $1, $3}' "$DIR/expected") \
      <(jq -r '.kvs[]? | "\(.key | @base64d) \(.mod_revision)"' "$DIR/output")
  done
  say "  all $count acknowledged objects are present; $(failed) failed writes so far"
}

check() {
  await_writes
  check_controllers
  check_objects
}

# Follows docs/migration.md, with the patch and the filter printed there. No Pod ever becomes ready,
# so the StatefulSet has all three only if it no longer waits for readiness.
check_statefulset_steps() {
  local core=/api/v1/namespaces/kube-public sets=/apis/apps/v1/namespaces/kube-public/statefulsets
  local patch filter pod
  patch=$(sed -n "s/^kubectl patch service etcd -p '\(.*\)'$/\1/p" docs/migration.md)
  filter=$(sed -n "s/^jq '\(.*\)' old.json.*/\1/p" docs/migration.md)
  [[ -n $patch && -n $filter ]] || fail "docs/migration.md lacks the StatefulSet steps"
  retry api POST "$core/services" '{"metadata": {"name": "etcd"}, "spec": {"clusterIP": "None"}}'
  retry api POST "$sets" '{"metadata": {"name": "etcd"},
    "spec": {"replicas": 3, "serviceName": "etcd", "selector": {"matchLabels": {"app": "etcd"}},
      "template": {"metadata": {"labels": {"app": "etcd"}},
        "spec": {"containers": [{"name": "etcd", "image": "never-pulled"}]}}}}'
  retry has_pods 1 "$core"
  pod=$(api GET "$core/pods/etcd-0" | jq .metadata.uid)
  api PATCH "$core/services/etcd?fieldManager=test" "$(jq '. + {apiVersion: "v1", kind: "Service"}' <<<"$patch")" |
    jq -e .spec.publishNotReadyAddresses >/dev/null || fail "the Service patch has no effect"
  api GET "$sets/etcd" | jq "$filter" >"$DIR/new.json"
  retry api DELETE "$sets/etcd?propagationPolicy=Orphan"
  retry api POST "$sets" "$(<"$DIR/new.json")"
  retry has_pods 3 "$core"
  [[ $(api GET "$core/pods/etcd-0" | jq .metadata.uid) == "$pod" ]] || fail "the StatefulSet's Pod was replaced"
}

# Applies the packaged manifest with strict validation. Its Pods must all be created, although none
# becomes ready, in a namespace that enforces the restricted Pod Security Standard.
check_packaged_statefulset() {
  local namespace=namespaces/packaged file group kind name version
  version=$("$QUORATE" --version | sed -n 's/^Quorate Version: //p')
  grep -qx " *image: localhost/quorate:$version" node/packaging/statefulset.yaml ||
    fail "statefulset.yaml does not use the image of version $version"
  retry api POST /api/v1/namespaces \
    '{"metadata": {"name": "packaged", "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}}'
  csplit --quiet --suppress-matched --prefix "$DIR/packaged-" node/packaging/statefulset.yaml '/^---$/' '{*}'
  for file in "$DIR"/packaged-*; do
    group=$(sed -n 's|^apiVersion: v1|api/v1|p; s|^apiVersion: |apis/|p' "$file")
    kind=$(sed -n 's/^kind: //p' "$file" | sed 's/y$/ie/') # The plural of NetworkPolicy ends in "ies".
    name=$(sed -n 's/^  name: //p' "$file")
    retry api PATCH "/$group/$namespace/${kind,,}s/$name?fieldManager=test&fieldValidation=Strict" "$(<"$file")"
  done
  retry has_pods 3 "/api/v1/$namespace"
}

# --- Backups

# Restores backup $1 on all members, and starts them and the control plane.
restore_cluster() {
  local member
  for member in 1 2 3; do
    "$QUORATE" utl snapshot restore "$1" --data-dir "$DIR/m$member" --name "m$member" \
      --initial-cluster "$(initial_cluster 3)" --initial-advertise-peer-urls "https://$(peer "$member")" \
      >>"$DIR/restore.log" 2>&1 || fail "cannot restore m$member"
    start_member "$member"
  done
  for member in 1 2 3; do retry is_ready "$member"; done
  # Saves the 15 s until the previous controller manager's lease expires.
  retry ctl 1 del /registry/leases/kube-system/kube-controller-manager
  start_apiserver
  retry api GET /readyz
  start_controller
}

has_archived() {
  "$QUORATE" utl archive list "$DIR/archive" --write-out json | jq -e "any(.generations[]; .last.revision >= $1)"
}
revision() { ctl 1 get / --write-out json | jq -e .header.revision; }
lacks_namespace() { api GET /api/v1/namespaces | jq -e --arg name "$1" 'all(.items[]; .metadata.name != $name)'; }

# Prints what a revert must preserve of ConfigMap $1, from the cache that the API server's watch fills.
cached_configmap() { api GET "$NAMESPACE/configmaps/$1?resourceVersion=0" | jq -ce '[.metadata.uid, .data]'; }
lacks_configmap() {
  api GET "$NAMESPACE/configmaps?resourceVersion=0" | jq -e --arg name "$1" 'all(.items[]; .metadata.name != $name)'
}

# Prints the identity of namespace $1 and of its Pods and Services, and whether they are being deleted.
namespace_objects() {
  local path
  for path in '' /pods /services; do
    api GET "/api/v1/namespaces/$1$path" |
      jq -c '(.items // [.])[].metadata | [.name, .uid, .deletionTimestamp]' || return
  done
}

# --- Scenario

step "start Kubernetes $VERSION on one member"
for member in 1 2 3; do configure_node "$member"; done
run_member 1
start_apiserver
retry api GET /readyz
retry api GET "$NAMESPACE"
start_controller
start_writer original
check

step "grow to three members: add a learner, start it, promote it"
for member in 2 3; do
  retry add_member 1 "$member" --learner
  JOINED[$member]=$(initial_cluster "$member")
  start_member "$member"
  retry promote_member 1 "$member"
  retry is_ready "$member"
done
check

step "prepare a StatefulSet for a migration"
check_statefulset_steps

step "apply the packaged StatefulSet"
check_packaged_statefulset

if [[ -n ${FROM:-} ]]; then
  step "migrate from etcd, one member at a time"
  SERVER=$QUORATE EXTRA=(--migrate-from-etcd)
  for member in 3 2 1; do
    stop_process "${PID[$member]}"
    start_member "$member"
    retry http "http://$(metrics "$member")/livez"
    ((member != 3)) || await_writes # The other two are still a quorum of etcd.
  done
  for member in 1 2 3; do retry is_ready "$member"; done
  check
fi

# Normally m1, the API server's only endpoint, and then its successor.
for _ in 1 2; do
  retry current_leader
  member=$(<"$DIR/output")
  step "kill the leader, m$member"
  kill_member "$member" 2>/dev/null
  retry current_leader
  ((member == 1)) || await_writes
  run_member "$member"
  check
done

step "restart all members in turn"
failed_before=$(failed)
for member in 1 2 3; do
  process=${PID[$member]}
  stop_process "$process"
  wait "$process" || fail "m$member exited with status $? after SIGTERM"
  run_member "$member"
  await_writes
done
! tail -n "+$((failed_before + 1))" "$DIR/failed-writes.log" | grep REFUSED_STREAM ||
  fail "a graceful restart failed a write with REFUSED_STREAM"
check

step "replace the disk of m1, whose --initial-cluster names only itself"
kill_member 1 2>/dev/null
rm -r "$DIR/m1"
expect_rejection
expect_rejection # The kubelet would restart it.
retry remove_member 2 1
retry add_member 2 1
rm -rf "$DIR/m1"
JOINED[1]=$(initial_cluster 3)
run_member 1
check

step "delete a ConfigMap, compact, and revert the delete from the archive"
retry api PATCH "$NAMESPACE/configmaps/settings?fieldManager=test" \
  '{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}, "data": {"value": "needed"}}'
retry cached_configmap settings
objects=$(<"$DIR/output")
retry revision
revert=(ctl 1 revert --prefix /registry/configmaps/default/settings --rev "$(<"$DIR/output")")
retry api DELETE "$NAMESPACE/configmaps/settings"
retry lacks_configmap settings
retry revision
revert+=(--through "$(<"$DIR/output")" --yes)
await_writes
retry revision
retry ctl 1 compaction "$(<"$DIR/output")"
[[ $("${revert[@]}" 2>&1) == *"has been compacted"* ]] || fail "the delete is not compacted"
"${revert[@]}" --archive "$DIR/archive" >>"$DIR/restore.log" 2>&1 || fail "cannot revert from the archive"
retry cached_configmap settings
[[ $(<"$DIR/output") == "$objects" ]] || fail "the reverted ConfigMap differs: $(<"$DIR/output")"
check

step "delete a namespace, destroy all data directories, and restore the revision before the delete"
stop_writer
retry namespace_objects packaged
objects=$(<"$DIR/output")
retry revision
before=$(<"$DIR/output")
retry api DELETE /api/v1/namespaces/packaged
retry lacks_namespace packaged
retry revision
retry has_archived "$(<"$DIR/output")"
stop_control_plane
for member in 1 2 3; do kill_member "$member" 2>/dev/null; done
rm -r "$DIR"/m{1,2,3}
"$QUORATE" utl archive verify "$DIR/archive" >>"$DIR/restore.log" 2>&1 || fail "the archive is corrupted"
"$QUORATE" utl archive export "$DIR/archive" "$DIR/exported.db" --revision "$before" >>"$DIR/restore.log" 2>&1 ||
  fail "cannot export revision $before"
restore_cluster "$DIR/exported.db"
start_writer exported
check
retry namespace_objects packaged
[[ $(<"$DIR/output") == "$objects" ]] || fail "the restored namespace differs: $(<"$DIR/output")"

step "save a backup, delete all ConfigMaps, and restore the backup"
stop_writer
check_objects
retry ctl 1 snapshot save "$DIR/backup.db"
retry ctl 1 del --prefix /registry/configmaps/
stop_control_plane
stop_cluster
rm -r "$DIR"/m{1,2,3}
restore_cluster "$DIR/backup.db"
start_writer restored
await_writes
check_controllers
stop_writer
check_objects
supervise

step "passed: none of $(acknowledged) acknowledged objects was lost"
