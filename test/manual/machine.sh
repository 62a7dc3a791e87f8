# machine.sh NAME: turns the namespaces that it runs in into a machine of the lab, and keeps them. See lab.sh.
set -eu
files=$LAB/$1
hostname "$1"

mount -t overlay overlay -o "lowerdir=/etc,upperdir=$files/etc,workdir=$files/etc-work" /etc
ln -sf "$LAB/hosts" /etc/hosts
: >/etc/default/incusd
mount --bind "$files/lib" /var/lib
mount --bind "$files/log" /var/log
mount --bind "$files/srv" /srv
mount --bind "$LAB/mnt" /mnt
mount -t tmpfs -o mode=755 tmpfs /run
mkdir /run/lock

# A /dev without the disks of the host: pages format /dev/sdb.
dev=$files/dev
mkdir "$dev"
mount -t tmpfs -o mode=755 tmpfs "$dev"
mkdir "$dev/pts" "$dev/shm"
mount --bind /dev/pts "$dev/pts"
for name in null zero full random urandom tty ptmx fd stdin stdout stderr fuse kvm net vhost-net vhost-vsock loop-control btrfs-control; do
  if [ -e "/dev/$name" ] || [ -h "/dev/$name" ]; then cp -a "/dev/$name" "$dev"; fi
done
for number in $(seq 0 63); do mknod "$dev/loop$number" b 7 "$number"; done
mount --rbind "$dev" /dev

echo $$ >"$files/pid"
exec sleep infinity
