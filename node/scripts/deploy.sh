#!/usr/bin/env bash
# Follows docs/deployment.md as a new operator would, and checks the resulting cluster.
#
#   WEED=<SeaweedFS binary> node/scripts/deploy.sh dist/quorate-VERSION-linux-amd64.tar.gz
#
# The page and all other files come from the tarball. Its commands run unchanged, on machines with
# the page's addresses and the real systemd, SSH, node exporter and Prometheus of Debian.
#
# It runs as an unprivileged user, who needs subordinate IDs (/etc/subuid) and a delegated cgroup:
# start it with `systemd-run --user --scope -p Delegate=yes`. Started as root, it lends both to
# `nobody`, and continues as that user.
set -euo pipefail
export LC_ALL=C PATH=$PATH:/usr/sbin
umask 022

TIMEOUT=60 # Seconds, for each condition and each block of the page.
HOSTS=(m1 m2 m3)
S3_ADDRESS=10.0.0.254

fail() {
  echo "deploy.sh: $*" >&2
  exit 1
}

# --- Entering the namespaces

check_prerequisites() {
  local program
  [[ -f ${1:-} ]] || fail "pass the tarball that 'make dist' writes"
  [[ -x ${WEED:-} ]] || fail "set WEED to the binary of SeaweedFS"
  for program in /usr/lib/systemd/systemd dbus-daemon newuidmap ip pgrep ssh sshd openssl curl jq \
    prometheus promtool prometheus-node-exporter; do
    command -v "$program" >/dev/null || fail "$program is not installed; .ci/run lists the packages"
  done
}

# Runs this script again, as the root of a user namespace, in a new cgroup.
enter_namespaces() {
  local as_user=()
  check_prerequisites "$@"
  CGROUP=$(findmnt --first-only --noheadings --types cgroup2 --output TARGET) || fail "cgroup v2 is not mounted"
  CGROUP+=$(sed -n 's/^0:://p' /proc/self/cgroup)/quorate-deploy.$$
  mkdir "$CGROUP" || fail "start this script with 'systemd-run --user --scope -p Delegate=yes', or as root"
  INPUTS=$(mktemp -d)
  trap 'rm -rf "$INPUTS"; find "$CGROUP" -depth -type d -delete' EXIT
  # `nobody` may be unable to read the originals.
  install "$1" "$(dirname "$0")"/{deploy,machines}.sh "$INPUTS"
  install "$WEED" "$INPUTS/weed"
  if ((EUID == 0)); then
    chown -R nobody "$INPUTS" "$CGROUP"
    echo nobody:1000000000:65536 >"$INPUTS/ids"
    # shellcheck disable=SC2016
    as_user=(unshare --mount sh -c 'mount --bind "$0" /etc/subuid && mount --bind "$0" /etc/subgid && exec "$@"'
      "$INPUTS/ids" setpriv --reuid nobody --regid nogroup --clear-groups)
  fi
  (
    echo "$BASHPID" >"$CGROUP/cgroup.procs"
    cd "$INPUTS"
    exec "${as_user[@]}" env -i PATH=/usr/sbin:/usr/bin unshare --map-auto --map-root-user \
      --cgroup --net --pid --mount-proc --kill-child ./deploy.sh --inside
  ) &
  local child=$!
  # The namespaces end with this process, which ignores other signals.
  trap 'kill -KILL "$child"; until grep -qx "populated 0" "$CGROUP/cgroup.events"; do sleep 0.1; done; exit 130' INT TERM HUP
  wait "$child"
}

if [[ ${1:-} != --inside || $$ != 1 ]]; then
  enter_namespaces "$@"
  exit
fi

# SeaweedFS always creates sockets in /tmp. The inputs remain accessible as the current directory.
DIR=/tmp
mount -t tmpfs -o mode=755 none "$DIR"
# shellcheck source=node/scripts/machines.sh
source ./machines.sh

show_logs() {
  local name
  tail -n 5 "$DIR/s3.log"
  for name in "${MACHINES[@]}"; do
    on "$name" journalctl --quiet --lines 10 --unit 'quorate*' --unit prometheus | cut -c 1-400
  done
  tail -n 30 "$DIR/page.log"
}
trap '(($? == 0)) || { show_logs || true; echo "FAILED in: ${STEP:-}"; } >&2' EXIT

