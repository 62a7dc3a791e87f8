#!/bin/bash
# In the machine of `npm run test:storage -- --zfs-peers`: ZFS pools of the installed daemon exchange streams with those of a stock one,
# and a container manages its own dataset. $PARTS names the functions to run.
set -eEu
export INCUS_CONF=/mnt/client
mkdir -m 711 /mnt/ours /mnt/stock
libraries=$(dirname "$(find /payload/stock -name 'libcowsql.so*' | head -n 1)")
INCUS_DIR=/mnt/ours incusd --logfile /mnt/ours.log &
LD_LIBRARY_PATH=$libraries INCUS_DIR=/mnt/stock /payload/stock/usr/libexec/incus/incusd --logfile /mnt/stock.log >/mnt/stock.out 2>&1 &
trap 'echo "failed at line $LINENO"; tail -n 5 /mnt/ours.log /mnt/stock.log' ERR
client() { /payload/stock/usr/bin/incus --quiet "$@"; }
port=8441
for one in ours stock; do
  export INCUS_DIR=/mnt/$one
  client admin waitready --timeout=600
  client config set core.https_address "127.0.0.1:$port"
  client storage create default zfs size=1GiB zfs.pool_name="$one"
  client profile device add default root disk path=/ pool=default
  client image import /payload/image.tar.gz --alias busybox
  client remote add "$one" "https://127.0.0.1:$port" --accept-certificate --token "$(client config trust add test)"
  port=$((port + 1))
done

get() { zfs get -Hp -o value "$1" "$2"; }
# Only a send stream keeps the GUID of a snapshot.
streamed() { is "$(get guid "$2")" "$(get guid "$1" || echo missing)"; }
note() { echo "$2" | client file push - "$1/note"; }
noted() { is "$(client file pull "$1/note" -)" "$2"; }

# There and back: a copy, a refresh in each direction, and a backup in each direction.
containers() {
  client create ours:busybox ours:c
  client snapshot create ours:c first
  client copy ours:c stock:c
  streamed {ours,stock}/containers/c@snapshot-first
  for way in 'ours stock' 'stock ours'; do
    read -r from to <<<"$way"
    local before
    before=$(get createtxg "$to/containers/c@snapshot-first")
    client snapshot create "$from:c" "$from"
    note "$from:c" "$from"
    client copy "$from:c" "$to:c" --refresh
    noted "$to:c" "$from"
    streamed {ours,stock}/containers/c@snapshot-"$from"
    is "$(get createtxg "$to/containers/c@snapshot-first")" "$before"
    client export "$from:c" /mnt/backup.tar --optimized-storage --compression none
    client import "$to:" /mnt/backup.tar imported
    streamed "$from/containers/c@snapshot-first" "$to/containers/imported@snapshot-first"
    noted "$to:imported" "$from"
  done
}

volumes() {
  client storage volume create stock:default disk size=16MiB --type=block
  client storage volume create stock:default ext size=16MiB zfs.block_mode=true
  for name in disk ext; do
    client storage volume snapshot create stock:default "$name" first
    client storage volume copy {stock,ours}:default/"$name"
    client storage volume copy ours:default/"$name" stock:default/"back-$name"
    streamed stock/custom/default_{,back-}"$name"@snapshot-first
  done
  is "$(findmnt -no FSTYPE /mnt/ours/storage-pools/default/custom/default_ext)" ext4
}

pools() {
  client storage create ours:second zfs size=512MiB
  client create ours:busybox ours:b -d root,initial.zfs.block_mode=true
  client snapshot create ours:b first
  client copy ours:b ours:b2 --storage second
  client snapshot create ours:b later
  note ours:b later
  client copy ours:b ours:b2 --storage second --refresh
  streamed {ours/containers/b,second/containers/b2}@snapshot-later
  client start ours:b2
  is "$(client exec ours:b2 -- sh -c 'cat /note; grep -c " / ext4 " /proc/mounts')" $'later\n1'
  client delete --force ours:b ours:b2
  client storage volume create ours:default v
  client storage volume copy ours:{default,second}/v
  client storage volume snapshot create ours:default v later
  client storage volume copy ours:{default,second}/v --refresh
  streamed {ours,second}/custom/default_v@snapshot-later
}

delegation() {
  # The image has no `zfs`: the container runs that of the machine.
  inside() { client exec ours:d -- /host/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2 --library-path /host/lib/x86_64-linux-gnu /host/sbin/zfs "$@"; }
  client create ours:busybox ours:d -d root,initial.zfs.delegate=true
  client config device add ours:d host disk source=/usr path=/host
  client start ours:d
  inside create -o mountpoint=/child ours/containers/d/child
  note ours:d/child old
  client snapshot create ours:d first
  note ours:d/child new
  client snapshot restore ours:d first
  inside mount -a
  noted ours:d/child old
  client storage volume create ours:default own zfs.delegate=true
  client config device add ours:d own disk pool=default source=own path=/own
  inside create -u ours/custom/default_own/child
  client config device remove ours:d own
  is "$(inside list -Ho name | xargs)" 'ours ours/containers ours/containers/d ours/containers/d/child'
  client export ours:d /mnt/backup.tar 2>&1 | grep -q 'has child datasets'
  client stop --force ours:d
  client copy ours:d stock:d --instance-only
  is "$(get type stock/containers/d/child)" filesystem
  client delete ours:d
}

for part in $PARTS; do
  "$part"
  echo "passed: $part"
done
