# shellcheck shell=bash
# What `hearth migrate` verifies before and during the switch from keepalived, and what it adopts beside the addresses.

# instance_conf HOST PRIORITY [LINE...]: one instance for $FIRST. Its hook keeps the last state in /root/role.
instance_conf() {
    put "$1" /etc/keepalived/role 755 <<<$'#!/bin/sh\necho "$3" >/root/role'
    printf '%s\n' 'global_defs {' 'script_user root' '}' "${PREAMBLE:-}" 'vrrp_instance shop {' 'interface eth0' \
        'virtual_router_id 50' "priority $2" 'virtual_ipaddress {' "$FIRST/24" '}' 'notify /etc/keepalived/role' "${@:3}" '}' |
        put "$1" /etc/keepalived/keepalived.conf
}

# start_in_order OWNER HOST...: starts keepalived on the other hosts once the owner has the address.
start_in_order() {
    local name
    for name in "$@"; do
        on "$name" systemctl enable --quiet --now keepalived
        within 30 "$1 has the address" holds "$1" "$FIRST"
        within 30 "keepalived has reported its state on $name" test -s "$LAB/$name/root/root/role"
    done
}

masters() { grep -lx MASTER "$LAB"/web?/root/root/role | sed "s|$LAB/\(web.\).*|\1|" | paste -sd ' '; }
is_only_master() { [ "$(masters)" = "$1" ] && owners_are "$1"; }
is_unfinished() { ! on "$1" hearth status --exit-code >"$LAB/status" && grep 'migration is unfinished' "$LAB/status"; }

# refused PATTERN ARGUMENT...: the migration fails with this message, and leaves keepalived in charge.
refused() {
    ! desk migrate --yes "${@:2}" >"$LAB/out" 2>&1 || fail "the migration did not stop at '$1': $(tail "$LAB/out")"
    grep -e "$1" "$LAB/out" || fail "the migration stopped for another reason: $(tail -n 3 "$LAB/out")"
    runs_only keepalived hearthd || fail "keepalived is not in charge"
    ! on web1 systemctl is-enabled --quiet hearthd || fail "hearthd would start at boot"
}

scene_keepalived_verified() {
    hosts "$@" web1 web2 web3
    local name priority=150 PREAMBLE=$'vrrp_script fit {\nscript /etc/keepalived/fit\nweight -60\n}'
    for name in web1 web2 web3; do
        put $name /etc/keepalived/fit 755 <<<"#!/bin/sh"
        instance_conf $name $((priority -= 20)) 'track_script {' fit '}'
    done
    start_in_order web1 web2 web3

    echo "a machine that was not named"
    refused '10.77.0.3 also serves' web1 web2
    within 30 "web3 has given the address back" only_on web1 web3 "$FIRST"
    on web3 systemctl disable --quiet --now keepalived

    echo "a check with another result, unless that is accepted"
    # Like a check that the translation has broken, this one passes only under keepalived.
    put web1 /etc/keepalived/fit 755 <<<$'#!/bin/sh\ngrep -q /keepaliv /proc/self/cgroup'
    refused 'running on web1, but Hearth would choose web2' web1 web2
    desk migrate --yes --accept different-owner web1 web2 | tail -n 2
    runs_only hearthd keepalived || fail "the accepted change has stopped the migration"
}

scene_keepalived_unfinished() {
    hosts "$@" web1 web2
    instance_conf web1 150 nopreempt
    instance_conf web2 100 nopreempt
    start_in_order web2 web1
    watch_owners "$FIRST"

    echo "the owner releases the address, because the command has ended"
    ! CUT="web2 Confirm" desk migrate --yes web1 web2 >/dev/null 2>&1 || fail "Confirm was not reached"
    within 30 "no node is MASTER" is_only_master ''

    echo "both nodes reboot"
    local name
    for name in web1 web2; do
        switch_off $name
        boot $name
    done
    within 60 "hearthd serves the address" is_only_master web1
    within 30 "the status reports the migration" is_unfinished web2
    desk migrate --yes web1 web2
    within 30 "the cluster is healthy" is_well web2

    echo "an interrupted undo"
    ! CUT="web1 HearthMaintenance" desk migrate --undo --yes web1 web2 >/dev/null 2>&1 || fail "the undo was not interrupted"
    is_unfinished web1 || fail "the status hides the undo: $(head -n 1 "$LAB/status")"
    desk migrate --undo --yes web1 web2
    within 30 "keepalived has one MASTER" is_only_master web1
    require_one_owner "the interrupted migration"
}