step() {
  STEP=$*
  echo "[$SECONDS s] $STEP"
}

# Retries a command until it succeeds.
await() {
  local output deadline=$((SECONDS + TIMEOUT))
  until output=$("$@" 2>&1); do
    ((SECONDS < deadline)) || fail "timed out: $*: $output"
    sleep 0.2
  done
}

# The command must fail, with output that matches $1.
expect_error() {
  local output
  if output=$("${@:2}" 2>&1); then fail "succeeded: ${*:2}"; fi
  [[ $output =~ $1 ]] || fail "expected '$1' from ${*:2}, but got: $output"
}

expect_equal() { [[ $2 == "$3" ]] || fail "$1: expected '$3', but got '$2'"; }

# --- Running the page

# Writes each code block of the page to blocks/SECTION/NUMBER.LANGUAGE.
extract_blocks() {
  tar -xzOf quorate-*.tar.gz --wildcards '*/docs/deployment.md' | awk -v blocks="$DIR/blocks" '
    /^```/ && file { file = ""; next }
    /^```/ { system("mkdir -p \"" section "\""); file = sprintf("%s/%02d.%s", section, ++count, substr($0, 4)); next }
    file { print >file; next }
    sub(/^## ([0-9]+[.] )?/, "") { section = blocks "/" $0 }'
}

# Runs commands in a new shell on the workstation, which has loaded the settings once they exist.
workstation() {
  on workstation setpriv --reuid operator --regid operator --clear-groups env -C /home/operator \
    HOME=/home/operator timeout "$TIMEOUT" bash -e -o pipefail -c "
      if [[ -d production ]]; then cd production; source ./settings; fi
      $1"
}

run_block() {
  local name commands
  commands=$(<"$1")
  case ${1##*.}:${commands%%$'\n'*} in
    'sh:# On the workstation') workstation "$commands" ;;
    'sh:# On each host, as root')
      for name in "${HOSTS[@]}"; do on "$name" timeout "$TIMEOUT" bash -ec "$commands" || return; done
      ;;
    'sh:# On the Prometheus server, as root') on monitor timeout "$TIMEOUT" bash -ec "$commands" ;;
    yaml:*) cat "$1" >>"$DIR/monitor/etc/prometheus/prometheus.yml" ;;
    *) echo "the block does not say where it runs"; false ;;
  esac
}

# Runs the blocks of a section, and removes them, so that a block that never ran remains.
follow() {
  local block
  step "$1"
  for block in "$DIR/blocks/$1"/*; do
    run_block "$block" >>"$DIR/page.log" 2>&1 </dev/null || fail "block ${block##*/} of '$1' failed"
  done
  rm -r "$DIR/blocks/$1"
}

# --- What the page assumes

# Serves https://s3.example.com, with the page's placeholders as credentials.
start_s3() {
  mkdir "$DIR/s3"
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=s3 -keyout "$DIR/s3.key" \
    -out "$DIR/s3.crt" -addext subjectAltName=DNS:s3.example.com 2>"$DIR/s3.log"
  AWS_ACCESS_KEY_ID=your-key-id AWS_SECRET_ACCESS_KEY=your-secret-key ./weed -logtostderr server -dir="$DIR/s3" \
    -ip=127.0.0.1 -ip.bind=0.0.0.0 -master.telemetry=false -master.peers=none \
    -master.volumeSizeLimitMB=64 -volume.max=50 -volume.minFreeSpace=0 \
    -s3 -s3.port.iceberg=0 -s3.port.https=443 \
    -s3.cert.file="$DIR/s3.crt" -s3.key.file="$DIR/s3.key" >>"$DIR/s3.log" 2>&1 &
}

s3() {
  curl --silent --show-error --fail --max-time 10 --cacert "$DIR/s3.crt" --resolve "s3.example.com:443:$S3_ADDRESS" \
    --aws-sigv4 aws:amz:us-east-1:s3 --user your-key-id:your-secret-key \
    --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "${@:2}" "https://s3.example.com/$1"
}

