# shellcheck shell=bash
# Sourced by tests: a pair, web1 and web2, with a virtual IP and an echo service, and a client that tolerates no loss.
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
top=$(readlink -f "$here/../../..")
# shellcheck source=/dev/null
. "$top/tests/hosts/hosts.sh"
ADDRESS=10.77.0.50
client=

say() { printf '\n--- %s\n' "$*"; }
fail() {
    echo "WRONG: $*" >&2
    exit 1
}
# put NODE PATH [MODE]: writes standard input to a file of a node.
put() { install -D -m "${3:-644}" /dev/stdin "$LAB/$1/root$2"; }
# status_member NODE NAME: prints a member of the node's JSON status.
status_member() { on "$1" hearth status --json | python3 -c 'import json, sys; print(json.load(sys.stdin)[sys.argv[1]])' "$2"; }
uses_protocol() { [ "$(status_member web1 wire)" = "$1" ] && [ "$(status_member web2 wire)" = "$1" ]; }
is_healthy() { on web1 hearth status --exit-code && on web2 hearth status --exit-code; }
serves() { is_healthy && on "$1" test -e /run/echo && [ -n "$(on "$1" ip addr show to $ADDRESS)" ]; }

# begin_pair BASE [SUITE]
begin_pair() {
    mkdir -p "$(dirname "$1")"
    make_base "$@"
    AT_END=end_pair begin "$1" web1 web2
}

end_pair() {
    local code=$? node
    [ -z "$client" ] || kill -KILL "$client" 2>/dev/null || true
    for node in web1 web2; do
        [ $code = 0 ] || on $node journalctl --no-pager --unit=hearthd --lines=30 >&2 || true
    done
    end
}

# install_deb NODE DIRECTORY
install_deb() {
    rm -f "$LAB/$1/root/root/"*.deb
    cp "$2"/hearth_*_amd64.deb "$2"/hearth-old-names_*.deb "$LAB/$1/root/root/"
    on "$1" sh -c 'dpkg --install /root/*.deb' | sed -n '/^hearth:/p'
}

# start_cluster LINE: the line is added to ha.cf.
start_cluster() {
    local node
    for node in web1 web2; do
        printf 'auth 1\n1 sha256 key-of-this-test\n' | put $node /etc/ha.d/authkeys 600
        printf '%s\n' 'node web1 web2' 'bcast eth0 eth1' 'auto_failback off' "$1" | put $node /etc/ha.d/ha.cf
        echo "web1 $ADDRESS/24/eth0 echo-service" | put $node /etc/ha.d/haresources
        put $node /usr/local/bin/echo-server 755 <<'PERL'
#!/usr/bin/perl
use IO::Select;
use IO::Socket::INET;
my $tcp = IO::Socket::INET->new(LocalAddr => $ARGV[0], Listen => 16, ReuseAddr => 1) or die $!;
my $udp = IO::Socket::INET->new(LocalAddr => $ARGV[0], Proto => 'udp') or die $!;
if (my $pid = fork) { print "$pid\n"; exit }
my $sockets = IO::Select->new($tcp, $udp);
while (1) {
    for my $socket ($sockets->can_read) {
        if ($socket == $tcp) { $sockets->add(scalar $tcp->accept); next }
        my $sender = recv $socket, my $request, 100, 0;
        length $request ? send $socket, $request, 0, $sender : $sockets->remove($socket);
    }
}
PERL
        put $node /etc/ha.d/resource.d/echo-service 755 <<SCRIPT
#!/bin/sh
case \$1 in
start) setsid --wait /usr/local/bin/echo-server $ADDRESS:7 </dev/null >/run/echo 2>/dev/null ;;
stop) ! [ -e /run/echo ] || kill "\$(cat /run/echo)"; rm -f /run/echo ;;
status) [ -e /run/echo ] && kill -0 "\$(cat /run/echo)" && echo running || { echo stopped; exit 3; } ;;
esac
SCRIPT
        on $node systemctl --quiet enable --now hearthd
    done
    within 90 "web1 serves" serves web1
}

# under_load COMMAND...: runs the command, and fails if the client loses a request or its connection.
under_load() {
    : >"$LAB/client.log"
    ip netns exec "$TAG-client" "$here/client" $ADDRESS 7 >>"$LAB/client.log" &
    client=$!
    within 30 "the client is connected" grep connected "$LAB/client.log"
    "$@"
    within 60 "the cluster is healthy" is_healthy
    # The load must outlast any lease that a replaced daemon left behind.
    sleep 5
    kill "$client" || true
    wait "$client" || fail "the client noticed: $*"
    client=
    tail -1 "$LAB/client.log"
}

# move FROM TO
move() {
    on "$1" hearth move --from "$1"
    within 60 "$2 serves" serves "$2"
}
