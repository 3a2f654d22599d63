#!/usr/bin/env bash
# The machines of `shoal bench footprint`: three boxes behind a NAT router, a master, and box 4 beside the master.
#
# Usage: site.sh SHOAL, as process 1 of new network, mount and PID namespaces, in the benchmark's directory.
#
# This process is the router, and has no route to any other network. Each line of its input holds the arguments of a
# `shoal` command, and is answered with "done". At the end of its input it removes the site. It provides:
#   /run/trace    a tracing instance, in which the node of box N has written the marker "box N"
#   /run/boxN     the root directory of a box
#   /run/diskN    the mount point of its disk
set -euo pipefail
shoal=$1
unset "${!SHOAL_@}"
export XDG_CONFIG_HOME=$PWD XDG_CACHE_HOME=$PWD no_proxy='*'
declare -A inits=()

await() {
  local deadline=$((SECONDS + 120))
  until "$@"; do
    [ "$SECONDS" -lt "$deadline" ] || { tail -n 5 ./*.log && echo "timed out: $*" && exit 1; }
    sleep 0.2
  done >&2
}

on() {
  nsenter --target "${inits[$1]}" --net --mount --pid --ipc --uts "${@:2}"
}

# boot NAME ADDRESS BRIDGE
boot() {
  unshare --net --ipc --uts --pid --fork --mount-proc --kill-child bash -c 'sleep inf; exit' 2>>boot.log &
  await pgrep -P $! 2>/dev/null
  inits[$1]=$(pgrep -P $!)
  await pgrep -P "${inits[$1]}" 2>/dev/null
  ip link add name "to-$1" up master "$3" type veth peer name eth0 netns "${inits[$1]}"
  on "$1" sh -ec "
    hostname $1
    mount -t tmpfs -o mode=755 run /run
    mkdir /run/sys
    mount -t sysfs sys /run/sys
    mount --rbind /sys/fs/cgroup /run/sys/fs/cgroup
    mount --move /run/sys /sys
    ip link set lo up
    ip address add $2/24 dev eth0
    ip link set eth0 up
    ip route add default via ${2%.*}.1"
}

admin() {
  "$shoal" --context master/admin.toml "$@" </dev/null
}

start_master() {
  boot master 192.0.2.11 wan
  SHOAL_DOCKER_REGISTRY=$PWD on master "$shoal" cluster init --bind 192.0.2.11 --name master --roles master \
    --foreground --dir "$PWD/master" &>master.log &
  await grep -qs 'format level reached' master.log
}

# start_box NUMBER ADDRESS BRIDGE [TOKEN_FLAG]...
start_box() {
  local name=box$1 token
  token=$(admin cluster token create "${@:4}" | grep -o 'shoal_join_\S*' | sed -n 1p)
  # Lazy initialization would write during the measurement.
  mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 "$name.disk" 8G >/dev/null
  mkdir "$name"
  boot "$name" "$2" "$3"
  on "$name" mount -o loop "$PWD/$name.disk" "$PWD/$name"
  ln -s "../proc/${inits[$name]}/root" "/run/$name"
  ln -s "$name$PWD/$name" "/run/disk$1"
  SHOAL_DOCKER_REGISTRY=$PWD on "$name" sh -c "echo box $1 >&3; exec \"\$@\" 3>&-" node \
    "$shoal" cluster join "$token" --bind eth0 --name "$name" --roles agent --foreground --dir "$PWD/$name/shoal" \
    3>/run/trace/trace_marker &>"$name.log" &
}

# Tracing instances and cgroups belong to no namespace. A task's cgroup is named after its node.
clean_up() {
  exec 2>/dev/null
  set +e
  kill -KILL "${inits[@]}"
  wait
  rmdir "$instance"
  sed -n 's/.*node started .*\bid=\(\w\+\).*/\1/p' box?.log | while read -r node; do
    find /sys/fs/cgroup -depth -type d -path "*/$node.*" -delete
  done
}

mount -t tmpfs run /run
mkdir /run/tracefs
mount -t tracefs tracefs /run/tracefs
instance=$(mktemp -d /run/tracefs/instances/shoal-bench-XXXXXXXX)
trap clean_up EXIT
ln -s "${instance#/run/}" /run/trace
echo 8192 >/run/trace/buffer_size_kb
echo mono >/run/trace/trace_clock
echo sched:sched_process_{fork,exec} >/run/trace/set_event

ip link set lo up
ip link add lan up address 02:00:00:00:01:00 type bridge
ip address add 192.168.1.1/24 dev lan
ip link add wan up address 02:00:00:00:02:00 type bridge
ip address add 192.0.2.1/24 dev wan
echo 1 >/proc/sys/net/ipv4/ip_forward
nft 'add table ip router
  add chain ip router nat { type nat hook postrouting priority 100; }
  add rule ip router nat ip saddr 192.168.1.0/24 oifname wan masquerade
  add chain ip router firewall { type filter hook forward priority 0; }
  add rule ip router firewall iifname wan oifname lan ct state new drop'

start_master
for number in 1 2 3; do
  start_box "$number" "192.168.1.1$number" lan --site shop
done
start_box 4 192.0.2.14 wan
for number in 1 2 3 4; do
  await grep -qs 'the session with a master is open' "box$number.log"
done
while read -ra arguments; do
  admin "${arguments[@]}" >&2
  echo "done"
done
