# shellcheck shell=bash
# A pair with default timing, and observers of its addresses, its gate and its service.

VIP4=10.77.0.50
VIP6=fd77::50
OWN=10.77.0.1
# Hearth restores an address at once, and then once a second if the tool removes it again.
REPAIR_MS=1500

number_of() { cat "$LAB/$1/number"; }
on_both() { on web2 sh -ec "$1" >/dev/null && on web1 sh -ec "$1" >/dev/null; }

# Removes the addresses that the test hosts boot with, so that the tool under test owns the interfaces.
clear_interfaces() { on_both 'ip address flush dev eth0 scope global; ip address flush dev eth1 scope global'; }

# Gives the hosts an IPv6 address where no network manager does.
add_ipv6() {
    on web1 ip address add fd77::1/64 dev eth0 nodad
    on web2 ip address add fd77::2/64 dev eth0 nodad
}

# start_cluster [LINES]: the lines for ha.cf name the heartbeat paths.
start_cluster() {
    local name key paths=${1:-bcast eth0 eth1}
    key=$(od -An -N24 -tx1 /dev/urandom | tr -d ' \n')
    client ip address add fd77::100/64 dev eth0 nodad
    for name in web1 web2; do
        within 30 "$name has its addresses" has_own_addresses $name
        put $name /etc/ha.d/ha.cf <<<$'node web1 web2\nauto_failback off\n'"$paths"
        put $name /etc/ha.d/haresources <<<"web1 $VIP4/24/eth0 IPv6addr::$VIP6/64/eth0 systemd:application"
        put $name /etc/ha.d/authkeys 600 <<<$'auth 1\n1 sha256 '"$key"
        put $name /etc/systemd/system/application.service <<<$'[Service]\nExecStart=/bin/sleep infinity'
    done
    on_both 'systemctl daemon-reload; systemctl start hearthd'
    within 30 "the group is running on web1" is_serving web1 web2
}

has_own_addresses() { holds "$1" "10.77.0.$(number_of "$1")" && holds "$1" "10.77.1.$(number_of "$1")" && holds "$1" "fd77::$(number_of "$1")"; }
is_serving() { only_on "$1" "$2" $VIP4 && only_on "$1" "$2" $VIP6 && on "$1" systemctl --quiet is-active application && is_well "$1"; }
service_run() { on "$1" systemctl show --value --property InvocationID application; }
# The elements of the sets have timeouts that change all the time.
gate_rules() { on web1 nft --terse list ruleset netdev; }
replies() { grep -c 'bytes from' "$LAB/ping-$1" || true; }
has_more_replies() { [ "$(replies "$1")" -ge "$2" ]; }

await_replies() {
    local address targets=()
    for address in $VIP4 $VIP6 $OWN; do targets+=("$address $(($(replies "$address") + $1))"); done
    for address in "${targets[@]}"; do
        # shellcheck disable=SC2086
        within 30 "${address% *} responds" has_more_replies $address
    done
}

# Prints the longest time in ms between two replies with a lost request between them. A slow client alone counts for nothing.
longest_gap() {
    sed -n 's/^\[\([0-9.]*\)\].*bytes from.*icmp_seq=\([0-9]*\) .*/\1 \2/p' "$LAB/ping-$1" |
        awk 'NR > 1 && $2 > seq + 1 && $1 - time > gap { gap = $1 - time } { time = $1; seq = $2 } END { printf "%d", gap * 1000 + 0.999 }'
}

