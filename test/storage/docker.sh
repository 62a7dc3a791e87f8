#!/bin/bash
# In the machine of `npm run test:storage -- --docker`: Docker in a container, on a host with AppArmor and only cgroup 2.
set -eEu
export INCUS_DIR=/mnt/incus INCUS_CONF=/mnt/client
mkdir -m 711 "$INCUS_DIR"
trap 'echo "failed at line $LINENO"; dmesg | grep -a DENIED | tail | cut -c 1-400; tail -n 5 /mnt/log "$INCUS_DIR"/logs/*/*.log | cut -c 1-300' ERR
passed() { echo "passed: $1 ($SECONDS s)"; }
inside() { incus exec docker -- sh -ec "$1" </dev/null; }

cp -a /payload/host/. /
mount -t securityfs securityfs /sys/kernel/security
incusd --logfile /mnt/log --verbose &
incus admin waitready --timeout=600
incus query -X POST /1.0/storage-pools -d '{"name": "default", "driver": "dir"}'
incus create docker --empty <<YAML
config:
  limits.memory: 1GiB
  security.nesting: "true"
  security.syscalls.intercept.mknod: "true"
  security.syscalls.intercept.setxattr: "true"
  security.syscalls.intercept.sysinfo: "true"
  security.syscalls.intercept.bpf: "true"
  security.syscalls.intercept.bpf.devices: "true"
devices:
  root: {type: disk, pool: default, path: /}
YAML
# An import of the image would take minutes under emulation.
tar -C "$INCUS_DIR/containers/docker/" -xf /payload/docker.tar --numeric-owner rootfs
cp /payload/probe "$INCUS_DIR/containers/docker/rootfs/root/"
incus start docker
# From the host: a nesting container has an AppArmor namespace of its own, in which it is unconfined.
grep -a '^lxc-incus-docker-' "/proc/$(incus list docker -f csv -c p)/attr/current"
passed 'the container runs under its profile'

inside '/root/probe sysinfo' | grep '^1073741824 '
inside 'mkdir /sys/fs/cgroup/inner; /root/probe deny-devices /sys/fs/cgroup/inner' | grep -x 'denied ok'
passed 'sysinfo and device filters on cgroup 2'

inside "$(cat /payload/docker-inside.sh)"
incus stop docker --force
[ -z "$(find /sys/fs/cgroup -maxdepth 1 -name 'lxc.payload.*')" ]
passed 'Docker; no cgroup stays behind'
