# shellcheck shell=bash
# Machines for a test, each with its own systemd, SSH server, users and network namespace. To be
# sourced by the first process of new user, PID, mount, network and cgroup namespaces.
#
# A machine shares only the host's /usr, read-only. Its other files are in memory, under $DIR/NAME,
# and all its processes exit with the script. The script's own network namespace is the switch.

MACHINES=()
declare -A INIT=() # The process ID of each machine's systemd.

# Creates the switch, with the address $1, and the SSH key that all machines accept.
create_network() {
  ip link set lo up
  ip link add switch type bridge
  ip address add "$1/24" dev switch
  ip link set switch up
  mkdir "$DIR/cgroup"
  mount -t cgroup2 none "$DIR/cgroup"
  ssh-keygen -q -t ed25519 -N '' -f "$DIR/user_key"
  ssh-keygen -q -t ed25519 -N '' -f "$DIR/host_key"
}

# Writes the files of a new Debian installation to the current directory.
populate_root() {
  local path unit
  mkdir -p usr proc sys dev run root/.ssh home/operator/.ssh var/{lib,log} etc/{default,ssh,ssl/certs,systemd/system}
  mkdir -m 1777 tmp var/tmp
  ln -s ../run var/run
  for path in bin sbin lib lib64; do ln -s "usr/$path" "$path"; done
  cp -a --no-preserve=ownership /etc/{alternatives,ld.so.cache,login.defs,os-release} etc
  cp /etc/ssl/openssl.cnf etc/ssl
  systemd-id128 new >etc/machine-id
  echo '127.0.0.1 localhost' >etc/hosts
  printf '%s: files\n' passwd group hosts >etc/nsswitch.conf
  printf '%s\n' 'root:*:0:0::/root:/bin/bash' 'operator:*:1000:1000::/home/operator:/bin/bash' \
    'sshd:*:100:100::/:/bin/false' 'prometheus:*:101:101::/:/bin/false' >etc/passwd
  printf '%s\n' root:x:0: operator:x:1000: sshd:x:100: prometheus:x:101: >etc/group
  install -d -o 101 -g 101 var/lib/prometheus/{,node-exporter}
  touch etc/default/prometheus{,-node-exporter}

  install -m 600 "$DIR/host_key" etc/ssh/ssh_host_ed25519_key
  printf '%s\n' 'HostKey /etc/ssh/ssh_host_ed25519_key' 'Subsystem sftp internal-sftp' >etc/ssh/sshd_config
  cp "$DIR/user_key.pub" root/.ssh/authorized_keys
  install -m 600 "$DIR/user_key" home/operator/.ssh/id_ed25519
  echo "* $(<"$DIR/host_key.pub")" >home/operator/.ssh/known_hosts
  printf '%s\n' 'User root' 'BatchMode yes' >home/operator/.ssh/config
  chown -R 1000:1000 home/operator

  # These need a console or configure the kernel.
  for unit in getty.target systemd-{logind,sysctl,binfmt,modules-load,random-seed}.service \
    proc-sys-fs-binfmt_misc.automount systemd-journald-audit.socket; do
    ln -s /dev/null "etc/systemd/system/$unit"
  done
}

# Runs in the namespaces of machine $1, and becomes its systemd.
become_init() {
  local device
  set -e
  hostname "$1"
  cd "$DIR/$1" || exit
  mount --rbind -o ro /usr usr
  mount -t tmpfs -o mode=755 none usr/local
  mkdir usr/local/bin
  mount -t proc none proc
  mount -t sysfs -o ro none sys
  mount -t cgroup2 none sys/fs/cgroup
  mount -t tmpfs -o mode=755 none dev
  for device in null zero full random urandom tty; do
    touch "dev/$device"
    mount --bind "/dev/$device" "dev/$device"
  done
  mkdir dev/{pts,shm}
  mount -t devpts -o ptmxmode=666 none dev/pts
  ln -s pts/ptmx dev/ptmx
  pivot_root . .
  umount --no-canonicalize --lazy .
  exec env -i container=test /usr/lib/systemd/systemd --unit multi-user.target
}

# Runs a command as root on machine $1, in its home directory.
on() {
  nsenter --target "${INIT[$1]}" --mount --net --pid --uts --ipc --root --wdns=/root \
    env -i HOME=/root PATH=/usr/local/bin:/usr/sbin:/usr/bin "${@:2}"
}

# Boots machine $1 with the address $2, and enables the remaining arguments as units.
boot() {
  local name=$1 address=$2 parent
  mkdir "$DIR/$name" "$DIR/cgroup/$name"
  mount -t tmpfs -o mode=755 none "$DIR/$name"
  (cd "$DIR/$name" && populate_root)
  mkdir "$DIR/$name/etc/systemd/system/multi-user.target.wants"
  for unit in "${@:3}"; do
    ln -s "/usr/lib/systemd/system/$unit.service" "$DIR/$name/etc/systemd/system/multi-user.target.wants"
  done
  (
    echo "$BASHPID" >"$DIR/cgroup/$name/cgroup.procs"
    export DIR
    exec unshare --cgroup --mount --net --pid --uts --ipc --fork bash -c "$(declare -f become_init); become_init $name"
  ) &
  parent=$!
  await pgrep --parent "$parent" --exact systemd
  INIT[$name]=$(pgrep --parent "$parent")
  MACHINES+=("$name")
  ip link add "to-$name" master switch up type veth peer name eth0 netns "${INIT[$name]}"
  on "$name" ip address add "$address/24" dev eth0
  on "$name" ip link set eth0 up
}
