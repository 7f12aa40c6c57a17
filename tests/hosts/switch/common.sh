# shellcheck shell=bash
# Hosts with Hearth's package and ssh access, and observers that do not ask Hearth.

say() { printf '\n--- %s\n' "$*"; }
fail() {
    echo "WRONG: $*" >&2
    exit 1
}

# put HOST PATH [MODE]: writes stdin to a file there.
put() { install -D -m "${3:-644}" /dev/stdin "$LAB/$1/root$2"; }
client() { ip netns exec "$TAG-client" "$@"; }
holds() { [ -n "$(ip -n "$TAG-$1" -o addr show to "$2" 2>/dev/null)" ]; }
only_on() { holds "$1" "$3" && ! holds "$2" "$3"; }
is_well() { on "$1" hearth status --exit-code; }

# hosts BASE PACKAGES NAME...: starts the hosts and installs Hearth, which is neither enabled nor started.
hosts() {
    local base=$1 packages=$2 name number=0
    shift 2
    OBSERVERS=()
    AT_END=end_all begin "$base" "$@"
    ssh-keygen -q -t ed25519 -N '' -f "$LAB/key"
    printf '%s\n' "IdentityFile $LAB/key" "UserKnownHostsFile $LAB/known" 'StrictHostKeyChecking accept-new' 'User root' >"$LAB/config"
    for name in "$@"; do
        printf 'Host %s\n  Hostname 10.77.0.%s\n' "$name" $((++number)) >>"$LAB/config"
        put "$name" /root/.ssh/authorized_keys 600 <"$LAB/key.pub"
        put "$name" /root/hearth.deb <"$(echo "$packages"/hearth_*.deb)"
        on "$name" dpkg --install /root/hearth.deb >/dev/null
    done
    # With CUT="HOST STEP", the connection to that host ends before that step. With OFF=yes, the host loses power then.
    cat >"$LAB/ssh" <<SCRIPT
#!/bin/bash
read -r host step <<<"\${CUT:-}"
[[ -n \$host && "\$*" == *"-- \$host "* ]] || exec ssh -F $LAB/config "\$@"
exec ssh -F $LAB/config -o ServerAliveInterval=1 "\$@" < <(
    while read -r line && [[ \$line != *"\"\$step\""* ]]; do printf '%s\n' "\$line"; done
    [ -z "\${OFF:-}" ] || kill -KILL \$LEADER
)
SCRIPT
    chmod 755 "$LAB/ssh"
    dpkg-deb --extract "$packages"/hearth_*.deb "$LAB/desk"
}

end_all() {
    local code=$? name
    for name in "$LAB"/*/pid; do
        name=$(basename "$(dirname "$name")")
        [ $code = 0 ] || on "$name" journalctl --quiet --no-hostname --lines 25 | sed "s/^/$name: /" >&2 || true
    done
    kill "${OBSERVERS[@]}" 2>/dev/null || true
    wait "${OBSERVERS[@]}" 2>/dev/null || true
    end
}

# Runs hearth on the operator's own machine.
desk() { client env HEARTH_SSH="$LAB/ssh" "$LAB/desk/usr/bin/hearth" "$@"; }

# begin_pings ADDRESS...: asks each address a hundred times a second, and holds one TCP connection to its sshd.
begin_pings() {
    local address
    PINGS=() PINGED=("$@") CONNECTIONS=()
    for address in "$@"; do
        within 30 "$address answers" client ping -c 1 -W 1 "$address"
        ip netns exec "$TAG-client" ping -D -i 0.01 "$address" >"$LAB/ping-$address" &
        PINGS+=($!)
        ip netns exec "$TAG-client" ssh -F "$LAB/config" -o LogLevel=ERROR -o HostKeyAlias=vip -o ServerAliveInterval=1 -N "$address" &
        CONNECTIONS+=($!)
    done
    OBSERVERS+=("${PINGS[@]}" "${CONNECTIONS[@]}")
}

has_replies() { [ "$(wc -l <"$LAB/ping-$1")" -ge "$2" ]; }

replies_after_gaps() { awk -F 'icmp_seq=' '/bytes from/ { if ($2 + 0 != last + 1) print; last = $2 + 0 }' "$LAB/ping-$1"; }

# end_pings WHAT [REPLIES]: waits for so many more replies, and fails if a ping was lost or a connection has ended.
end_pings() {
    local address lost
    for address in "${PINGED[@]}"; do
        within 120 "$address keeps answering" has_replies "$address" $(($(wc -l <"$LAB/ping-$address") + ${2:-300}))
    done
    kill -0 "${CONNECTIONS[@]}" || fail "$1: a TCP connection has ended"
    kill "${PINGS[@]}" "${CONNECTIONS[@]}"
    for address in "${PINGED[@]}"; do
        lost=$(sed -n 's/.*bytes from.*icmp_seq=\([0-9]*\) .*/\1/p' "$LAB/ping-$address" | awk '{ last = $1 } END { print last - NR }')
        echo "$1: $lost pings to $address were lost"
        [ "$lost" = 0 ] || fail "$1 has interrupted $address, before these replies: $(replies_after_gaps "$address")"
    done
}

# watch_owners ADDRESS...: notes whenever web1 and web2 both have one of the addresses.
watch_owners() {
    while sleep 0.02; do
        for address in "$@"; do
            ! { holds web1 "$address" && holds web2 "$address" && holds web1 "$address"; } || echo "$address" >>"$LAB/twice"
        done
    done &
    OBSERVERS+=($!)
}

require_one_owner() { [ ! -s "$LAB/twice" ] || fail "$1: both nodes had $(sort -u "$LAB/twice")"; }
