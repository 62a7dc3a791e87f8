#!/bin/bash
# Runs in the machine for the tests of storage once its root is there: what systemd would do, as far as storage needs it.
# The command has a disk at /mnt, and the installed product in PATH.
export PATH=/payload/usr/lib/incus-ts/bin:/payload:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LC_ALL=C.UTF-8 TERM=dumb
mkdir -p /dev/pts /dev/shm /run/lock
mount -t devpts devpts /dev/pts
for folder in /dev/shm /run /tmp; do mount -t tmpfs tmpfs "$folder"; done
mkdir -p /run/lock /run/lvm
mount -t cgroup2 cgroup2 /sys/fs/cgroup
ln -sfn /proc/self/fd /dev/fd
hostname storage
ip link set lo up
/lib/systemd/systemd-udevd --daemon --resolve-names=never
modprobe -a loop $(sed -n "s,.*payload.modules=\([^ ]*\).*,\1,p" /proc/cmdline | tr , " ")
udevadm trigger
udevadm settle
command=$(sed -n 's/.*payload.command=\([^ ]*\).*/\1/p' /proc/cmdline)
mkfs.ext4 -q -O ^has_journal /dev/vdc
mount /dev/vdc /mnt
# As the package does when it is installed.
echo root:1000000:1000000000 | tee /etc/subuid >/etc/subgid
stty -F /dev/ttyS1 -onlcr -echo
# For every script: is ACTUAL EXPECTED.
is() { [ "$1" = "$2" ] || { echo "expected \"$2\", got \"$1\""; return 1; }; }
export -f is
cd /payload
[ ! -f prepare ] || bash prepare >/dev/ttyS1 2>&1
bash "/payload/$command" </dev/null >/dev/ttyS1 2>&1
echo $? >/dev/ttyS2
sync
echo o >/proc/sysrq-trigger
sleep infinity
