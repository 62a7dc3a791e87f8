#!/bin/bash
# In the machine of `npm run test:storage -- --tour`: the installed daemon, real containers and a virtual machine on pools of the kinds in $KINDS.
set -eu
export INCUS_DIR=/mnt/incus INCUS_CONF=/mnt/client
mkdir -m 711 "$INCUS_DIR"
incusd --logfile /mnt/log --verbose &
daemon=$!
trap 'tail -n 20 /mnt/log; zfs list -t all -o name,origin 2>/dev/null; lvs -a 2>/dev/null' ERR
incus admin waitready --timeout=600
incus image import /payload/image.tar.gz --alias busybox >/dev/null

for kind in $KINDS; do
  echo "== $kind"
  if [ "$kind" = lvm-thick ]; then options=(lvm size=3GiB lvm.use_thinpool=false); else options=("$kind" size=2GiB); fi
  incus storage create "$kind" "${options[@]}"
  incus launch busybox c1 --storage "$kind" -d root,size=200MiB
  incus exec c1 -- sh -c 'echo one >/root/kept'
  # The monitor may start after the first grep, which must not find the events of the previous pool.
  : >/mnt/events
  incus monitor --type=lifecycle --format=json >/mnt/events &
  monitor=$!
  until grep -q instance-updated /mnt/events; do incus config set c1 "user.monitor=$SECONDS"; done
  incus snapshot create c1 first
  until grep -q instance-snapshot-created /mnt/events; do sleep 0.1; done
  kill "$monitor"
  # Only a snapshot that copies files freezes the container.
  is "$(grep -c instance-paused /mnt/events || true)" "$([ "$kind" = lvm-thick ] && echo 1 || echo 0)"
  incus exec c1 -- sh -c 'echo two >/root/kept'
  incus copy c1 c2
  incus start c2
  is "$(incus exec c2 -- cat /root/kept)" two
  incus stop --force c1
  incus snapshot restore c1 first
  incus start c1
  is "$(incus exec c1 -- cat /root/kept)" one
  if incus exec c1 -- dd if=/dev/urandom of=/root/large bs=1M count=300 2>/dev/null; then echo 'the size of the root disk is no limit'; exit 1; fi
  incus exec c1 -- rm /root/large
  incus storage volume create "$kind" data size=50MiB
  incus storage volume attach "$kind" data c1 /data
  incus exec c1 -- sh -c 'echo three >/data/file'
  incus fork c1 f1 f2
  incus exec f1 -- sh -c 'echo forked >/data/file'
  incus delete --force f1
  is "$(incus exec f2 -- cat /root/kept /data/file | xargs)" 'one three'
  incus delete --force f2
  is "$(incus storage volume list "$kind" --format csv | grep -c ^custom)" 1
  # Containers outlive their daemon.
  kill -9 "$daemon"
  incusd --logfile /mnt/log --verbose &
  daemon=$!
  incus admin waitready --timeout=600
  is "$(incus exec c1 -- cat /data/file)" three
  incus export c1 /mnt/c1.tar.gz --force >/dev/null
  incus delete --force c1 c2
  incus import /mnt/c1.tar.gz c3 --storage "$kind" >/dev/null
  incus start c3
  is "$(incus exec c3 -- cat /root/kept)" one
  incus delete --force c3
  incus storage volume delete "$kind" data

  # Disks of virtual machines are devices of the pool.
  disk() { echo "$INCUS_DIR/storage-pools/$kind/.disks/$1/device"; }
  note() { echo "$2" | dd of="$(disk "$1")" conv=notrunc,fsync status=none; }
  noted() { head -n 1 "$(disk "$1")" | tr -d '\0'; }
  incus create --empty --vm v1 --storage "$kind" -d root,size=16MiB -c limits.memory=64MiB -c security.secureboot=false
  note virtual-machines/v1 one
  incus snapshot create v1 first
  note virtual-machines/v1 two
  incus storage volume create "$kind" disk --type=block size=16MiB
  note custom/default_disk three
  incus config device add v1 more disk pool="$kind" source=disk
  incus start v1
  is "$(incus list v1 --format csv -c s)" RUNNING
  incus config device set v1 root size=32MiB
  is "$(blockdev --getsize64 "$(disk virtual-machines/v1)")" 33554432
  incus storage volume set "$kind" disk size=20MiB
  is "$(blockdev --getsize64 "$(disk custom/default_disk)")" 20971520
  incus copy v1 v2 --device more,type=none
  incus stop --force v1
  is "$(noted virtual-machines/v2)" two
  incus snapshot restore v1 first
  is "$(noted virtual-machines/v1)" one
  incus export v1 /mnt/v1.tar.gz --force >/dev/null
  incus storage volume copy "$kind/disk" "$kind/copied"
  incus delete --force v1 v2
  incus import /mnt/v1.tar.gz v3 --storage "$kind" >/dev/null
  is "$(noted virtual-machines/v3)" one
  incus delete --force v3
  is "$(noted custom/default_copied)" three
  incus storage volume delete "$kind" disk
  incus storage volume delete "$kind" copied
  # One pass over a Proxmox backup writes the devices of both volumes.
  incus import /payload/vm.vma v4 --storage "$kind" --quiet
  is "$(noted virtual-machines/v4) $(noted custom/default_v4-disk2)" 'system data'
  incus delete v4
  incus image delete busybox
  incus storage delete "$kind"
  incus image import /payload/image.tar.gz --alias busybox >/dev/null
  echo "passed: $kind"
done
kill "$daemon"
wait "$daemon"
