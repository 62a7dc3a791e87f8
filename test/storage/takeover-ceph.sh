#!/bin/bash
# In the machine of `npm run test:storage -- --takeover incus ceph cephfs`: pools of a stock Incus are taken over in place and given back.
set -eEu
chmod 711 /mnt
export INCUS_DIR=/mnt/incus INCUS_CONF=/mnt/own HOME=/mnt
mkdir -m 711 "$INCUS_DIR"
trap 'echo "failed at line $LINENO"; tail -n 20 /mnt/*/takeover/*.out /mnt/source.log; rbd ls --long remote' ERR
with() { LD_LIBRARY_PATH=$(echo /payload/stock/usr/lib/*-linux-*) PATH=/payload/stock/usr/libexec/incus:/payload/stock/usr/bin:$PATH "$@"; }
stock() { INCUS_CONF=/mnt/conf with /payload/stock/usr/bin/incus --quiet "$@"; }
LOOK='cat /root/kept /data/file; stat -c %u /root/kept /data/file'
SHARED=$INCUS_DIR/storage-pools/shared/custom

# Runs lxd-to-incus, and kills it when it starts an `rbd` whose arguments match the pattern.
killed_before() {
  local pattern=$1 status=0
  shift
  mkdir -p /mnt/mortal
  printf '#!/bin/sh\ncase "$*" in %s) kill -KILL "$(cat /mnt/mortal/pid)"; exit 1 ;; esac\nexec %s "$@"\n' "$pattern" "$(command -v rbd)" >/mnt/mortal/rbd
  chmod +x /mnt/mortal/rbd
  PATH=/mnt/mortal:$PATH sh -c 'echo $$ >/mnt/mortal/pid; exec lxd-to-incus "$@"' sh "$@" || status=$?
  rm /mnt/mortal/rbd
  is $status 137
}

# Prints the text and the owner of the file in an RBD snapshot of the volume "data".
in_snapshot() {
  local device
  device=$(rbd map --read-only "remote/custom_default_data@snapshot_$1")
  mount --mkdir -o ro,noload "$device" /mnt/look
  echo "$(cat /mnt/look/file) $(stat -c %u /mnt/look/file)"
  umount /mnt/look
  rbd unmap "$device"
}

with setsid incusd --group root --logfile /mnt/source.log &>/mnt/source.out </dev/null &
stock admin waitready --timeout=300
stock image import /payload/image.tar.gz --alias busybox
stock storage create remote ceph ceph.osd.pg_num=4 volume.size=64MiB
stock launch busybox c1 --storage remote
stock storage volume create remote data size=16MiB
stock storage volume attach remote data c1 /data
stock exec c1 -- sh -c 'echo old >/root/kept; echo old >/data/file; sync'
stock snapshot create c1 first
stock storage volume snapshot create remote data first
stock exec c1 -- sh -c 'echo new >/root/kept; echo new >/data/file'
ROOT=$(stat -c %u "$INCUS_DIR/storage-pools/remote/custom/default_data/file")
[ "$ROOT" != 0 ]

# This kernel has no idmapped mounts of CephFS, so only a privileged container can keep such a volume.
stock storage create shared cephfs source=suite/incus
stock storage create local dir
stock storage volume create shared uploads size=100MiB
stock launch busybox trusted --storage local -c security.privileged=true
stock storage volume attach shared uploads trusted /uploads
stock exec trusted -- sh -c 'echo old >/uploads/file; sync'
stock storage volume snapshot create shared uploads first
stock exec trusted -- sh -c 'echo recent >/uploads/file'
stock storage volume create shared shifted
stock storage volume attach shared shifted c1 /shifted
stock exec c1 -- touch /shifted/file
stock storage volume snapshot create shared shifted first
echo "filled after $SECONDS s"

lxd-to-incus --dry-run 2>&1 | tee /mnt/said
grep -q 'default_shifted/first.*which CephFS cannot change' /mnt/said
grep -q 'Linux 6.7' /mnt/said
grep -q '1 will be taken again' /mnt/said
stock storage volume snapshot delete shared shifted first
stock storage volume detach shared shifted c1
echo 'passed: the obstacles of CephFS are named'

if [[ $KILL_AT == *Giving* ]]; then
  # At the first moment the volume has the content of its snapshot. At the second the original snapshot is gone.
  killed_before '*snap\ create*rewritten*' --yes
  killed_before '*snap\ rename*rewritten*' --back
  lxd-to-incus --back
  is "$(stock exec c1 -- sh -c "$LOOK" | xargs)" 'new new 0 0'
  is "$(in_snapshot first)" "old $ROOT"
  echo "passed: a kill while a snapshot is taken again loses nothing ($SECONDS s)"
fi

# The pools of LXD differ by this name.
rbd rename remote/incus_remote remote/lxd_remote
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
is "$(in_snapshot first)" 'old 0'
echo 'passed: ceph is taken over'

is "$(incus exec trusted -- cat /uploads/file)" recent
is "$(stat -c %u "$SHARED/default_shifted/file")" 0
incus exec trusted -- sh -c 'echo newer >/uploads/file'
echo 'passed: cephfs is taken over'

incus storage volume detach shared uploads trusted
incus admin sql global "PRAGMA foreign_keys=ON; DELETE FROM storage_volumes WHERE name='uploads'"
printf 'no\nyes\nyes\n' | incus admin recover
incus storage volume copy shared/uploads/first shared/copy
is "$(cat "$SHARED/default_copy/file")" old
incus storage volume delete shared copy
echo "passed: a volume of cephfs is recovered with its snapshot ($SECONDS s)"

lxd-to-incus --back
is "$(stock exec c1 -- sh -c "$LOOK" | xargs)" 'newer new 0 0'
is "$(stock exec trusted -- cat /uploads/file)" newer
is "$(ls -A "$SHARED/.." | xargs)" 'custom custom-snapshots'
stock storage volume attach shared shifted c1 /shifted
is "$(stock exec c1 -- stat -c %u /shifted/file)" 0
stock stop --force c1 trusted
stock storage volume snapshot restore shared uploads first
is "$(cat "$SHARED/default_uploads/file")" old
echo 'passed: cephfs is given back'

is "$(rbd device list)" ''
stock snapshot restore c1 first
is "$(stock file pull c1/root/kept -)" old
is "$(in_snapshot first)" "old $ROOT"
stock delete c1
stock storage volume snapshot restore remote data first
stock storage volume delete remote data
is "$(rbd ls remote | grep -E 'custom|staging' | xargs)" ''
echo 'passed: ceph is given back'
