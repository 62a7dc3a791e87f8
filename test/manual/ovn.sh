# OVN for the lab, at the paths of Debian's packages. The switch runs in user space, so it needs no kernel module.

# ovsdb NAME SCHEMA OPTION...
ovsdb() {
  mkdir -p /run/ovn /run/openvswitch /var/log/ovn /var/log/openvswitch
  ovsdb-tool create "/var/lib/$1.db" "/usr/share/$2.ovsschema"
  ovsdb-server --detach --pidfile="/run/$1.pid" --unixctl="/run/$1.ctl" "${@:3}" "/var/lib/$1.db"
}

# The databases, at 192.0.2.11 and 192.0.2.12. Leaves ca.crt, client.crt and client.key in the working directory.
ovn_central() {
  ip address add 192.0.2.11/24 dev eth0
  ip address add 192.0.2.12/24 dev eth0
  certificate ca
  certificate client
  ovsdb nb ovn/ovn-nb --remote=punix:/run/ovn/ovnnb_db.sock --remote=pssl:6641 \
    --private-key="$PWD/ca.key" --certificate="$PWD/ca.crt" --ca-cert="$PWD/client.crt"
  ovsdb sb ovn/ovn-sb --remote=punix:/run/ovn/ovnsb_db.sock --remote=ptcp:6642
  ovn-northd --detach --pidfile --log-file
}

ovn_host() {
  ip route replace 192.0.2.0/24 dev eth0
  ovsdb conf openvswitch/vswitch --remote=punix:/run/openvswitch/db.sock
  ovs-vsctl --no-wait init -- set open . "external-ids:system-id=$HOSTNAME" external-ids:ovn-remote=tcp:10.0.0.1:6642 \
    external-ids:ovn-encap-type=geneve "external-ids:ovn-encap-ip=$(address)" external-ids:ovn-bridge-datapath-type=netdev
  ovs-vswitchd --detach --pidfile --log-file
  ovn-controller --detach --pidfile --log-file
  eventually 'ip link show br-int'
}

# On the machine of ovn_central.
ovn_interconnect() {
  ovsdb icnb ovn/ovn-ic-nb --remote=punix:/run/ovn/ovn_ic_nb_db.sock --remote=ptcp:6645
  ovsdb icsb ovn/ovn-ic-sb --remote=punix:/run/ovn/ovn_ic_sb_db.sock --remote=ptcp:6646
  ovn-nbctl set NB_Global . name=paris options:ic-route-adv=true options:ic-route-learn=true
  ovs-vsctl set open . external-ids:ovn-is-interconn=true
  ovn-ic --detach --pidfile --log-file
  eventually 'ovn-ic-sbctl show | has gateway'
}

# The switch in user space does not complete the checksums that the kernel leaves to a NIC: the next two functions turn that off.

# ovn_web_server NAME ADDRESS: a container on this member, in the network "tenant", that answers HTTP requests with its name.
ovn_web_server() {
  incus launch debian "$1" --target "$HOSTNAME" --network tenant -d "eth0,ipv4.address=$2" </dev/null
  nsenter -t "$(incus list "$1" -f csv -c p)" -n ethtool -K eth0 tx off
  incus exec "$1" -- sh -c 'hostname >/root/index.html; httpd -h /root'
}

# from_uplink COMMAND...: runs it on the gateway of the uplink.
from_uplink() {
  in_lab ip address replace 192.0.2.1/24 dev switch2
  in_lab ethtool -K switch2 tx off
  in_lab "$@"
}
