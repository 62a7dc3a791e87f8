#!/bin/bash
# In the machine of `npm run test:storage -- --watchdog`. With soft_noboot, softdog logs the reset instead of doing it.
set -eEu
export INCUS_DIR=/mnt/incus INCUS_CONF=/mnt/client
mkdir -m 711 "$INCUS_DIR"
trap 'echo "failed at line $LINENO"; tail -n 10 /mnt/log "$INCUS_DIR"/run/{fence.log,watchdog-state} | cut -c 1-200' ERR
start_daemon() {
  incusd --fake --logfile /mnt/log &
  daemon=$!
  incus admin waitready --timeout=600
}
eventually() {
  local deadline=$((SECONDS + 120))
  until "$@"; do
    [ "$SECONDS" -lt "$deadline" ] || return 1
    sleep 0.5
  done
}
resets() { [ "$(dmesg | grep -c 'Reboot ignored' || true)" = "$1" ]; }
is_armed() { grep -qsx armed "$INCUS_DIR/run/watchdog-state"; }
is_off() { [ ! -e "$INCUS_DIR/run/watchdog-state" ]; }
warns() { incus warning list --format json | grep -q -- "$1"; }
promises() { incus admin sql global 'SELECT lease_ms FROM nodes_leases' | grep -q "$1"; }
fence() { cut -d ' ' -f 1 "$INCUS_DIR/run/fence"; }
# Longer than the watchdog's timeout.
outlasts_timeout() { sleep 13; }

ip link set lo up
start_daemon
incus config set core.https_address=127.0.0.1:8443
incus cluster enable one
incus config set cluster.healing_threshold=20 cluster.watchdog_device=/dev/watchdog0
eventually warns 'No such file'
echo 'passed: a missing device is reported'

modprobe softdog soft_noboot=1
eventually is_armed
eventually promises 24000
kill "$daemon"
wait "$daemon"
outlasts_timeout
is_armed
resets 0
echo 'passed: the fence keeps the watchdog without the daemon'

kill -9 "$(fence)"
eventually resets 1
echo 'passed: a dead fence resets the host'

rm "$INCUS_DIR/run/watchdog-state"
start_daemon
eventually is_armed
# The longer lease of the announced stop ends with the start.
eventually promises 24000
kill -STOP "$daemon"
kill "$(fence)"
eventually is_off
kill -CONT "$daemon"
eventually is_armed
echo 'passed: SIGTERM turns it off, and the next fence turns it on'

incus admin shutdown
wait "$daemon"
is_off
kill -9 "$(fence)"
outlasts_timeout
resets 1
echo 'passed: a shutdown turns it off'
