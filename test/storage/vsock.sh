#!/bin/bash
# In the machine of `npm run test:storage -- --vsock`: a guest on the kernel's vhost-vsock and vhost-net, as most hosts have them.
# The guest is emulated in an emulated machine, so every request to its agent may time out and is repeated.
set -eEu
export INCUS_DIR=/mnt/incus INCUS_CONF=/mnt/client INCUS_AGENT_PATH=/payload/agents
mkdir -m 711 "$INCUS_DIR"
trap 'echo "failed at line $LINENO"; tail -n 10 /mnt/log "$INCUS_DIR"/logs/v1/* | cut -c 1-200' ERR
start_daemon() {
  incusd --logfile /mnt/log --verbose &
  daemon=$!
  incus admin waitready --timeout=600
}
prints() { # TEXT COMMAND...
  local deadline=$((SECONDS + 1200))
  until "${@:2}" >/mnt/said 2>&1 && grep -aq -- "$1" /mnt/said; do
    [ "$SECONDS" -lt "$deadline" ] || { echo "${*:2} never printed $1:"; tail -n 20 /mnt/said; return 1; }
    sleep 3
  done
}
in_guest() { incus exec v1 -- sh -c "$1" </dev/null; }
# Through the agent, which connects to the host's port.
# The guest's BusyBox does not know unix sockets, so a relay is started first.
ask_host() {
  in_guest '[ -e /run/relay.pid ] ||
    /run/relay proxy /run/relay.pid /run/relay.log 1 $(cut -d " " -f 22 /proc/1/stat) host tcp:127.0.0.1:80 unix:/dev/incus/sock ""
    wget -q -O - http://127.0.0.1/1.0/config/user.note'
}
push_relay() { incus file push "$(find /payload/usr -name incus-sidecar -type f)" v1/run/relay --mode 0755 && echo pushed; }

start_daemon
incus storage create default dir
incus network create vmbr0 ipv4.address=10.117.33.1/24 ipv4.firewall=false ipv6.address=none
incus image import /payload/tiny.tar --alias tiny >/dev/null
# With icount the guest's clock follows its instructions, so that the agent's own timeouts do not expire.
incus launch tiny v1 --vm --storage default --network vmbr0 -d root,size=64MiB \
  -c security.secureboot=false -c migration.stateful=true -c limits.memory=320MiB -c user.note=first \
  -c raw.qemu='-icount shift=1 -cpu qemu64 -kernel /payload/boot/vmlinux -initrd /payload/boot/initrd -append "console=ttyS0 quiet no_timer_check nokaslr mitigations=off cryptomgr.notests"'
grep -q vhost-vsock-pci "$INCUS_DIR/run/v1/qemu.conf"
prints 'guest ready' incus console v1 --show-log
echo "passed: the guest boots ($SECONDS s)"
prints guest in_guest hostname
echo "passed: commands ($SECONDS s)"

ls -l "/proc/$(pgrep -f 'qemu-system.*guest=v1')/fd" | grep -q /dev/vhost-net
prints 10.117.33. incus list v1 --format csv --columns 4
echo 'passed: an address through vhost-net'

prints pushed push_relay
prints first ask_host
echo 'passed: files and the guest API'

kill -9 "$(cut -d ' ' -f 1 "$INCUS_DIR/run/v1/agent-vsock.pid")"
prints first ask_host
echo "passed: a killed helper for vsock ($SECONDS s)"

kill -9 "$daemon"
wait "$daemon" || true
start_daemon
incus config set v1 user.note=second
prints second ask_host
echo 'passed: a new daemon'

incus stop v1 --stateful
incus config set v1 user.note=third
incus start v1
prints third ask_host
echo 'passed: a stateful stop'

incus snapshot create v1 --stateful
incus config device add v1 more nic nictype=p2p
prints eth1 in_guest 'ls /sys/class/net'
incus stop v1 --timeout 300
echo "passed: a stateful snapshot, a new interface and a clean shutdown ($SECONDS s)"
