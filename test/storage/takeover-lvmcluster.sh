#!/bin/bash
# In the machine of `npm run test:storage -- --takeover incus lvmcluster`: a pool that a stock Incus has filled comes over in place and goes
# back. Then a server without a database recovers it.
set -eEu
chmod 711 /mnt
export INCUS_DIR=/mnt/incus INCUS_CONF=/mnt/own HOME=/mnt
mkdir -m 711 "$INCUS_DIR"
trap 'echo "failed at line $LINENO"; lvs -o +tags; tail -n 20 /mnt/*/takeover/*.out /mnt/*.log' ERR
with() { LD_LIBRARY_PATH=$(echo /payload/stock/usr/lib/*-linux-*) PATH=/payload/stock/usr/libexec/incus:/payload/stock/usr/bin:$PATH "$@"; }
stock() { INCUS_CONF=/mnt/conf with /payload/stock/usr/bin/incus --quiet "$@"; }
# Under emulation the daemon may load the code for its first command more slowly than the command waits.
warm_up() { for _ in 1 2 3; do ! incus exec c1 -- true || break; done; }
LOOK='cat /root/kept /data/file; stat -c %u /root/kept /data/file'

bash /payload/lvmlockd.sh 1
truncate -s 1G /mnt/disk
vgcreate --shared san "$(losetup --find --show /mnt/disk)"
with setsid incusd --group root --logfile /mnt/source.log &>/mnt/source.out </dev/null &
stock admin waitready --timeout=300
stock image import /payload/image.tar.gz --alias busybox
stock storage create remote lvmcluster source=san volume.size=32MiB
stock launch busybox c1 --storage remote
stock storage volume create remote data
stock storage volume create remote disk --type=block size=8MiB
stock storage volume attach remote data c1 /data
stock exec c1 -- sh -c 'echo old >/root/kept; echo old >/data/file'
stock snapshot create c1 first
stock storage volume snapshot create remote data first
stock exec c1 -- sh -c 'echo new >/root/kept; echo new >/data/file'
echo "filled after $SECONDS s"

lxd-to-incus --yes
warm_up
is "$(incus exec c1 -- sh -c "$LOOK" | xargs)" 'new new 0 0'
incus copy c1/first c2
is "$(incus file pull c2/root/kept -)" old
incus delete c2
incus storage volume set remote disk size=12MiB
incus exec c1 -- sh -c 'echo newer >/root/kept'
echo 'passed: lvmcluster is taken over'

lxd-to-incus --back
is "$(stock exec c1 -- sh -c "$LOOK" | xargs)" 'newer new 0 0'
stock stop --force c1
stock snapshot restore c1 first
is "$(stock file pull c1/root/kept -)" old
stock admin shutdown
echo 'passed: lvmcluster is given back'

export INCUS_DIR=/mnt/recovered
mkdir -m 711 "$INCUS_DIR"
incusd --logfile /mnt/recovered.log &
incus admin waitready --timeout=600
incus query -X POST /internal/recover/import -d '{"pools": [{"name": "remote", "driver": "lvmcluster", "config": {"source": "san"}}]}'
is "$(incus storage volume list remote -f csv -c n | sort | xargs)" 'c1 c1/first data data/first disk'
is "$(incus file pull c1/root/kept -)" old
incus admin doctor | grep 'without a watchdog'
echo 'passed: lvmcluster is recovered'
