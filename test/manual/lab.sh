# Functions for the commands and scripts of a page. Sourced by bash inside the lab (lab.ts), whose files are in $LAB.
# A machine is a set of namespaces: its own network, host name, /etc, /dev, /run, /srv, /mnt, /var/lib and /var/log.
set -eo pipefail
export HOME=$LAB/$HOSTNAME/home OUTPUT=$LAB/output
. "$REPOSITORY/test/manual/ovn.sh"

# on MACHINE SCRIPT
on() { nsenter -t "$(<"$LAB/$1/pid")" -n -m -u env -u HOSTNAME bash -c '. "$REPOSITORY/test/manual/lab.sh"; cd; eval "$0"' "$2"; }
in_lab() { nsenter -t 1 -n -m -u "$@"; }
in_background() { setsid "$@" >>"$LAB/$HOSTNAME/background.log" 2>&1 </dev/null & }

# eventually SCRIPT: repeats it until it succeeds, for at most two minutes.
eventually() {
  local end=$((SECONDS + 120)) said
  until said=$(eval "$1" 2>&1); do
    [ $SECONDS -lt $end ] || { echo "timed out: $1: $said"; return 1; }
    sleep 0.2
  done
}

# has PATTERN: the input contains it.
has() {
  local text
  text=$(cat)
  grep -qE -- "$1" <<<"$text" || { echo "expected \"$1\" in: $text"; return 1; }
}

# machine NAME...: the Nth machine has 10.0.0.N on eth0. eth1 and eth2 have no address; each is on a switch with those of the others.
machine() {
  local name number nic
  for name; do
    mkdir -p "$LAB/$name"/{home,etc,etc-work,lib,log,srv}
    echo "$name" >>"$LAB/machines"
    number=$(wc -l <"$LAB/machines")
    echo "10.0.0.$number $name" >>"$LAB/hosts"
    in_background nsenter -t 1 -m unshare --net --mount --uts --propagation=private \
      sh "$REPOSITORY/tools/own-network.sh" sh "$REPOSITORY/test/manual/machine.sh" "$name"
    eventually "test -s $LAB/$name/pid"
    for nic in 0 1 2; do
      in_lab ip link add name "port$number-$nic" master "switch$nic" up type veth peer name "eth$nic" netns "$(<"$LAB/$name/pid")"
    done
    on "$name" "ip address add 10.0.0.$number/24 dev eth0; for nic in 0 1 2; do ip link set eth\$nic up; done; reach_outside"
  done
}

# The mock services of outside.ts answer on this machine's loopback interface.
reach_outside() { for port in 443 3100; do in_background socat "TCP-LISTEN:$port,bind=127.0.0.2,fork" "UNIX:$LAB/outside.sock"; done; }
address() { hostname -i; }

# disk NAME: an empty disk at /dev/NAME.
disk() {
  truncate -s 1G "$LAB/$HOSTNAME/$1"
  ln -s "$(losetup --find --show "$LAB/$HOSTNAME/$1")" "/dev/$1"
}

sudo() { "$@"; }

# Stands in for systemd, for the daemon only. The real units are tested in test/installed.
systemctl() {
  case "$*" in
    'start incusd') spawn_daemon && incus admin waitready --timeout 120 ;;
    'stop incusd.socket incusd') signal_daemon TERM ;;
    'restart incusd') signal_daemon TERM && systemctl start incusd ;;
    *) echo "lab.sh does not simulate: systemctl $*" && return 1 ;;
  esac
}

spawn_daemon() {
  in_background sh -c 'set -a; . /etc/default/incusd; echo $$ >/run/incusd.pid; exec incusd --logfile /var/log/incusd.log'
}

signal_daemon() {
  kill "-$1" "$(</run/incusd.pid)"
  eventually "test ! -e /proc/$(</run/incusd.pid)"
}

# power_off: the machine's cable, daemon, fence and containers go at once. Its kernel keeps its interfaces and rules.
power_off() {
  local file
  in_lab ip link set "$(cable)" nomaster
  for file in /run/incusd.pid /run/incus/fence /run/incus/*/init; do kill -KILL "$(cut -d' ' -f1 "$file")" || true; done
  rm -f /run/incus/lease
}
power_on() { in_lab ip link set "$(cable)" master switch0 && systemctl start incusd; }
cable() { echo "port$(address | cut -d. -f4)-0"; }

# minimal_server [FLAG]: a pool, a bridge, the default profile and the image "debian".
minimal_server() {
  systemctl start incusd
  incus admin init "${1:---auto}"
  incus image copy images:debian/12 local: --alias debian
}

# The small VM that stands in for Debian has no signed boot loader.
allow_vms() { incus profile set default security.secureboot=false; }

# serve_client MACHINE: prints a token with which that machine can add this server as a remote.
serve_client() {
  incus config set "core.https_address=$(address):8443"
  incus config trust add "$1" --quiet | tail -n 1
}

# join_with TOKEN
join_with() { incus admin init --preseed <<<"cluster: {enabled: true, server_address: '$(address):8443', cluster_token: $1}"; }

# add_members MACHINE...: new machines join this server's cluster.
add_members() {
  local name
  for name; do
    machine "$name"
    on "$name" "systemctl start incusd; join_with $(incus cluster add "$name" --quiet | tail -n 1)"
  done
}

# form_cluster MACHINE...: this server and new machines.
form_cluster() {
  incus config set "core.https_address=$(address):8443"
  incus cluster enable "$HOSTNAME"
  add_members "$@"
}

# certificate NAME: NAME.crt and NAME.key, self-signed.
certificate() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-384 -sha384 -nodes -subj "/CN=$1" -keyout "$1.key" -out "$1.crt"; }

# Stops the instances of every server that answers, so that they leave no cgroups behind.
stop_instances() {
  local name
  for name in $(<"$LAB/machines"); do
    on "$name" 'for project in $(incus list --all-projects -f csv -c e | sort -u); do incus stop --all --force --project "$project"; done' || true
  done
}

lxc() { "${STOCK_LXD_CLIENT:?no LXD was unpacked}" "$@"; }

# stock_lxd, stock_incus: the other server in place of ours, with the running container "web".
stock_lxd() { stock_server lxc "$STOCK_LXD_DAEMON" "$STOCK_LXD_LIBRARIES"; }
stock_incus() { stock_server "${STOCK_INCUS_CLIENT:?no stock Incus was unpacked}" "$STOCK_INCUS_DAEMON" "$STOCK_INCUS_LIBRARIES"; }

# stock_server CLIENT DAEMON LIBRARIES
stock_server() {
  in_background env "LD_LIBRARY_PATH=$3" "PATH=${2%/*}:$PATH" "$2" --group root
  eventually "$1 query /1.0"
  "$1" storage create default dir
  "$1" profile device add default root disk path=/ pool=default
  "$1" image import "$IMAGES/image.tar.xz" --alias tiny
  "$1" launch tiny web </dev/null
}
