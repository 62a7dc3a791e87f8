# neighbour.sh ADDRESS NAME COMMAND...: makes this network namespace the server's neighbour, and runs COMMAND, which is the server.
# It serves DNS for NAME, ./www over HTTP, and ./registry.socket on the port of HTTPS. It has no route to anywhere else.
set -eu
address=$1
name=$2
shift 2
ip link set lo up
ip tuntap add lan mode tap
# A resumed server remembers the MAC address.
ip link set lan address 02:00:00:00:00:01 up
ip address add "$address/24" dev lan
dnsmasq --conf-file=- --pid-file --no-resolv --no-hosts --bind-interfaces --listen-address="$address" <<CONF
address=/#/
host-record=$name,$address
CONF
busybox httpd -p "$address:80" -h www
socat "TCP-LISTEN:443,bind=$address,fork" UNIX-CONNECT:registry.socket &
exec "$@"
