#!/bin/bash
# `lvmlockd.sh HOST_ID [IO_TIMEOUT]` in a machine for the tests of storage: starts sanlock and lvmlockd as docs/storage/shared-lvm.md says, but without
# a watchdog. A lease lasts eight I/O timeouts, and joining a lockspace takes two.
set -eu
printf 'global { use_lvmlockd = 1 }\nbackup { backup = 0 archive = 0 }\n' >/etc/lvm/lvm.conf
# LVM makes its device nodes by itself, which halves the time of a command under emulation.
if [ -n "${WITHOUT_UDEV:-}" ]; then
  echo 'activation { udev_sync = 0 udev_rules = 0 monitoring = 0 reserved_memory = 0 }' >>/etc/lvm/lvm.conf
  for rules in /lib/udev/rules.d/*-{dm,dm-notify,lvm}.rules; do : >"/etc/udev/rules.d/${rules##*/}"; done
  udevadm control --reload
fi
echo "local { host_id = $1 }" >/etc/lvm/lvmlocal.conf
# As root, because this machine's udev does not give devices to the group `disk`.
sanlock daemon -U root -G root -w 0 -e "host-$1"
until sanlock client status &>/tmp/sanlock.out; do sleep 0.2; done
lvmlockd --gl-type sanlock --sanlock-timeout "${2:-3}"
until lvmlockctl --info &>/tmp/lvmlockd.out; do sleep 0.2; done
