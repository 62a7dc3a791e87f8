#!/bin/bash
# In the machine of `npm run test:storage -- --helpers`: the helpers of guests have their limits, on a host with only cgroup 2.
set -eEu
export INCUS_DIR=/mnt/incus INCUS_CONF=/mnt/client
mkdir -m 711 "$INCUS_DIR"
trap 'echo "failed at line $LINENO"; grep -s . /sys/fs/cgroup/incus.helpers.*/{cgroup.procs,*.max}; tail -n 10 /mnt/log | cut -c 1-400' ERR
passed() { echo "passed: $1 ($SECONDS s)"; }
start_daemon() {
  incusd --logfile /mnt/log --verbose &
  daemon=$!
  incus admin waitready --timeout=600
}
eventually() {
  local deadline=$((SECONDS + 120))
  until "$@"; do
    [ "$SECONDS" -lt "$deadline" ] || { echo "never true: $*"; return 1; }
    sleep 0.5
  done
}
# Whether a command of the sidecar runs, with all its processes in the group of an instance's helpers.
is_charged() { # INSTANCE COMMAND
  [ "$(for pid in $(pgrep -f "^[^ ]*incus-sidecar $2 "); do cat "/proc/$pid/cgroup"; done | sort -u)" = "0::/incus.helpers.$1" ]
}
limits() { (cd "/sys/fs/cgroup/incus.helpers.$1" && echo $(cat "${@:2}")); }
figure() { sed -n "s/^$2 //p" "/sys/fs/cgroup/incus.helpers.c1/$1"; }
recorded() { cut -d ' ' -f 1 "$INCUS_DIR/run/$1"; }

# As systemd does.
echo +cpu +io +memory +pids >/sys/fs/cgroup/cgroup.subtree_control
mkdir /sys/fs/cgroup/init.scope
start_daemon
incus storage create default dir
incus image import /payload/image.tar.gz --alias busybox --quiet
incus launch busybox c1 --storage default --quiet -c limits.memory=64MiB -c limits.processes=20 -d root,limits.write=10MB
guest=/sys/fs/cgroup/lxc.payload.c1
incus config device add c1 closed proxy listen=tcp:127.0.0.1:8080 connect=tcp:127.0.0.1:81
eventually is_charged c1 proxy
is "$(limits c1 memory.max memory.swap.max pids.max)" '67108864 0 max'
is "$(limits c1 io.max)" "$(cat $guest/io.max)"
limits c1 io.max | grep -q wbps=10000000
passed "a relay has its container's limits, and takes none of its processes"

# The guest does nothing for these connections. The relay alone works.
incus config set c1 limits.cpu.allowance=2ms/100ms limits.memory=48MiB limits.cpu=0-0
is "$(limits c1 cpu.max memory.max cpuset.cpus)" '2000 100000 50331648 0'
used=$(figure cpu.stat usage_usec) began=$SECONDS
while [ "$(figure cpu.stat nr_throttled)" -lt 30 ]; do
  [ $((SECONDS - began)) -lt 120 ]
  for _ in $(seq 20); do : 3<>/dev/tcp/127.0.0.1/8080; done
done
used=$(($(figure cpu.stat usage_usec) - used)) seconds=$((SECONDS - began + 1))
[ "$used" -lt $((seconds * 40000)) ]
passed "a busy relay is throttled: $used microseconds in at most $seconds seconds"

incus config set c1 limits.cpu.allowance= limits.memory=
incus config device unset c1 root limits.write
is "$(limits c1 cpu.max memory.max io.max)" 'max 100000 max'
incus pause c1
is "$(figure cgroup.events frozen)" 0
incus resume c1
passed 'lifted limits follow, and a frozen container does not freeze its helpers'

incus config set c1 limits.memory=64MiB
kill -9 "$daemon" "$(recorded c1/proxy.closed)"
wait "$daemon" || true
rmdir_group() { rmdir /sys/fs/cgroup/incus.helpers.c1 2>/dev/null; }
eventually rmdir_group
start_daemon
eventually is_charged c1 proxy
is "$(limits c1 memory.max)" 67108864
incus stop c1 --force
passed 'an adopted container without the group gets it'

incus init --empty --vm v1 --storage default --quiet -d root,size=16MiB -c security.secureboot=false -c limits.memory=128MiB -c boot.autostart=false
incus start v1
incus pause v1
eventually is_charged v1 vsock
is "$(limits v1 cpu.max memory.max)" '100000 100000 268435456'
port() { ss --vsock -Hl | grep -o '\*:[0-9]*' | head -n 1; }
first=$(recorded v1/agent-vsock.pid) listening=$(port)
[ -n "$listening" ]
kill -9 "$first"
has_successor() { [ "$(recorded v1/agent-vsock.pid)" != "$first" ] && is_charged v1 vsock; }
eventually has_successor
is "$(port)" "$listening"
passed "the helper of a VM has limits, and that for vsock returns at its port"

kill -9 "$daemon" "$(recorded v1/init)"
wait "$daemon" || true
is_gone() { ! pgrep -f '^[^ ]*incus-sidecar vsock ' >/dev/null; }
eventually is_gone
start_daemon
incus delete v1 --force
is "$(find /sys/fs/cgroup -maxdepth 1 -name 'incus.helpers.*')" ''
passed 'that successor ends with QEMU, and no cgroup stays behind'
