#!/bin/bash
# In the machine of `npm run test:storage -- --speed`: how long commands take with the installed daemon and with a stock one, on pools of
# the kinds in $KINDS. They take turns, and the stock client asks both.
set -eu
export INCUS_CONF=/mnt/client
mkdir -m 711 /mnt/ours /mnt/stock
libraries=$(dirname "$(find /payload/stock -name 'libcowsql.so*' | head -n 1)")
INCUS_DIR=/mnt/ours incusd --logfile /mnt/ours.log &
LD_LIBRARY_PATH=$libraries INCUS_DIR=/mnt/stock /payload/stock/usr/libexec/incus/incusd --logfile /mnt/stock.log >/mnt/stock.out 2>&1 &
trap 'tail -n 20 /mnt/ours.log /mnt/stock.log /mnt/stock.out' ERR
client() { INCUS_DIR=/mnt/$1 /payload/stock/usr/bin/incus --quiet "${@:2}" >/dev/null; }
timed() { # SERVER WHAT COMMAND...
  local began ended
  began=$(date +%s%N)
  client "$1" "${@:3}"
  ended=$(date +%s%N)
  echo "{\"kind\":\"$kind\",\"server\":\"$1\",\"what\":\"$2\",\"ms\":$(((ended - began) / 1000000))}"
}
for server in ours stock; do
  client "$server" admin waitready --timeout=600
  client "$server" image import /payload/image.tar.gz --alias busybox
done
for kind in $KINDS; do
  for server in ours stock; do
    # Names of groups and datasets are those of the pool.
    if [ "$kind" = ceph ]; then keys=(ceph.osd.pg_num=4 volume.size=64MiB); else keys=(size=1GiB); fi
    client "$server" storage create "$server-$kind" "$kind" "${keys[@]}"
    # The image is unpacked for the first one.
    client "$server" create busybox first --storage "$server-$kind"
    client "$server" delete first
  done
  for round in $(seq "$ROUNDS"); do
    # The first one also pays for what udev still does after the other.
    if ((round % 2)); then order='ours stock'; else order='stock ours'; fi
    for server in $order; do
      timed "$server" 'launch' launch busybox c1 --storage "$server-$kind"
      timed "$server" 'snapshot create' snapshot create c1 one
      timed "$server" 'copy' copy c1 c2 --instance-only
      timed "$server" 'delete' delete c2
      timed "$server" 'snapshot delete' snapshot delete c1 one
      client "$server" delete --force c1
    done
    echo "round $round of $ROUNDS: $kind"
  done
done
