#!/bin/bash
# In the machine of `npm run test:storage -- --backups`: the installed daemon backs up to a restic repository and restores from it, on
# pools of the kinds in $KINDS. No mount is shared here, as on a host without systemd.
set -Eeu
export INCUS_DIR=/mnt/incus INCUS_CONF=/mnt/client
mkdir -m 711 "$INCUS_DIR"
incusd --logfile /mnt/log --verbose &
daemon=$!
trap 'echo "failed: line $LINENO"; tail -n 20 /mnt/log; objects' ERR
step() { echo "-- $1 ($SECONDS s)"; }
objects() { if [ "${kind:-}" = zfs ]; then zfs list -H -t all -o name; else lvs --noheadings -o name; fi; }
pool() { echo "$INCUS_DIR/storage-pools/$kind/$1"; }
# Data at the start, after a hole, and at the very end of a disk of 16 MiB.
scatter() { for at in 0 81 255; do dd if=/dev/urandom of="$(pool ".disks/$1/device")" bs=64K count=1 seek=$at conv=notrunc,fsync status=none; done; }
same_disks() { cmp "$(pool ".disks/$1/device")" "$(pool ".disks/$2/device")"; }
incus admin waitready --timeout=600
incus image import /payload/image.tar.gz --alias busybox >/dev/null
echo secret | incus backup repository create offsite /mnt/offsite --password-file -

for kind in $KINDS; do
  echo "== $kind"
  case $kind in
    zfs) options=(zfs zfs.clone_copy=false) ;;
    lvm) options=(lvm) ;;
    lvm-thick) options=(lvm lvm.use_thinpool=false) ;;
  esac
  incus storage create "$kind" "${options[@]}" size=2GiB volume.size=40MiB
  container=c-$kind machine=v-$kind files=files-$kind disk=disk-$kind

  step 'a running restic keeps no other volume busy'
  incus launch busybox "$container" --storage "$kind" >/dev/null
  incus exec "$container" -- sh -c 'echo one >/root/kept; ln /root/kept /root/link; chown 12:34 /root/kept'
  incus storage volume create "$kind" spare
  incus create busybox other --storage "$kind" >/dev/null
  incus storage volume attach "$kind" spare other /spare
  incus start other
  incus backup create offsite "$container" >/dev/null &
  backup=$!
  until restic=$(pgrep -f '^[^ ]*restic .*backup --json'); do kill -0 "$backup"; sleep 0.2; done
  kill -STOP "$restic"
  incus delete --force other
  incus storage volume delete "$kind" spare
  is "$(objects | grep -c 'other\|spare' || true)" 0
  kill -CONT "$restic"
  wait "$backup"

  step 'a container'
  incus backup create offsite "$container" >/dev/null
  added=$(incus query "/1.0/x-backup-repositories/offsite/backups?name=$container" | sed -n 's/.*"added": *\([0-9]*\).*/\1/p' | xargs)
  echo "bytes added: $added"
  [ "${added#* }" -lt 10000 ]
  incus backup restore offsite "$container" restored >/dev/null
  if [ "$kind" = zfs ]; then incus storage volume set zfs container/restored zfs.delegate=true; fi
  incus start restored
  is "$(incus exec restored -- sh -c 'echo $(cat /root/link; stat -c "%u:%g %h" /root/kept)')" 'one 12:34 2'
  if [ "$kind" = zfs ]; then
    zfs create -u zfs/containers/restored/child
    incus backup create offsite restored 2>&1 | grep 'has child datasets.*Export it with --optimized-storage'
  fi
  incus delete --force "$container" restored

  step 'a volume of files'
  incus storage volume create "$kind" "$files"
  echo two >"$(pool "custom/default_$files/file")"
  incus backup create offsite --volume "$kind/$files" >/dev/null
  incus backup restore offsite --volume "$kind/$files" files >/dev/null
  diff -r "$(pool "custom/default_$files")" "$(pool custom/default_files)"

  step 'a block volume'
  incus storage volume create "$kind" "$disk" --type=block size=16MiB
  scatter "custom/default_$disk"
  incus backup create offsite --volume "$kind/$disk" >/dev/null
  incus backup restore offsite --volume "$kind/$disk" disk >/dev/null
  same_disks "custom/default_$disk" custom/default_disk

  step 'a stopped VM'
  incus create --empty --vm "$machine" --storage "$kind" -d root,size=16MiB -d root,size.state=16MiB >/dev/null
  scatter "virtual-machines/$machine"
  echo three >"$(pool "virtual-machines/$machine/qemu.nvram")"
  incus backup create offsite "$machine" >/dev/null
  incus backup restore offsite "$machine" restored >/dev/null
  same_disks "virtual-machines/$machine" virtual-machines/restored
  is "$(cat "$(pool virtual-machines/restored/qemu.nvram)")" three

  is "$(objects | grep -c 'capture\|@copy-' || true)" 0
  incus delete "$machine" restored
  for volume in "$files" files "$disk" disk; do incus storage volume delete "$kind" "$volume"; done
  incus storage delete "$kind"
  echo "passed: $kind ($SECONDS s)"
done
kill "$daemon"
wait "$daemon"
