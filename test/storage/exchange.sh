#!/bin/bash
# In the machine of `npm run test:storage -- --exchange`: virtual machines go between the installed daemon and a stock one, which needs
# KVM to know them at all. $PARTS: `backups`, `copies` and `images` compare disks and configurations, `starts` boots what has come.
set -eEu
export INCUS_CONF=/mnt/client
mkdir -m 711 /mnt/ours /mnt/stock
export LD_LIBRARY_PATH_OF_STOCK=$(dirname "$(find /payload/stock -name 'libcowsql.so*' | head -n 1)")
say_why() { echo "failed at line $1"; tail -n 20 /mnt/ours.log /mnt/stock.log /mnt/stock.out; }
trap 'say_why $LINENO' ERR
# It gives QEMU five seconds to answer when it starts, which a busy host does not always keep.
qemu-system-x86_64 -machine q35 -accel help >/dev/null
for _ in $(seq 20); do
  INCUS_DIR=/mnt/stock LD_LIBRARY_PATH=$LD_LIBRARY_PATH_OF_STOCK /payload/stock/usr/libexec/incus/incusd --logfile /mnt/stock.log --verbose >/mnt/stock.out 2>&1 &
  stock=$!
  if INCUS_DIR=/mnt/stock /payload/stock/usr/bin/incus admin waitready --timeout=180; then
    INCUS_DIR=/mnt/stock /payload/stock/usr/bin/incus query /1.0 | grep '"driver":' | tee /mnt/driver
    ! grep -q qemu /mnt/driver || break
  else
    tail -n 5 /mnt/stock.log /mnt/stock.out
  fi
  kill -9 "$stock" || true
  wait "$stock" || true
done
INCUS_DIR=/mnt/ours incusd --logfile /mnt/ours.log --verbose &
client() { LD_LIBRARY_PATH=$LD_LIBRARY_PATH_OF_STOCK /payload/stock/usr/bin/incus "$@"; }
port=8441
for one in ours stock; do
  export INCUS_DIR=/mnt/$one
  client admin waitready --timeout=600
  client config set core.https_address "127.0.0.1:$port"
  client storage create default dir
  client profile device add default root disk path=/ pool=default size=16MiB
  client remote add "$one" "https://127.0.0.1:$port" --accept-certificate --token "$(client config trust add test --quiet)"
  port=$((port + 1))
done
unset INCUS_DIR
client query stock:/1.0 | grep '"driver":'
disk() { echo "/mnt/$1/storage-pools/default/virtual-machines/$2/root.img"; }
content() { head -c 1048576 "$(disk "$1" "$2")" | sha256sum | cut -c 1-20; }

