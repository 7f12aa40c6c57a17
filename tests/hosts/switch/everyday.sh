# shellcheck shell=bash
# The everyday changes of docs/how-to/operations.md, on a cluster that `hearth setup` has made.

# says HOST TEXT COMMAND: fails unless the output of the shell command contains the text.
says() {
    local output
    output=$(on "$1" sh -c "$3" 2>&1) || true
    [[ $output == *"$2"* ]] || fail "\`$3\` on $1 does not say '$2': $output"
}

scene_everyday() {
    hosts "$@" web1 web2
    local resources=/etc/ha.d/haresources
    desk setup web1 web2 --address 10.77.0.50/24 --service haproxy --yes
    begin_pings 10.77.0.50
    says web2 "nothing starts, stops or moves" "sed -i s/name::main/name::web/ $resources; hearth apply --yes"
    says web1 "no online node has the agent" "sed -i s/haproxy/haprxy/ $resources; hearth apply --yes"
    on web1 sh -c "sed -i s/haprxy/haproxy/ $resources; echo 'deadtime 3' >>/etc/ha.d/ha.cf; hearth apply --yes"
    on web2 sh -c 'hearth key rotate && hearth rollback --yes && ! grep deadtime /etc/ha.d/ha.cf'
    switch_off web2
    within 30 "web2 is reported offline" on web1 sh -c 'hearth status | head -n 1 | grep offline'
    # This takes the longer deadtime of before the rollback, and no change is possible until then.
    within 30 "web1 continues alone" on web1 sh -c 'hearth status | grep "without its peer"'
    on web1 sh -c "echo 'web1 10.77.0.51/24/eth0 name::mail' >>$resources; hearth apply --yes"
    boot web2
    within 60 "web2 has received the files" on web2 grep mail $resources
    within 30 "all is well" is_well web1
    end_pings "the changes"
    # The init script only calls systemd, so the reason is in the journal.
    says web1 "unknown keyword 'garbage'" "echo garbage >>/etc/haproxy/haproxy.cfg; hearth resource restart haproxy"
    says web2 "unknown keyword 'garbage'" "hearth status | head -n 1"
    says web2 "web is running on web2" "hearth why web"
    on web2 hearth stop --all
    if holds web1 10.77.0.51 || holds web2 10.77.0.50; then fail "an address is left after stop --all"; fi
}
