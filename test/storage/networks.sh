#!/bin/bash
# In the machine of `npm run test:networks`: networks for which the kernel of a host may lack modules. $PARTS: some of them only.
set -eu
export INCUS_DIR=/mnt/incus INCUS_CONF=/mnt/client
mkdir -m 711 "$INCUS_DIR"
incusd --logfile /mnt/log --verbose &
daemon=$!
trap 'tail -n 20 /mnt/log' ERR
incus admin waitready --timeout=600
incus image import /payload/image.tar.gz --alias busybox >/dev/null
incus storage create data dir
reaches() { incus exec "$1" -- ping -c 1 -W "${3:-20}" "$2" >/dev/null; }
isolated() { if reaches "$1" "$2" 3; then echo "$1 reaches $2"; return 1; fi; }
start() { # NAME DEVICE-OPTIONS...: a container with one interface
  incus init busybox "$1" --storage data
  incus config device add "$1" eth0 nic name=eth0 "${@:2}"
  incus start "$1"
}
own() { incus exec "$1" -- ip address add "$2" dev eth0; incus exec "$1" -- ip link set eth0 up; }
drop() { incus delete --force "$@"; }
# A second host, behind the interface `office`.
ip netns add other
ip link add office type veth peer name eth0 netns other
ip link set office up
ip -n other link set eth0 up
ip -n other link set lo up
ip -n other address add 192.0.2.2/24 dev eth0
other() { ip netns exec other "$@"; }
sysctl -qw net.ipv4.ip_forward=1

bridge_vlans() {
  incus network create lan ipv4.address=none ipv6.address=none
  start c1 network=lan vlan=5; own c1 198.51.100.1/24
  start c2 network=lan vlan=5; own c2 198.51.100.2/24
  start c3 network=lan vlan=6; own c3 198.51.100.3/24
  start c4 network=lan vlan=none vlan.tagged=5-7
  incus exec c4 -- ip link set eth0 up
  incus exec c4 -- ip link add link eth0 name v5 type vlan id 5
  incus exec c4 -- ip address add 198.51.100.4/24 dev v5
  incus exec c4 -- ip link set v5 up
  reaches c1 198.51.100.2
  reaches c4 198.51.100.1
  isolated c3 198.51.100.1
  # It gets another interface for that.
  incus config device set c3 eth0 vlan=5; own c3 198.51.100.3/24
  reaches c3 198.51.100.1
  drop c1 c2 c3 c4
  incus network delete lan
}

parent_vlans() {
  other ip link add link eth0 name v7 type vlan id 7
  other ip address add 203.0.113.2/24 dev v7
  other ip link set v7 up
  start c1 nictype=macvlan parent=office vlan=7; own c1 203.0.113.11/24
  reaches c1 203.0.113.2
  drop c1
  if [ -e /sys/class/net/office.7 ]; then echo 'the VLAN of the parent is left'; return 1; fi
  start c1 nictype=physical parent=office vlan=7; own c1 203.0.113.12/24
  reaches c1 203.0.113.2
  drop c1
  incus network create v7 --type=macvlan parent=office vlan=7
  start c1 network=v7; own c1 203.0.113.13/24
  reaches c1 203.0.113.2
  drop c1
  incus network delete v7
  incus network create lan ipv4.address=203.0.113.1/24 ipv6.address=none bridge.external_interfaces=outside/office/7
  start c1 network=lan; own c1 203.0.113.14/24
  reaches c1 203.0.113.2
  drop c1
  incus network delete lan
}

ipvlan() {
  ip address add 192.0.2.1/24 dev office
  for mode in l3s l2; do
    start c1 nictype=ipvlan parent=office mode=$mode ipv4.address=192.0.2.21 $([ $mode = l2 ] && echo ipv4.gateway=192.0.2.2 || echo ipv4.host_table=100)
    case $mode in
      l2) incus exec c1 -- ip route | grep 'default via 192.0.2.2' ;;
      l3s) ip route show table 100 | grep 192.0.2.21 ;;
    esac
    reaches c1 192.0.2.2
    drop c1
  done
  ip address flush dev office
}

tunnels() {
  ip address add 192.0.2.1/24 dev office
  for protocol in gre vxlan; do
    incus network create lan ipv4.address=198.51.100.1/24 ipv6.address=none tunnel.b.protocol=$protocol \
      tunnel.b.local=192.0.2.1 tunnel.b.remote=192.0.2.2 $([ $protocol = vxlan ] && echo tunnel.b.id=9 tunnel.b.port=4789)
    case $protocol in
      gre) other ip link add far type gretap local 192.0.2.2 remote 192.0.2.1 ;;
      vxlan) other ip link add far type vxlan id 9 dstport 4789 local 192.0.2.2 remote 192.0.2.1 ;;
    esac
    other ip address add 198.51.100.9/24 dev far
    other ip link set far up
    start c1 network=lan; own c1 198.51.100.11/24
    reaches c1 198.51.100.9
    drop c1
    incus network delete lan
    other ip link del far
  done
  ip address flush dev office
}

filters() {
  incus network create lan ipv4.address=198.51.100.1/24 ipv6.address=none
  incus network acl create quiet
  incus network acl rule add quiet ingress action=allow protocol=icmp4 source=198.51.100.12
  incus network acl rule add quiet egress action=allow
  start c1 network=lan security.acls=quiet; own c1 198.51.100.11/24
  start c2 network=lan; own c2 198.51.100.12/24
  start c3 network=lan; own c3 198.51.100.13/24
  reaches c2 198.51.100.11
  isolated c3 198.51.100.11
  reaches c1 198.51.100.13
  drop c1 c2
  incus config device set c3 eth0 ipv4.address=198.51.100.13 security.ipv4_filtering=true
  reaches c3 198.51.100.1
  incus exec c3 -- ip address add 198.51.100.99/24 dev eth0
  if incus exec c3 -- ping -c 1 -W 3 -I 198.51.100.99 198.51.100.1 >/dev/null; then echo 'c3 uses an address of its choice'; return 1; fi
  incus config device set c3 eth0 limits.ingress=10Mbit limits.egress=20Mbit
  reaches c3 198.51.100.1
  drop c3
  incus network delete lan
  incus network acl delete quiet
}

failed=0
for part in ${PARTS:-bridge_vlans parent_vlans ipvlan tunnels filters}; do
  # In a shell of its own, which ends at the first failure.
  set +e
  (
    set -eE
    trap 'echo "failed: $BASH_COMMAND"' ERR
    "$part"
  )
  status=$?
  set -e
  if [ $status = 0 ]; then
    echo "passed: $part"
    continue
  fi
  echo "FAILED: $part"
  tail -n 15 /mnt/log
  failed=1
  for name in $(incus list --format csv --columns n); do drop "$name"; done
  for name in lan v7; do incus network delete "$name" 2>/dev/null || true; done
  ip address flush dev office
done
kill "$daemon"
wait "$daemon"
exit $failed