compare() { # FROM NAME TO COPY
  is "$(content "$3" "$4")" "$(content "$1" "$2")"
  is "$(client config get "$3:$4" user.note)" kept
  is "$(client list "$3:$4" --format csv -c tS)" "VIRTUAL-MACHINE,2"
  client snapshot restore "$3:$4" first
  client snapshot restore "$1:$2" first
  is "$(content "$3" "$4")" "$(content "$1" "$2")"
  client snapshot restore "$1:$2" second
  is "$(stat -c %s "$(disk "$3" "$4")")" 16777216
}
failures=0
check() { # WHAT COMMANDS
  local status
  # Not as a condition: there the shell would go on after a command that fails.
  trap - ERR
  set +e
  (set -e; eval "$2") >/mnt/said 2>&1
  status=$?
  set -e
  trap 'say_why $LINENO' ERR
  if [ "$status" = 0 ]; then echo "passed: $1"; else echo "FAILED: $1"; cat /mnt/said; tail -n 15 /mnt/ours.log /mnt/stock.log; failures=$((failures + 1)); fi
}
# A virtual machine made by each server, with two snapshots that differ.
make() {
  for one in ours stock; do
    client create "$one:v-$one" --empty --vm -c limits.memory=256MiB -c user.note=kept
    dd if=/dev/urandom of="$(disk "$one" "v-$one")" bs=64k count=16 conv=notrunc status=none
    client snapshot create "$one:v-$one" first
    dd if=/dev/urandom of="$(disk "$one" "v-$one")" bs=64k count=16 conv=notrunc status=none
    client snapshot create "$one:v-$one" second
  done
}
backups() { # FROM TO
  for options in '' '--optimized-storage'; do
    check "export from $1, import to $2 $options" "client export $1:v-$1 /mnt/backup.tar.gz $options; client import $2: /mnt/backup.tar.gz b-$1; compare $1 v-$1 $2 b-$1"
    client delete "$2:b-$1" || true
  done
}
copy() { check "copy from $1 to $2, $3" "client copy $1:v-$1 $2:c-$3 --mode=$3; compare $1 v-$1 $2 c-$3"; }
pull() { copy "$1" "$2" pull; }
push() { copy "$1" "$2" push; }
relay() { copy "$1" "$2" relay; }
copies() { # FROM TO
  for mode in pull push relay; do "$mode" "$1" "$2"; done
  check "refresh of a copy from $1 at $2" "dd if=/dev/urandom of=$(disk "$1" "v-$1") bs=64k count=16 conv=notrunc status=none
    client copy $1:v-$1 $2:c-pull --refresh; is \$(content $2 c-pull) \$(content $1 v-$1)"
}
images() { # FROM TO
  check "image of a virtual machine from $1 to $2" "client publish $1:v-$1 $1: --alias vm-$1; client image copy $1:vm-$1 $2: --copy-aliases
    client create $2:vm-$1 $2:i-$1 --vm; is \$(content $2 i-$1) \$(content $1 v-$1); is \$(client list $2:i-$1 --format csv -c t) VIRTUAL-MACHINE"
  check "image file from $1 to $2" "rm -rf /mnt/image; mkdir /mnt/image; client image export $1:vm-$1 /mnt/image/; client image delete $2:vm-$1
    client image import /mnt/image/* $2: --alias file-$1; client create $2:file-$1 $2:f-$1 --vm; is \$(content $2 f-$1) \$(content $1 v-$1)"
}

# Writes "guest ready" to the serial port: cli, DS=0, SI=text, CX=12, DX=0x3f8, cld, rep outsb, and hlt for ever.
# Without cli, the timer interrupt of SeaBIOS writes the end of its own output into the text.
boot_sector() {
  printf '\xfa\x31\xc0\x8e\xd8\xbe\x14\x7c\xb9\x0c\x00\xba\xf8\x03\xfc\xf3\x6e\xf4\xeb\xfdguest ready\n%478s\x55\xaa' ''
}
# A server boots what the other one has made: a VM with a snapshot, by an exported file, and an image.
# By BIOS, because the outer QEMU aborts when nested UEFI firmware writes CR8 while an interrupt is pending.
starts() { # FROM TO
  local bios='-c security.secureboot=false -c security.csm=true -c limits.memory=256MiB'
  client create "$1:s-$1" --empty --vm $bios
  boot_sector | dd of="$(disk "$1" "s-$1")" conv=notrunc status=none
  client snapshot create "$1:s-$1" first
  client publish "$1:s-$1" "$1:" --alias "own-$1"
  check "start at $2 of an export from $1" "client export $1:s-$1 /mnt/backup.tar.gz; client import $2: /mnt/backup.tar.gz e-$1; boots $2 e-$1
    client snapshot restore $2:e-$1 first; boots $2 e-$1"
  check "start at $2 of an image from $1" "client image copy $1:own-$1 $2: --copy-aliases
    client create $2:own-$1 $2:p-$1 --vm $bios; boots $2 p-$1"
}
boots() { # SERVER NAME
  client start "$1:$2"
  for _ in $(seq 100); do
    if client console "$1:$2" --show-log | grep -a 'guest ready'; then
      client stop --force "$1:$2"
      return
    fi
    sleep 2
  done
  client console "$1:$2" --show-log | tail -c 2000
  client info "$1:$2" --show-log | tail -n 30
  return 1
}

make
for part in $PARTS; do
  "$part" stock ours
  "$part" ours stock
done
echo "$failures failed"
exit "$failures"
