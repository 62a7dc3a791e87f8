#!/bin/bash
# In the machine of `npm run test:storage -- --hardware`: the installed daemon passes USB and PCI devices, which QEMU emulates outside.
set -eEu
export INCUS_DIR=/mnt/incus INCUS_CONF=/mnt/client
mkdir -m 711 "$INCUS_DIR"
incusd --logfile /mnt/log --verbose &
trap 'echo "failed at line $LINENO"; tail -n 30 /mnt/log; cat "$INCUS_DIR"/logs/v1/qemu* 2>/dev/null | tail -n 20' ERR
fails() { if "$@" >/mnt/said 2>&1; then echo "succeeded: $*"; return 1; fi; cat /mnt/said; }
soon() { for _ in $(seq 300); do if "$@" >/dev/null 2>&1; then return; fi; sleep 0.2; done; echo "never came true: $*"; return 1; }
never() { ! "$@"; }
# What QEMU says of the machine v1.
monitor() {
  /payload/usr/lib/incus-ts/bin/node -e '
    const socket = require("node:net").connect(process.argv[1]);
    const ask = (execute, more) => socket.write(JSON.stringify({ execute, ...more }));
    ask("qmp_capabilities");
    ask("human-monitor-command", { arguments: { "command-line": process.argv[2] }, id: "said" });
    require("node:readline").createInterface({ input: socket }).on("line", (line) => {
      const { id, return: said } = JSON.parse(line);
      if (id === "said") console.log(said.replaceAll("\r", "")), socket.destroy();
    });' "$INCUS_DIR/run/v1/qemu.files" "$1"
}
driver() { basename "$(readlink "/sys/bus/pci/devices/$1/driver")"; }
incus admin waitready --timeout=600
incus storage create default dir
incus image import /payload/image.tar.gz --alias busybox >/dev/null
incus info --resources | sed -n '/^USB/,$p' | grep -E 'Vendor|Product|Address' | head -40

echo '== containers'
incus launch busybox c1 --storage default
incus config device add c1 tablet usb vendorid=0627 productid=0001 mode=0600
incus config device add c1 stick unix-hotplug vendorid=46f4 productid=0001
incus exec c1 -- find /dev/bus /dev/sda /dev/sdb 2>/dev/null || true
tablet=$(incus exec c1 -- find /dev/bus/usb -type c)
incus exec c1 -- test -b /dev/sda
controller=$(basename "$(dirname "$(readlink -f /sys/bus/usb/devices/usb1)")")
echo "$controller" >/sys/bus/pci/drivers/xhci_hcd/unbind
soon never incus exec c1 -- test -e "$tablet"
soon never incus exec c1 -- test -e /dev/sda
echo "$controller" >/sys/bus/pci/drivers/xhci_hcd/bind
soon incus exec c1 -- sh -c 'test -n "$(find /dev/bus/usb -type c)"'
soon incus exec c1 -- sh -c 'test -b /dev/sda || test -b /dev/sdb'
fails incus config device add c1 none usb vendorid=ffff required=true
incus delete --force c1

echo '== virtual machines'
nics=$(grep -l 0x10d3 /sys/bus/pci/devices/*/device | xargs -n 1 dirname | xargs -n 1 basename)
first=$(echo "$nics" | head -n 1) second=$(echo "$nics" | tail -n 1)
name=$(ls "/sys/bus/pci/devices/$second/net")
card=$(grep -l 0x1111 /sys/bus/pci/devices/*/device | xargs dirname | xargs basename)
incus create v1 --empty --vm --storage default -d root,size=16MiB -c limits.memory=256MiB
incus config device add v1 tablet usb vendorid=0627
incus config device add v1 network pci "address=$first"
incus config device add v1 wire nic nictype=physical "parent=$name"
incus config device add v1 screen gpu "pci=$card"
incus start v1
# "info pci" lists what is behind a port only after the firmware has numbered the buses.
is "$(monitor 'info qtree' | grep -c 'pci id 8086:10d3') $(monitor 'info usb' | grep -c 'ID: dev-incus_')" '2 1'
is "$(driver "$first") $(driver "$second") $(driver "$card")" 'vfio-pci vfio-pci vfio-pci'
echo '-- while it runs'
incus config device add v1 stick usb serial=STICK
monitor 'info usb'
monitor 'info usb' | grep -q stick
incus config device remove v1 stick
fails incus config device remove v1 screen
incus create v2 --empty --vm --storage default -d root,size=16MiB
incus config device add v2 network pci "address=$first"
fails incus start v2
incus stop --force v1
is "$(driver "$first") $(driver "$second")" 'e1000e e1000e'
soon test -e "/sys/class/net/$name"
incus delete --force v1 v2
echo 'passed: hardware'
kill %1
wait %1
