#!/bin/bash
# `two-hosts-setup.sh NUMBER` in each machine of two-hosts.mjs: its address, its lock manager, its daemon, and a port for commands.
set -eu
export INCUS_DIR=/mnt/incus INCUS_CONF=/mnt/client
nic=$(ls /sys/class/net | grep -m 1 ^e)
ip address add "10.98.0.$1/24" dev "$nic"
ip link set "$nic" up
bash /payload/lvmlockd.sh "$1" 6
# Healing needs the watchdog of sanlock, but a reset would end the test. So the client reports one.
sanlock=$(command -v sanlock)
mv "$sanlock" "$sanlock.real"
printf '#!/bin/bash\nset -o pipefail\n%s "$@" | sed s/use_watchdog=0/use_watchdog=1/\n' "$sanlock.real" >"$sanlock"
chmod +x "$sanlock"
mkdir -m 711 "$INCUS_DIR"
setsid incusd --logfile /mnt/log --verbose &>/mnt/out &
# The last line of an answer is the status. Only the other machine is on the cable.
cat >/mnt/answer <<'SCRIPT'
read -r -d '' command
said=$(mktemp)
bash -ec "$command" </dev/null &>"$said"
status=$?
printf '%s\n%s\n' "$(<"$said")" "$status"
SCRIPT
incus admin waitready --timeout=900
setsid busybox nc -ll -p 7000 -e /bin/bash /mnt/answer &>/mnt/answer.out &
