#!/bin/bash
# In the machine of `npm run test:storage -- --takeover`: pools of the kinds in $KINDS, filled by a stock Incus or an LXD, come over in
# place and go back, also after `lxd-to-incus` was killed at each of its steps.
set -eEu
chmod 711 /mnt
export INCUS_DIR=/mnt/incus INCUS_CONF=/mnt/own LXD_DIR=/mnt/lxd LXD_CONF=/mnt/conf HOME=/mnt
mkdir -m 711 "$INCUS_DIR"
trap 'echo "failed at line $LINENO"; tail -n 20 /mnt/*/takeover/*.out /mnt/source.log; zfs list -t all -o name,origin 2>/dev/null; lvs -a 2>/dev/null' ERR

with() { LD_LIBRARY_PATH=$(echo /payload/stock-$SOURCE/usr/lib/*-linux-*):/payload/libraries PATH=/payload/stock-$SOURCE/usr/libexec/incus:/payload/stock-$SOURCE/usr/bin:$PATH "$@"; }
if [ "$SOURCE" = lxd ]; then
  mkdir -m 711 "$LXD_DIR"
  stock() { with lxc "$@"; }
  snapshot() { stock snapshot "$@"; }
  restore() { stock restore "$@"; }
  snapshot_volume() { stock storage volume snapshot "$@"; }
  admin() { with lxd "$@"; }
  daemon=lxd
else
  unset LXD_DIR
  stock() { INCUS_CONF=/mnt/conf with /payload/stock-incus/usr/bin/incus "$@"; }
  snapshot() { stock snapshot create "$@"; }
  restore() { stock snapshot restore "$@"; }
  snapshot_volume() { stock storage volume snapshot create "$@"; }
  admin() { stock admin "$@"; }
  daemon=incusd
fi

# The source makes virtual machines only if QEMU answers within seconds at its start, which a busy host does not always allow.
qemu-system-x86_64 -machine q35 -accel help >/dev/null
for _ in $(seq 10); do
  with setsid "$daemon" --group root --logfile /mnt/source.log &>/mnt/source.out </dev/null &
  while kill -0 $! && ! admin waitready --timeout=20; do :; done
  ! stock query /1.0 | grep '"driver":.*qemu' || break
  tail -n 5 /mnt/source.out
  ! kill -0 $! || admin shutdown
  wait
done

# Writes the first line of a disk, as its guest would. The source hides the devices of disks that are not in use.
write() { # POOL FOLDER VOLUME TEXT
  local name=$1/$2_${3//-/--}.block
  local device=/dev/$name
  if [ "$1" = zfs ]; then
    name=zfs/$2/$3$([ "$2" = custom ] || echo .block)
    device=/dev/zvol/$name
    zfs set volmode=dev "$name"
  else
    lvchange --activate y --ignoreactivationskip "$name"
  fi
  udevadm wait --settle --timeout=120 "$device"
  echo "$4" | dd of="$device" conv=nocreat,fsync status=none
  udevadm settle
  if [ "$1" = zfs ]; then zfs set volmode=none "$name"; else lvchange --yes --activate n "$name"; fi
}
# The first lines of the disks in an export: those of the snapshots, then that of the volume.
exported() {
  rm -f /mnt/export.tar
  "$@" /mnt/export.tar --compression=none >/dev/null
  tar -xf /mnt/export.tar --wildcards '*.img' --to-command='head -n 1; cat >/dev/null' | xargs
}
check_disks() { # CLIENT POOL TEXT
  is "$(exported "$1" export "$2-vm")" "image $3"
  is "$(exported "$1" storage volume export "$2" raw-disk)" "old $3"
}

echo image >/mnt/raw
truncate -s 8M /mnt/raw
qemu-img convert -f raw -O qcow2 /mnt/raw /mnt/rootfs.img
printf 'architecture: x86_64\ncreation_date: 1\n' >/mnt/metadata.yaml
tar -C /mnt -czf /mnt/machine.tar.gz metadata.yaml rootfs.img
stock image import /mnt/machine.tar.gz --alias machine >/dev/null

# What a container sees: its own file, that of its volume, and whose they are.
LOOK='cat /root/kept /data/file; stat -c %u /root/kept /data/file'
stock image import /payload/image.tar.gz --alias busybox >/dev/null
for kind in $KINDS; do
  if [ "$kind" = lvm-thick ]; then options=(lvm size=3GiB lvm.use_thinpool=false); else options=("$kind" size=1GiB); fi
  stock storage create "$kind" "${options[@]}"
  # ZFS writes very slowly close to a quota: its containers get none.
  [ "$kind" = zfs ] || stock storage set "$kind" volume.size=16MiB
  stock launch busybox "$kind-1" --storage "$kind" >/dev/null
  stock storage volume create "$kind" data size=50MiB
  stock storage volume attach "$kind" data "$kind-1" /data
  stock exec "$kind-1" -- sh -c 'echo old >/root/kept; echo old >/data/file'
  snapshot "$kind-1" first
  snapshot_volume "$kind" data first
  stock exec "$kind-1" -- sh -c 'echo new >/root/kept; echo new >/data/file'
  snapshot "$kind-1" second-x

  stock storage set "$kind" volume.size=16MiB
  stock init machine "$kind-vm" --vm --storage "$kind" -c limits.memory=128MiB >/dev/null
  stock storage volume create "$kind" raw-disk --type=block size=8MiB
  stock storage volume attach "$kind" raw-disk "$kind-vm"
  write "$kind" custom default_raw-disk old
  snapshot "$kind-vm" first
  snapshot_volume "$kind" raw-disk first
  write "$kind" virtual-machines "$kind-vm" new
  write "$kind" custom default_raw-disk new
  # LXD 5.0 has no such volumes.
  if [ "$SOURCE" = incus ]; then
    stock storage volume import "$kind" /mnt/raw disc --type=iso >/dev/null
    stock storage volume attach "$kind" disc "$kind-vm"
  fi
  if [ "$SOURCE $kind" = 'incus zfs' ]; then
    for key in block_mode delegate; do
      stock storage volume create zfs "$key" "zfs.$key=true"
      stock storage volume attach zfs "$key" zfs-1 "/$key"
    done
    stock exec zfs-1 -- sh -c 'echo own | tee /block_mode/file >/delegate/file'
    snapshot_volume zfs block_mode first
  fi
  echo "filled: $kind"
done

for step in $KILL_AT; do
  lxd-to-incus --yes >/mnt/said &
  takeover=$!
  until grep -q "^$step" /mnt/said; do kill -0 "$takeover"; sleep 0.1; done
  kill -9 "$takeover"
  wait "$takeover" || true
  lxd-to-incus --back
  for kind in $KINDS; do is "$(stock exec "$kind-1" -- sh -c "$LOOK" | xargs)" 'new new 0 0'; done
  echo "passed: killed at \"$step\""
done

check_zfs_keys() { # CLIENT POOL
  [ "$SOURCE $2" != 'incus zfs' ] || is "$("$1" exec zfs-1 -- stat -c '%s %u' /block_mode/file /delegate/file | xargs)" '4 0 4 0'
}

lxd-to-incus --yes
# Under emulation the daemon may load the code for its first command more slowly than the command waits.
for _ in 1 2 3; do ! incus exec "${KINDS%% *}-1" -- true || break; done
for kind in $KINDS; do
  is "$(incus exec "$kind-1" -- sh -c "$LOOK" | xargs)" 'new new 0 0'
  incus storage volume copy "$kind/data/first" "$kind/copied"
  incus storage volume attach "$kind" copied "$kind-1" /copied
  is "$(incus exec "$kind-1" -- sh -c 'cat /copied/file; stat -c %u /copied/file' | xargs)" 'old 0'
  incus storage volume detach "$kind" copied "$kind-1"
  incus storage volume delete "$kind" copied
  incus launch busybox "$kind-2" --storage "$kind" >/dev/null
  incus copy "$kind-1/first" "$kind-3"
  incus start "$kind-3"
  is "$(incus exec "$kind-3" -- cat /root/kept)" old
  incus delete --force "$kind-2" "$kind-3"
  incus exec "$kind-1" -- sh -c 'echo newer >/root/kept'

  check_zfs_keys incus "$kind"
  check_disks incus "$kind" new
  disks=$INCUS_DIR/storage-pools/$kind/.disks
  [ "$SOURCE" = lxd ] || is "$(head -n 1 "$disks/custom/default_disc.iso/device")" image
  incus start "$kind-vm"
  incus stop --force "$kind-vm"
  incus init machine "$kind-vm2" --vm --storage "$kind" >/dev/null
  incus copy "$kind-vm/first" "$kind-vm3" --device raw-disk,type=none
  is "$(head -qn 1 "$disks/virtual-machines/$kind"-vm[23]/device | xargs)" 'image image'
  incus delete "$kind-vm2" "$kind-vm3"
  for disk in "virtual-machines/$kind-vm" custom/default_raw-disk; do
    echo newer | dd of="$disks/$disk/device" conv=nocreat,fsync status=none
  done
  echo "passed: $kind is taken over"
done

lxd-to-incus --back
for kind in $KINDS; do
  is "$(stock exec "$kind-1" -- sh -c "$LOOK" | xargs)" 'newer new 0 0'
  check_zfs_keys stock "$kind"
  stock stop --force "$kind-1"
  restore "$kind-1" second-x
  stock start "$kind-1"
  is "$(stock exec "$kind-1" -- sh -c "$LOOK" | xargs)" 'new new 0 0'
  check_disks stock "$kind" newer
  restore "$kind-vm" first
  is "$(exported stock export "$kind-vm")" 'image image'
  echo "passed: $kind is given back"
done
