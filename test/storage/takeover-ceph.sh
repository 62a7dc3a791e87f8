#!/bin/bash
# In the machine of `npm run test:storage -- --takeover incus ceph`: a pool that a stock Incus has filled comes over in place and goes back.
set -eEu
chmod 711 /mnt
export INCUS_DIR=/mnt/incus INCUS_CONF=/mnt/own HOME=/mnt
mkdir -m 711 "$INCUS_DIR"
trap 'echo "failed at line $LINENO"; tail -n 20 /mnt/*/takeover/*.out /mnt/source.log; rbd ls --long remote' ERR
is() { [ "$1" = "$2" ] || { echo "expected \"$2\", got \"$1\""; return 1; }; }
with() { LD_LIBRARY_PATH=$(echo /payload/stock/usr/lib/*-linux-*) PATH=/payload/stock/usr/libexec/incus:/payload/stock/usr/bin:$PATH "$@"; }
stock() { INCUS_CONF=/mnt/conf with /payload/stock/usr/bin/incus --quiet "$@"; }
LOOK='cat /root/kept /data/file; stat -c %u /root/kept /data/file'

with setsid incusd --group root --logfile /mnt/source.log &>/mnt/source.out </dev/null &
stock admin waitready --timeout=300
stock image import /payload/image.tar.gz --alias busybox
stock storage create remote ceph ceph.osd.pg_num=4 volume.size=64MiB
stock launch busybox c1 --storage remote
stock storage volume create remote data size=16MiB
stock storage volume attach remote data c1 /data
stock exec c1 -- sh -c 'echo old >/root/kept; echo old >/data/file'
stock snapshot create c1 first
stock exec c1 -- sh -c 'echo new >/root/kept; echo new >/data/file'
echo "filled after $SECONDS s"

lxd-to-incus --yes
# Under emulation the daemon may load the code for its first command more slowly than the command waits.
for _ in 1 2 3; do ! incus exec c1 -- true || break; done
is "$(incus exec c1 -- sh -c "$LOOK" | xargs)" 'new new 0 0'
incus copy c1/first c2
is "$(incus file pull c2/root/kept -)" old
incus init busybox c3 --storage remote --quiet
is "$(rbd ls remote | grep -c '^image_')" 1
incus delete c2 c3
incus exec c1 -- sh -c 'echo newer >/root/kept'
echo 'passed: ceph is taken over'

lxd-to-incus --back
is "$(stock exec c1 -- sh -c "$LOOK" | xargs)" 'newer new 0 0'
stock stop --force c1
is "$(rbd device list)" ''
stock snapshot restore c1 first
is "$(stock file pull c1/root/kept -)" old
stock delete c1
echo 'passed: ceph is given back'
