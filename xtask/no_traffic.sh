#!/bin/bash
# Runs a command, and fails if it sends a packet off the machine. `cargo xtask traffic` uses it.
#
# The command runs in a network namespace whose default route leads to an interface without a peer
# address, so nothing really leaves. tcpdump prints every packet on that route, DNS queries included.
set -eu
if [ $$ != 1 ]; then
    [ "$(id -u)" = 0 ] || { echo "only root can create the network namespace"; exit 77; }
    exec unshare --net --pid --fork --kill-child --mount-proc bash "$0" "$@"
fi
files=$(mktemp -d)
trap 'rm -r "$files"' EXIT
ip link set lo up
ip link add name out type veth peer name sink
# Without ARP and automatic IPv6 addresses, the kernel sends nothing by itself.
for interface in out sink; do
    ip link set dev $interface arp off addrgenmode none
    ip link set dev $interface up
done
ip address add 198.18.0.1/32 dev out
ip route add default dev out
ip address add 2001:2::1/128 dev out nodad
ip -6 route add default dev out
# A resolver on a loopback address would hide the queries.
echo 'nameserver 198.18.0.53' > "$files/resolv.conf"
mount --bind "$files/resolv.conf" /etc/resolv.conf

touch "$files/log"
tcpdump -i out -n -l --immediate-mode 'not ip6 multicast or udp' > "$files/packets" 2> "$files/log" &
until grep --quiet listening "$files/log"; do kill -0 $!; sleep 0.1; done
status=0
"$@" || status=$?
kill $!
wait $!
if grep . "$files/packets"; then
    echo "the packets above were sent off the machine"
    exit 1
fi
exit $status
