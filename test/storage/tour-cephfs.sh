#!/bin/bash
# In the machine of `npm run test:storage -- --tour cephfs`: the installed daemon with containers that share CephFS.
set -eEu
chmod 711 /mnt
export INCUS_DIR=/mnt/incus INCUS_CONF=/mnt/client
mkdir -m 711 "$INCUS_DIR"
trap 'echo "failed at line $LINENO"; tail -n 10 /mnt/daemon.log' ERR

incusd --logfile /mnt/daemon.log &
incus admin waitready --timeout=600
incus image import /payload/image.tar.gz --alias busybox --quiet
incus storage create local dir
incus storage create shared cephfs cephfs.path=suite/incus
incus storage volume create shared uploads size=100MiB
# This kernel has no idmapped mounts of CephFS.
for name in web1 web2; do
  incus launch busybox "$name" --storage local -c security.privileged=true --quiet
  incus storage volume attach shared uploads "$name" /uploads
done
for _ in 1 2 3; do ! incus exec web1 -- true || break; done
incus exec web1 -- sh -c 'echo old >/uploads/file'
incus storage volume snapshot create shared uploads first
incus exec web2 -- sh -c 'echo new >>/uploads/file'
is "$(incus exec web1 -- cat /uploads/file | xargs)" 'old new'
echo 'passed: two containers share a volume'

incus fork web1 trial
incus exec trial -- sh -c 'echo forked >>/uploads/file'
is "$(incus exec trial -- cat /uploads/file | xargs)" 'old new forked'
incus delete --force trial
is "$(incus storage volume list shared --format csv -c n | xargs)" 'uploads uploads/first'
echo 'passed: a fork has its own copy of a volume'

incus config device add web1 direct disk source=cephfs:suite/incus/custom/default_uploads path=/direct
is "$(incus exec web1 -- cat /direct/file | xargs)" 'old new'
echo 'passed: a container mounts a directory without a pool'

ceph auth get-or-create client.web mon 'allow r' mds 'allow r' osd 'allow r' >/etc/ceph/ceph.client.web.keyring
incus config device add web2 direct disk source=cephfs:suite/incus/custom/default_uploads path=/direct ceph.user_name=web
is "$(incus exec web2 -- cat /direct/file | xargs)" 'old new'
is "$(incus exec web2 -- sh -c 'mkdir /direct/new || echo refused')" refused
echo 'passed: such a directory has the rights of its Ceph user'

incus delete --force web1 web2
incus admin sql global "PRAGMA foreign_keys=ON; DELETE FROM storage_volumes WHERE name='uploads'"
printf 'no\nyes\nyes\n' | incus admin recover
incus storage volume snapshot restore shared uploads first
is "$(incus storage volume file pull shared uploads/file -)" old
incus storage volume delete shared uploads
incus storage delete shared
echo 'passed: a volume is recovered with its snapshot'
