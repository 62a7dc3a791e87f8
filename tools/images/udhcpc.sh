#!/bin/sh
[ "$1" = bound ] || [ "$1" = renew ] || exit 0
# Without its link-local IPv6 address the guest cannot ask for a router, and waits minutes for its global one.
ip -4 addr flush dev $interface
ip addr add $ip/${mask:-24} dev $interface
for r in $router; do ip route add default via $r; break; done
: > /etc/resolv.conf
[ -n "$domain" ] && echo "search $domain" >> /etc/resolv.conf
for d in $dns; do echo "nameserver $d" >> /etc/resolv.conf; done
