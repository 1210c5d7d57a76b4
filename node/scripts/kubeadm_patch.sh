#!/usr/bin/env bash
# Runs the kubeadm commands of docs/kubernetes.md as dry runs, and checks the manifests that they
# would write. It needs no root, and runs in namespaces with an empty /etc and no outside network.
#
#   KUBE=<directory>  contains kubeadm
#   QUORATE=<path>    the binary whose version the patch must name
set -euo pipefail
cd "$(dirname "$0")/../.."
export LC_ALL=C PATH=$PATH:/usr/sbin

fail() {
  echo "kubeadm_patch.sh: $*" >&2
  exit 1
}

if [[ ${1:-} != --inside || $$ != 1 ]]; then
  [[ -x ${KUBE:-}/kubeadm ]] || fail "set KUBE to the directory of kubeadm (see docs/kubernetes.md)"
  [[ -x ${QUORATE:-} ]] || fail "set QUORATE to the binary"
  exec unshare --map-root-user --net --pid --mount-proc --kill-child node/scripts/kubeadm_patch.sh --inside
fi

IMAGE=localhost/quorate:$("$QUORATE" --version | sed -n 's/^Quorate Version: //p')
VERSION=$("$KUBE/kubeadm" version -o short)
# shellcheck disable=SC2016
COMMANDS=$(sed -n '/^## kubeadm$/,/^## /p' docs/kubernetes.md | sed -n '/^```sh$/,/^```$/{/^```/!p}')
[[ -n $COMMANDS ]] || fail "docs/kubernetes.md has no kubeadm commands"

for directory in /etc /run /var/lib; do mount --no-mtab -t tmpfs none "$directory"; done
unset KUBECONFIG
export HOME=/run ENDPOINT=198.51.100.1:6443
# kubeadm takes the node's address from the default route, which leads nowhere.
ip link set lo up
ip link add node up type veth peer name nowhere
ip link set nowhere up
ip address add "${ENDPOINT%:*}/24" dev node
ip route add default dev node
# A node that joins has the cluster's certificates, and one that upgrades also has its manifests.
for phase in certs control-plane; do
  "$KUBE/kubeadm" init phase "$phase" all --kubernetes-version "$VERSION" >/run/log 2>&1 || fail "$(</run/log)"
done

# Runs kubeadm against its simulated cluster, and leaves the files that it would write in /run/output.
dry_run() {
  local flags=(--dry-run --ignore-preflight-errors all)
  case $1 in
    # The add-ons wait for a real API server.
    init) flags+=(--kubernetes-version "$VERSION" --skip-phases addon) ;;
    # The simulated cluster accepts only this token.
    join) flags+=(--token abcdef.abcdef0123456789 --discovery-token-unsafe-skip-ca-verification) ;;
  esac
  rm -rf /run/output
  mkdir /run/output
  KUBEADM_INIT_DRYRUN_DIR=/run/output KUBEADM_JOIN_DRYRUN_DIR=/run/output \
    timeout 60 "$KUBE/kubeadm" "$@" "${flags[@]}" >/run/log 2>&1 <<<y ||
    fail "kubeadm $* failed: $(tail -n 20 /run/log)"
}

image() { sed -n 's/^ *image: //p' "$1"; }

# The manifest must have Quorate's image, and otherwise equal the one without the patch.
check_manifest() {
  local arguments="$*"
  dry_run "$@"
  mv /run/output/etcd.yaml /run/patched.yaml
  [[ $(image /run/patched.yaml) == "$IMAGE" ]] || fail "kubeadm $* writes $(image /run/patched.yaml), not $IMAGE"
  # shellcheck disable=SC2086
  dry_run ${arguments/--patches \/etc\/kubernetes\/patches/}
  [[ $(image /run/output/etcd.yaml) == */etcd:* ]] || fail "kubeadm $1 does not write etcd's image without the patch"
  diff <(grep -v ' image: ' /run/output/etcd.yaml) <(grep -v ' image: ' /run/patched.yaml) ||
    fail "the patch changes more than the image"
}

# The dry run of an upgrade omits etcd, so it shows only that kubeadm accepts the flags and the patch.
check_upgrade() {
  [[ " $* " == *" --etcd-upgrade=false "* ]] || fail "kubeadm $* would upgrade etcd"
  dry_run "$@"
  grep -q 'Found the following patch files: \[etcd.yaml\]' /run/log || fail "kubeadm $* does not read the patch"
}

CHECKED=()
# shellcheck disable=SC2317 # The page's commands call it.
kubeadm() {
  if [[ $1 == upgrade ]]; then check_upgrade "$@"; else check_manifest "$@"; fi
  CHECKED+=("$1")
  echo "passed: kubeadm $*"
}

eval "$COMMANDS"
[[ ${CHECKED[*]} == 'init join upgrade upgrade' ]] || fail "the page has only these commands: ${CHECKED[*]}"
