#!/usr/bin/env bash
# Creates ConfigMaps through a real kube-apiserver during the faults. Then a new kube-apiserver,
# whose cache is empty, must return every acknowledged one. Needs openssl, curl and jq.
#
#   KUBE=<directory>  contains kube-apiserver (default: from PATH)
#   API_PORT=26443    its port on 127.0.0.1
set -euo pipefail
: "${ETCD_ENDPOINTS:?run this with make chaos}" "${API_PORT:=26443}"
APISERVER=${KUBE:+$KUBE/}kube-apiserver
OBJECTS=/api/v1/namespaces/default/configmaps
RECORD='"\(.metadata.name) \(.metadata.uid) \(.metadata.resourceVersion) \(.data.value)"'

fail() { echo "$*" >&2 && exit 1; }
for name in "$APISERVER" openssl curl jq; do command -v "$name" >/dev/null || fail "$name not found"; done

DIR=$(mktemp -d) TOKEN=$(openssl rand -hex 16) PID=
trap '(($? == 0)) || tail -n 5 "$DIR/log" >&2; rm -rf "$DIR"' EXIT
openssl ecparam -name prime256v1 -genkey -noout -out "$DIR/key"
echo "$TOKEN,admin,admin,system:masters" >"$DIR/tokens"

# It exits if etcd fails during its startup, and the kubelet would restart it.
ensure_running() {
  ! kill -0 "$PID" 2>/dev/null || return 0
  "$APISERVER" --etcd-servers="$ETCD_ENDPOINTS" --cert-dir="$DIR" --token-auth-file="$DIR/tokens" \
    --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --secure-port="$API_PORT" \
    --endpoint-reconciler-type=none --service-cluster-ip-range=10.96.0.0/24 --service-account-issuer=chaos \
    --service-account-key-file="$DIR/key" --service-account-signing-key-file="$DIR/key" >>"$DIR/log" 2>&1 &
  PID=$!
}

api() {
  ensure_running
  curl --silent --fail --noproxy '*' --max-time 10 --cacert "$DIR/apiserver.crt" --oauth2-bearer "$TOKEN" \
    --header 'Content-Type: application/json' --output "$DIR/response" "https://127.0.0.1:$API_PORT$OBJECTS" "$@"
}

attempts=0 after=0 ended=0 times=()
while ((after < 10)); do
  attempts=$((attempts + 1))
  if api --data "{\"metadata\":{\"name\":\"object-$attempts\"},\"data\":{\"value\":\"$RANDOM\"}}"; then
    cat "$DIR/response" >>"$DIR/acknowledged"
    if [[ -e $QUORATE_CHAOS_FAULTS_ENDED ]]; then after=$((after + 1)); else times+=("$SECONDS"); fi
  fi
  [[ -e $QUORATE_CHAOS_FAULTS_ENDED ]] || ended=$SECONDS
  sleep 0.1
done
# Earlier writes belong to the warm-up.
during=0
for time in "${times[@]}"; do ((time < ended - QUORATE_CHAOS_FAULT_SECONDS || ++during)); done

kill -9 "$PID"
wait "$PID" 2>/dev/null || true
until api; do sleep 0.5; done
lost=$(comm -23 <(jq -r "$RECORD" "$DIR/acknowledged" | sort) <(jq -r ".items[] | $RECORD" "$DIR/response" | sort))
[[ -z $lost ]] || fail "lost objects: $lost"
((during > 0)) || fail "no write succeeded during the faults; raise WARM_UP or FAULT_SECONDS"
echo "all $((${#times[@]} + after)) acknowledged objects are present, $during of them written during the faults"
