#!/bin/bash
# In the machine of `npm run test:storage -- --apparmor`: QEMU, swtpm and a container under their AppArmor profiles.
# The VMs are empty: everything here happens between the daemon, QEMU and the kernel.
set -eEu
export INCUS_DIR=/mnt/incus INCUS_CONF=/mnt/client
mkdir -m 711 "$INCUS_DIR"
denials() { dmesg | grep -a 'apparmor="DENIED"' | cut -c 1-400; }
trap 'echo "failed at line $LINENO"; denials; tail -n 5 /mnt/log "$INCUS_DIR"/logs/*/*.log | cut -c 1-300' ERR
passed() { echo "passed: $1 ($SECONDS s)"; }
label_of() { cat "/proc/$(pgrep -n "$1")/attr/apparmor/current"; }
loaded() { grep -Ec '^(lxc-)?incus-' /sys/kernel/security/apparmor/profiles || true; }

cp -a /payload/host/. /
mount -t securityfs securityfs /sys/kernel/security
sysctl -q kernel.printk_ratelimit=0 vm.nr_hugepages=80
# Like Ubuntu's profile, it knows nothing of our directories.
apparmor_parser --quiet --skip-cache --replace <<'PROFILE'
#include <tunables/global>
profile swtpm /usr/bin/swtpm {
  #include <abstractions/base>
  #include <abstractions/openssl>
  /usr/bin/swtpm rm,
  owner /var/lib/libvirt/swtpm/** rwk,
}
PROFILE

incusd --logfile /mnt/log --verbose &
incus admin waitready --timeout=600
incus query -X POST /1.0/storage-pools -d '{"name": "default", "driver": "dir"}'

part_devices() {
  odd='/mnt/a "b" *{c},@{HOME} ä#'
  mkdir "$odd"
  truncate -s 1M "$odd/disk" /mnt/late
  incus create v1 --empty --vm <<YAML
config:
  limits.memory: 128MiB
  migration.stateful: "true"
  raw.qemu.qmp.post-start: '[{"execute": "stop"}]'
  raw.qemu: -chardev file,id=extra,path=/mnt/extra.log
devices:
  root: {type: disk, pool: default, path: /, size: 16MiB}
  tpm: {type: tpm}
  eth0: {type: nic, nictype: p2p}
  odd: {type: disk, source: '$odd/disk'}
  seed: {type: disk, source: "cloud-init:config"}
YAML
  incus start v1
  label_of qemu-system | grep '^incus-qemu-v1-.* (enforce)'
  label_of swtpm | grep '^incus-swtpm-v1-.* (enforce)'
  [ -e /mnt/extra.log ]
  passed 'QEMU and swtpm are confined'

  incus storage volume create default data --type=block size=8MiB
  incus storage volume attach default data v1
  incus storage volume set default data size=16MiB
  incus config device add v1 late disk source=/mnt/late
  incus config device add v1 more nic nictype=p2p
  passed 'hot-plug and resize'

  node -e '
    const get = (path) => new Promise((resolve) => require("http").get({ socketPath: `${process.env.INCUS_DIR}/unix.socket`, path }, (reply) => {
      if (reply.statusCode !== 200) process.exitCode = 1;
      reply.resume().on("end", resolve);
    }));
    get("/1.0/instances/v1/console?type=vga").then(() => get("/1.0/instances/v1/debug/memory?format=elf"));'
  passed 'a screenshot and a memory dump'

  rules() { cat /sys/kernel/security/apparmor/policy/profiles/incus-qemu-v1-*/sha*; }
  before=$(rules)
  incus config set v1 raw.apparmor='/srv/extra r,'
  [ "$(rules)" != "$before" ]
  incus config set v1 raw.apparmor='no such rule' 2>&1 | grep 'Invalid raw.apparmor'
  passed 'raw.apparmor of a running VM'

  incus stop v1 --stateful
  incus start v1
  incus stop v1 --force
  [ "$(loaded)" = 0 ]
  passed 'a stateful stop; no profile stays loaded'
}

part_pools() {
  incus storage create thin lvm size=1GiB
  incus create v2 --empty --vm <<YAML
config: {limits.memory: 128MiB, limits.memory.hugepages: "true", security.secureboot: "false", security.csm: "true"}
devices:
  root: {type: disk, pool: default, path: /, size: 10GiB}
YAML
  echo mark | dd of="$INCUS_DIR/virtual-machines/v2/root.img" bs=1M seek=5000 conv=notrunc status=none
  incus start v2
  incus move v2 --storage thin --quiet
  dd if="$INCUS_DIR/storage-pools/thin/.disks/virtual-machines/v2/device" bs=1M skip=5000 count=1 status=none | grep -aq '^mark$'
  lvs --noheadings -o lv_name,lv_size,data_percent | tee /mnt/volumes
  grep -Eq ' 10\.00g +0\.0[0-9]' /mnt/volumes
  incus stop v2 --force
  mkdir /mnt/shared
  incus config device add v2 shared disk source=/mnt/shared path=/mnt io.bus=9p
  incus config device add v2 fast disk source=/mnt/shared path=/srv
  incus start v2
  incus delete v2 --force
  [ "$(loaded)" = 0 ]
  passed 'huge pages, a running move to LVM, a start from there, and shares'
}

part_container() {
  incus image import /payload/image.tar.gz --alias busybox >/dev/null
  incus launch busybox c1 --storage default -c raw.apparmor='deny /secret w,'
  incus exec c1 -- sh -c 'touch /public && ! touch /secret' </dev/null
  passed 'raw.apparmor of a container'

  grep -a '^lxc-incus-c1-.*//&:lxc-incus-c1-' "/proc/$(incus list c1 -f csv -c p)/attr/apparmor/current"
  [ ! -e "$INCUS_DIR/containers/c1/apparmor" ]
  echo text | incus file push - c1/public
  if echo text | incus file push - c1/secret; then false; fi
  passed 'the profile is outside the volume, and applies to file transfers'

  incus launch busybox c2 --storage default -c security.privileged=true
  incus exec c2 -- sh -ec 'mkdir /a /b; mount -t tmpfs tmpfs /a; mount -o bind /a /b' </dev/null
  # BusyBox tries again read-only, which parser 3.0 cannot deny. test/real-host/apparmor.test.ts has parser 4.
  incus exec c2 -- sh -c 'mount -t proc proc /b; ! grep " /b proc rw" /proc/mounts' </dev/null
  denials | grep 'fstype="proc"'
  passed 'a privileged container mounts a tmpfs, but no second writable procfs'

  incus stop c1 c2 --force
  [ "$(loaded)" = 0 ]
  [ -z "$(ls /sys/kernel/security/apparmor/policy/namespaces)" ]
  passed 'no profile of a container stays loaded'
}

for part in $PARTS; do "part_$part"; done
if denials | grep 'profile="incus-'; then false; fi
passed 'nothing was denied to QEMU or swtpm'