# observe COMMAND: runs it on the standby and then on the owner, and watches for longer than `deadtime` afterwards.
# Sets OUTCOME (untouched, repaired, restarted or moved), GAP (ms without a reply from a virtual IP), and OWN_GAP (the same for
# web1's own address, which shows how long the tool itself has interrupted the network).
observe() {
    local address name watchers=() run rules removed
    run=$(service_run web1) rules=$(gate_rules)
    for name in web1 web2; do
        ip -n "$TAG-$name" -o monitor address >"$LAB/addresses-$name" &
        watchers+=($!)
    done
    for address in $VIP4 $VIP6 $OWN; do
        : >"$LAB/ping-$address"
        ip netns exec "$TAG-client" ping -D -i 0.01 "$address" >>"$LAB/ping-$address" &
        watchers+=($!)
    done
    OBSERVERS=("${watchers[@]}")
    await_replies 20
    on_both "$1" || fail "the command failed: $1"
    await_replies 250
    kill "${watchers[@]}"
    wait "${watchers[@]}" 2>/dev/null || true
    # shellcheck disable=SC2034 # The exit handler of the hosts reads it.
    OBSERVERS=()
    GAP=$(printf '%s\n' "$(longest_gap $VIP4)" "$(longest_gap $VIP6)" | sort -n | tail -1)
    OWN_GAP=$(longest_gap $OWN)
    removed=$(awk '/^Deleted/' "$LAB/addresses-web1" | { grep -oFw -e $VIP4 -e $VIP6 || true; } | sort -u | xargs)
    if grep -qFw -e $VIP4 -e $VIP6 "$LAB/addresses-web2"; then
        OUTCOME=moved
    elif [ "$run" != "$(service_run web1)" ]; then
        OUTCOME=restarted
    elif [ -n "$removed" ]; then
        OUTCOME=repaired
    else
        OUTCOME=untouched
    fi
    printf '%-10s %5d ms (own address %4d ms)  %s%s\n' "$OUTCOME" "$GAP" "$OWN_GAP" "$1" "${removed:+  (removed: $removed)}"
    [ "$OUTCOME" = moved ] || [ "$rules" = "$(gate_rules)" ] || fail "the gate has changed: $1"
}

# The addresses stay, and the client loses no packet.
is_harmless() {
    observe "$1"
    [ "$OUTCOME $GAP" = "untouched 0" ] || fail "expected no effect: $1"
    require_health "$1"
}

require_health() { within 30 "the cluster is healthy after: $1" is_serving web1 web2 || { on web1 hearth status --failed && return 1; }; }

# The tool blocks traffic for a moment, but the addresses stay. They may need a little longer to find their IPv6 neighbours.
only_pauses() {
    observe "$1"
    [[ $OUTCOME == untouched && $GAP -le $((OWN_GAP + 300)) ]] || fail "expected no more than the tool's own pause: $1"
    require_health "$1"
}

# The tool removes a virtual IP, and Hearth adds it again. The service is not restarted.
is_repaired() {
    observe "$1"
    [[ $OUTCOME == repaired && $GAP -le $((OWN_GAP + REPAIR_MS)) ]] || fail "expected a repair within $REPAIR_MS ms: $1"
    # An attempt while the interface refuses addresses is listed as a failure.
    on web1 hearth clear >/dev/null
    require_health "$1"
}

# The tool takes the link down, which is a reason to fail over. Moves the group back afterwards.
fails_over() {
    observe "$1"
    [ "$OUTCOME" = moved ] || fail "expected a failover: $1"
    on web1 hearth clear >/dev/null
    within 30 "the group is running on web2" is_serving web2 web1
    on web1 hearth move --back >/dev/null
    require_health "$1"
}

# Proves that the gate still works: a frozen owner keeps its address, but no longer responds for it.
require_working_gate() {
    local mac
    mac=$(on web1 cat /sys/class/net/eth0/address)
    client ip neighbour replace $VIP4 lladdr "$mac" dev eth0 nud permanent
    client ping -c 1 -W 2 $VIP4 >/dev/null || fail "web1 does not respond before it is frozen"
    on web1 systemctl kill --kill-who=main --signal=STOP hearthd
    within 10 "web2 has taken over" holds web2 $VIP4
    ! client ping -c 3 -i 0.1 -W 0.5 $VIP4 >/dev/null || fail "the frozen owner still responds"
    holds web1 $VIP4 || fail "the address has left web1, so its silence says nothing about the gate"
    echo "the gate silences a frozen owner"
}