# Prints the protocols of the instance's routes and rule on a host, and the name of its virtual MAC.
routing_objects() {
    on "$1" sh -c 'ip -N route show table 7; ip -N -6 route show table 7; ip -N -d rule show table 7; ip -o link show type macvlan' 2>/dev/null |
        grep -oE 'proto [0-9]+|vrrp\.50' | paste -sd ,
}
has_objects() { [ "$(routing_objects "$1")" = "$2" ]; }

scene_keepalived_router() {
    hosts "$@" web1 web2
    local node ours='proto 106,proto 106,proto 106,vrrp.50' theirs='proto 18,proto 18,proto 18,vrrp.50'
    for node in web1:150 web2:100; do
        instance_conf "${node%:*}" "${node#*:}" use_vmac 'virtual_routes {' '10.77.9.0/24 via 10.77.1.100 dev eth1 table 7' \
            '2001:db8:9::/64 dev eth1 table 7' '}' 'virtual_rules {' "from $FIRST table 7 priority 700" '}'
    done
    start_in_order web1 web2
    has_objects web1 "$theirs" || fail "keepalived has made: $(routing_objects web1)"
    watch_owners "$FIRST"

    begin_pings "$FIRST"
    desk migrate --yes web1 web2 | tail -n 8
    end_pings "the migration"
    { has_objects web1 "$ours" && has_objects web2 ''; } || fail "the objects are $(routing_objects web1) and $(routing_objects web2)"

    on web1 hearth move --from web1
    within 30 "everything has moved" has_objects web2 "$ours"
    has_objects web1 '' || fail "web1 has kept $(routing_objects web1)"
    on web1 hearth move --back
    within 30 "everything has returned" has_objects web1 "$ours"

    begin_pings "$FIRST"
    desk migrate --undo --yes web1 web2
    end_pings "the undo" 600
    has_objects web1 "$theirs" || fail "after the undo, web1 has $(routing_objects web1)"
    require_one_owner "the migration and its undo"
    on web1 systemctl stop keepalived
    within 30 "keepalived has removed everything" has_objects web1 ''
}

has_shared_route() { [ -n "$(on "$1" ip route show 10.77.9.0/24)" ]; }

# Two instances on different nodes have the same route.
scene_keepalived_shared_route() {
    hosts "$@" web1 web2
    local name route=$'virtual_routes {\n10.77.9.0/24 via 10.77.1.100\n}'
    keepalived_conf web1 150 100 "$route"
    keepalived_conf web2 100 150 "$route"
    for name in web1 web2; do on $name systemctl enable --quiet --now keepalived; done
    within 30 "keepalived has spread the addresses" is_spread
    # keepalived itself removes the route when one of the instances becomes a backup.
    for name in web1 web2; do on $name ip route replace 10.77.9.0/24 via 10.77.1.100 protocol 18; done

    on web1 timeout 60 ip monitor route >"$LAB/routes" &
    OBSERVERS+=($!)
    desk migrate --yes web1 web2 | tail -n 8
    on web1 sh -c 'hearth move --to web1 && hearth move --back'
    within 30 "the groups are back" is_spread
    within 30 "the cluster has settled" is_well web1
    { has_shared_route web1 && has_shared_route web2; } || fail "a node has lost the route"
    ! grep 'Deleted 10.77.9.0/24.* 106' "$LAB/routes" || fail "the route was removed for a moment"
}

# A check stops keepalived when the service has died, as many published configurations do.
scene_keepalived_stand_in() {
    hosts "$@" web1 web2
    local node PREAMBLE=$'vrrp_script guard {\nscript /etc/keepalived/guard\n}'
    for node in web1:150 web2:100; do
        put "${node%:*}" /etc/keepalived/guard 755 <<<$'#!/bin/sh\n[ ! -e /run/sick ] || systemctl stop keepalived'
        instance_conf "${node%:*}" "${node#*:}" 'track_script {' guard '}'
    done
    start_in_order web1 web2
    watch_owners "$FIRST"

    begin_pings "$FIRST"
    desk migrate --yes web1 web2 | tail -n 8
    end_pings "the migration"
    on web1 touch /run/sick
    within 30 "the address has left the sick node" owners_are web2
    on web1 sh -c 'rm /run/sick && systemctl start keepalived'
    within 30 "the address has returned" owners_are web1

    begin_pings "$FIRST"
    desk migrate --undo --yes web1 web2
    end_pings "the undo" 600
    require_one_owner "the migration and its undo"
    on web1 touch /run/sick
    within 30 "the real keepalived has failed over" owners_are web2
}
