# enter.sh ROOT COMMAND...: runs a command with a Debian tree as its root. Needs a mount namespace of its own.
# chroot would not do: the kernel refuses user namespaces below it, which containers need.
set -eu
root=$1
shift
mount --bind "$root" "$root"
for part in dev proc sys; do mount --rbind "/$part" "$root/$part"; done
mount -t tmpfs -o mode=755 tmpfs "$root/run"
mkdir -m 1777 "$root/run/lock"
cd "$root"
pivot_root . mnt
umount -l /mnt
cd /checkout
exec "$@"