start_machines() {
  local name
  for name in "${HOSTS[@]}"; do
    boot "$name" "10.0.0.${name#m}" ssh prometheus-node-exporter
    echo "$S3_ADDRESS s3.example.com" >>"$DIR/$name/etc/hosts"
    cp "$DIR/s3.crt" "$DIR/$name/etc/ssl/certs/ca-certificates.crt"
  done
  boot monitor 10.0.0.4 ssh
  boot workstation 10.0.0.5
  cp quorate-*.tar.gz "$DIR/workstation/home/operator"
  mkdir "$DIR/monitor/etc/prometheus"
  echo 'global: {scrape_interval: 2s, evaluation_interval: 1s}' >"$DIR/monitor/etc/prometheus/prometheus.yml"
  for name in "${MACHINES[@]}"; do await on "$name" systemctl is-active multi-user.target; done
  on monitor systemctl start prometheus
  await returns 1 'vector(1)'
}

# --- Checks

# Whether a Prometheus query returns $1 series.
returns() {
  local result
  result=$(curl --silent --show-error --fail http://10.0.0.4:9090/api/v1/query --data-urlencode "query=$2") || return
  echo "$result"
  jq -e ".data.result | length == $1" <<<"$result"
}

main_pid() { on "$1" systemctl show --property MainPID --value quorate; }
main_pids() { for name in "${HOSTS[@]}"; do main_pid "$name"; done; }

# Connects from m1 to port $1 of m2, with the certificate in file $2, if any. The address of m1 is
# valid for a peer, so only the certificate decides.
request() {
  nsenter --target "${INIT[m1]}" --net curl --silent --show-error --fail --max-time 10 --http1.1 \
    --cacert <(cat "$PRODUCTION"/*-ca.crt) ${2:+--cert "$PRODUCTION/$2"} "https://10.0.0.2:$1/version"
}

# The certificate that host $1 presents on port $2 must be the one in file $3 of the workstation.
expect_certificate() {
  local presented
  presented=$(nsenter --target "${INIT[m1]}" --net openssl s_client -connect "10.0.0.${1#m}:$2" \
    -cert "$PRODUCTION/$4" </dev/null 2>/dev/null | openssl x509 -noout -serial)
  expect_equal "the certificate of $1:$2" "$presented" "$(openssl x509 -in "$PRODUCTION/$3" -noout -serial)"
}

# Runs `utl archive` on m1, with the member's credentials.
# shellcheck disable=SC2016
archive() { on m1 bash -c 'set -a; source /etc/quorate.env; quorate utl archive "$1" "$ETCD_BACKUP_URL" "${@:2}"' - "$@"; }
has_archived() { archive list --write-out json | jq -e "[.generations[] | select(.last.revision >= $1)] | length >= 3"; }

# --- Scenario

step "boot three hosts, a workstation, a Prometheus server and an S3 server"
PRODUCTION=$DIR/workstation/home/operator/production
create_network "$S3_ADDRESS"
start_s3
extract_blocks
start_machines
await s3 backups --request PUT

follow "Describe the cluster"
follow "Create the certificates"
expect_error 'already exists' workstation 'quorate-certs init'
expect_error 'only ASCII letters' workstation 'LC_ALL=C.UTF-8 quorate-certs client josé'
follow "Configure the members"
follow "Start the members"
for name in "${HOSTS[@]}"; do
  expect_equal "the members that $name knows" \
    "$(workstation "ETCDCTL_ENDPOINTS=https://10.0.0.${name#m}:2379 quorate ctl member list" | cut -d, -f3 | sort | xargs)" "${HOSTS[*]}"
  expect_equal "the user of $name" "$(on "$name" ps -o user= "$(main_pid "$name")")" quorate
  expect_equal "the secrets on $name that other users can read" \
    "$(on "$name" find /etc/quorate /etc/quorate.env -perm /o=rwx,g=w)" ''
  on "$name" test ! -e quorate-setup || fail "copies of the keys remain on $name"
  on "$name" systemctl --quiet is-active quorate-verify.timer || fail "the timer does not run on $name"
  expect_equal "units at boot" "$(on "$name" systemctl is-enabled quorate quorate-verify.timer | xargs)" 'enabled enabled'
done

follow "Enable authentication"
as() { workstation "ETCDCTL_CERT=$1.pem ETCDCTL_KEY=$1.pem quorate ctl ${*:2}"; }
expect_equal orders/1 "$(as shop get orders/1 --print-value-only)" paid
expect_error 'permission denied' as shop put other value
expect_error 'permission denied' as prometheus get orders/1

# An operator needs longer to get here than the first upload does.
await has_archived 2
follow "Verify the backup"
archive export backup.db >>"$DIR/page.log" 2>&1
on m1 grep -q orders/1 backup.db || fail "the backup lacks orders/1"

follow "Set up alerts"
await returns 6 'up == 1'
await returns 6 quorate_certificate_expiry_timestamp_seconds
await returns 3 'node_systemd_unit_state{name="quorate-verify.service", state="failed"} == 0'
await returns 0 ALERTS

step "certificates that expire in a week raise an alert"
workstation 'DAYS=7 quorate-certs member m2 10.0.0.2; scp -r m2 10.0.0.2:expiring'
on m2 quorate-certs install expiring
await returns 2 'ALERTS{alertname="QuorateCertificateExpiring", alertstate="firing", instance="10.0.0.2:2379"}'
on m2 cp expiring/server.pem expiring/peer.pem
expect_error 'verification failed' on m2 quorate-certs install expiring

pids=$(main_pids)
follow "Renewing the certificates"
for name in "${HOSTS[@]}"; do
  await expect_certificate "$name" 2379 "$name/server.pem" root.pem
  await expect_certificate "$name" 2380 "$name/peer.pem" m1/peer.pem
done
cmp "$PRODUCTION/prometheus.pem" "$DIR/monitor/etc/prometheus/quorate/prometheus.pem"
expect_equal "the members' processes" "$(main_pids)" "$pids"
await returns 0 ALERTS

step "a member restarts with the renewed certificates"
on m3 systemctl restart quorate
as shop put orders/2 paid >/dev/null
await as root status
await returns 6 'up == 1'

step "each port accepts only the certificates of its CA"
request 2379 shop.pem >/dev/null
request 2380 m1/peer.pem >/dev/null
for rejected in 2379: 2379:m1/peer.pem 2379:m1/server.pem 2380: 2380:root.pem 2380:m1/server.pem; do
  # These are curl's errors for a connection that the server closes during or after the handshake.
  expect_error '^curl: \((35|52|55|56)\)' request "${rejected%:*}" "${rejected#*:}"
done

step "the timer finds a corrupted object, and raises an alert"
object=$(s3 'backups?list-type=2' | grep -o '<Key>[^<]*' | cut -d'>' -f2 | grep base | sed -n 1p)
s3 "backups/$object" | tr '\0' x >"$DIR/corrupted"
s3 "backups/$object" --upload-file "$DIR/corrupted"
mkdir "$DIR/m1/etc/systemd/system/quorate-verify.timer.d"
printf '%s\n' '[Timer]' OnActiveSec=0 RandomizedDelaySec=0 AccuracySec=1ms \
  >"$DIR/m1/etc/systemd/system/quorate-verify.timer.d/now.conf"
on m1 systemctl daemon-reload
on m1 systemctl restart quorate-verify.timer
await returns 1 'ALERTS{alertname="QuorateBackupVerificationFailed", alertstate="firing", instance="10.0.0.1:9100"}'
on m1 journalctl --unit quorate-verify | grep -i corrupt >/dev/null || fail "the verification failed for another reason"

step "the service reads an archive in the member's state directory, and one of another user"
verify_in() {
  on m2 sed -i "s|^ETCD_BACKUP_URL=.*|ETCD_BACKUP_URL=$1|" /etc/quorate.env
  await on m2 systemctl start quorate-verify
}
on m2 sed -i 's|^ETCD_BACKUP_URL=.*|ETCD_BACKUP_URL=/var/lib/quorate/archive|' /etc/quorate.env
on m2 systemctl restart quorate
verify_in /var/lib/quorate/archive
on m2 systemctl stop quorate
on m2 sh -c 'cp -a /var/lib/quorate/archive /var/lib/archive && chown -R daemon: /var/lib/archive'
verify_in /var/lib/archive

expect_equal "sections that did not run" "$(ls "$DIR/blocks")" ''
step passed
