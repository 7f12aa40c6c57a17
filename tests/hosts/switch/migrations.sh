# shellcheck shell=bash
# `hearth migrate` and its undo, against the real daemons.

FIRST=10.77.0.50 SECOND=10.77.0.51

# keepalived_conf HOST PRIORITY PRIORITY [LINE]: two instances with a tracked script and a notify script.
keepalived_conf() {
    put "$1" /etc/keepalived/note 755 <<<$'#!/bin/sh\necho "$2 $3" >>/root/notes'
    put "$1" /etc/keepalived/well 755 <<<$'#!/bin/sh\n[ ! -e /run/sick ]'
    put "$1" /etc/keepalived/keepalived.conf <<CONF
global_defs {
    script_user root
}
vrrp_script well {
    script /etc/keepalived/well
    interval 1
    fall 2
}
include /etc/keepalived/*.inc
CONF
    printf 'vrrp_instance %s {\n interface eth0\n virtual_router_id %s\n priority %s\n %s\n virtual_ipaddress {\n  %s\n }
 track_script {\n  well\n }\n notify /etc/keepalived/note\n}\n' \
        shop 50 "$2" "${4:-}" $FIRST/24 mail 51 "$3" "${4:-}" $SECOND | put "$1" /etc/keepalived/instances.inc
}

is_spread() { only_on web1 web2 $FIRST && only_on web2 web1 $SECOND; }
is_all_on() { only_on "$1" "$2" $FIRST && only_on "$1" "$2" $SECOND; }
runs_only() {
    local name
    for name in web1 web2; do
        on $name systemctl is-active --quiet "$1" && ! on $name systemctl is-active --quiet "$2" || return 1
    done
}

start_keepalived() {
    hosts "$1" "$2" web1 web2
    keepalived_conf web1 150 100
    keepalived_conf web2 100 150
    on web1 systemctl enable --quiet --now keepalived
    on web2 systemctl enable --quiet --now keepalived
    within 30 "keepalived has spread the addresses" is_spread
}

# fails_over_and_returns ADDRESS: web1 loses power and boots again.
fails_over_and_returns() {
    switch_off web1
    within 30 "web2 has taken over" holds web2 "$1"
    boot web1
    within 60 "web1 has rejoined" is_well web1
}

# before_start UNIT COMMAND: makes each start of the unit on web1 run the command first.
before_start() {
    put web1 "/etc/systemd/system/$1.service.d/before.conf" <<<$'[Service]\n'"ExecStartPre=sh -c '$2'"
}

# undo_with_late_start UNIT SECONDS: the old manager starts so late on web1 that web2 has taken over by then.
undo_with_late_start() {
    desk migrate --yes web1 web2
    watch_owners $FIRST $SECOND
    before_start "$1" "sleep $2"
    ! desk migrate --undo --yes web1 web2 >"$LAB/out" 2>&1 || fail "the late start was not noticed"
    grep 'has not started in time, so this node has released its resources' "$LAB/out"
    within 60 "web2 has taken over" is_all_on web2 web1
    require_one_owner "an undo with a late start"
    within 60 "the start has ended" runs_only "$1" hearthd
    desk migrate --undo --yes web1 web2
}

scene_keepalived() {
    start_keepalived "$@"
    watch_owners $FIRST $SECOND
    on web2 nft 'add table inet f; add chain inet f in { type filter hook input priority 0; }; add rule inet f in udp dport 694 drop'
    ! desk migrate --yes web1 web2 >"$LAB/out" 2>&1 || fail "the firewall was not noticed"
    grep 'would not reach web2' "$LAB/out"
    on web2 nft delete table inet f
    on web1 test ! -e /etc/ha.d/ha.cf || fail "a refused migration has left files"
    local notes
    notes=$(cat "$LAB"/web?/root/root/notes)
    begin_pings $FIRST $SECOND
    desk migrate --yes web1 web2
    end_pings "the migration"
    runs_only hearthd keepalived || fail "keepalived is still running"
    [ "$notes" = "$(cat "$LAB"/web?/root/root/notes)" ] || fail "a notify script was called"
    on web1 touch /run/sick
    within 10 "the address has followed the check" only_on web2 web1 $FIRST
    within 10 "the notify script has run" grep -x 'shop FAULT' "$LAB/web1/root/root/notes"
    on web1 rm /run/sick
    within 10 "the address has returned" is_spread
    fails_over_and_returns $FIRST
    within 30 "the address has returned" is_spread
    runs_only hearthd keepalived || fail "keepalived has started at boot"
    before_start keepalived "ip -o address show lo >/run/copies"
    begin_pings $FIRST $SECOND
    desk migrate --undo --yes web1 web2
    end_pings "the undo" 600
    on web1 grep -qF " $FIRST/32 " /run/copies || fail "lo had no copy of the address when keepalived started"
    [[ $(on web1 ip -o address show lo) != *" $FIRST/"* ]] || fail "the copy on lo has outlasted the undo"
    runs_only keepalived hearthd || fail "hearthd is still running"
    on web1 touch /run/sick
    require_one_owner "the migration and its undo"
    within 15 "keepalived follows its own file again" only_on web2 web1 $FIRST
}

scene_keepalived_late() {
    start_keepalived "$@"
    undo_with_late_start keepalived 10
    within 15 "the address has returned" is_spread
    on web1 touch /run/sick
    within 15 "keepalived follows its own file" only_on web2 web1 $FIRST
}

# keepalived would leave the addresses off for its startup delay. Its start on web1 is slow, but in time.
scene_keepalived_delayed() {
    local name
    start_keepalived "$@"
    for name in web1 web2; do
        on $name sed -i 's/script_user root/&\n    vrrp_startup_delay 20/' /etc/keepalived/keepalived.conf
        on $name systemctl reload keepalived
    done
    desk migrate --yes web1 web2
    watch_owners $FIRST $SECOND
    before_start keepalived "sleep 0.7"
    begin_pings $FIRST $SECOND
    desk migrate --undo --yes web1 web2
    is_spread || fail "an address is missing after the undo"
    end_pings "the undo" 600
    require_one_owner "an undo with a startup delay"
    undo_with_late_start keepalived 8
}

# The owner of the first address is not its preferred node.
scene_keepalived_elsewhere() {
    hosts "$@" web1 web2
    keepalived_conf web1 150 100 nopreempt
    keepalived_conf web2 100 150 nopreempt
    on web2 systemctl enable --quiet --now keepalived
    within 30 "web2 has both addresses" is_all_on web2 web1
    on web1 systemctl enable --quiet --now keepalived
    watch_owners $FIRST $SECOND
    begin_pings $FIRST $SECOND
    desk migrate --yes web1 web2 | tail -n 7
    desk migrate --undo --yes web1 web2
    end_pings "the migration and its undo" 600
    is_all_on web2 web1 || fail "an address has moved"
    require_one_owner "the migration and its undo"
}

# interrupted STEP OFF [--undo]: the command loses web2 before a step. Nothing may run twice afterwards, and a second run finishes.
interrupted() {
    local step=$1 off=$2
    shift 2
    echo "before $step${off:+, by a power loss}"
    ! CUT="web2 $step" OFF=$off LEADER=$(leader web2) desk migrate --yes "$@" web1 web2 >"$LAB/out" 2>&1 || fail "$step was not reached"
    if [ -n "$off" ]; then
        is_off web2
        boot web2
        within 60 "web2 has booted" has_booted web2
    fi
    # Longer than keepalived's dead time.
    client ping -q -c 5 10.77.0.1 >/dev/null
    require_one_owner "an interruption before $step"
    # keepalived may be moving an address back.
    within 30 "the second run has finished" desk migrate --yes "$@" web1 web2
    within 30 "both addresses are served" client sh -c "ping -c 1 -W 1 $FIRST && ping -c 1 -W 1 $SECOND"
    require_one_owner "the run after an interruption before $step"
}

scene_keepalived_interrupted() {
    start_keepalived "$@"
    watch_owners $FIRST $SECOND
    local pair steps
    for pair in Prepare:BeginUndo Inhibit:HearthMaintenance Freeze:Leave Kill:Arm Confirm:StartOld Adopt:Restore Finish:Leave \
        Kill:Leave:yes Confirm:StartOld:yes Status:Arm:yes; do
        IFS=: read -ra steps <<<"$pair"
        interrupted "${steps[0]}" "${steps[2]:-}"
        runs_only hearthd keepalived || fail "the migration was not finished"
        on web1 hearth move --back >/dev/null
        within 30 "the addresses are spread" is_spread
        interrupted "${steps[1]}" "${steps[2]:-}" --undo
        runs_only keepalived hearthd || fail "the undo was not finished"
        within 30 "the addresses are spread" is_spread
    done
    echo "an interrupted migration is undone"
    ! CUT="web2 Adopt" desk migrate --yes web1 web2 >/dev/null 2>&1 || fail "Adopt was not reached"
    desk migrate --undo --yes web1 web2
    within 30 "the addresses are spread" is_spread
    require_one_owner "the undo of an interrupted migration"
}

service_state() { cat "$LAB"/web?/root/root/hello.log 2>/dev/null || true; }

# Starts Heartbeat with one group on each of web1 and web2.
start_heartbeat() {
    local name
    for name in web1 web2; do
        put $name /etc/ha.d/ha.cf <<<$'node web1 web2\nbcast eth0 eth1\nkeepalive 1\ndeadtime 5\ninitdead 10\nauto_failback off\nlogfacility daemon'
        put $name /etc/ha.d/authkeys 600 <<<$'auth 1\n1 sha1 a-key-that-only-this-lab-knows'
        put $name /etc/ha.d/haresources <<<"web1 $FIRST/24/eth0 hello"$'\n'"web2 $SECOND/24/eth0"
        put $name /etc/ha.d/resource.d/hello 755 <<'SCRIPT'
#!/bin/sh
runs() { [ -e /run/hello ] && kill -0 "$(cat /run/hello)"; }
case $1 in
start) runs || { setsid sleep infinity </dev/null >/dev/null 2>&1 & echo $! >/run/hello; echo "start $!" >>/root/hello.log; } ;;
stop) ! runs || { kill "$(cat /run/hello)"; echo stop >>/root/hello.log; }; rm -f /run/hello ;;
status) runs && echo running || { echo stopped; exit 3; } ;;
esac
SCRIPT
        # Heartbeat's scripts write a message to its FIFO in pieces. On a busy machine it then drops the message, and starts no group.
        on $name sed -i 's/| cat - >> /| dd bs=4096 iflag=fullblock status=none >> /' /etc/ha.d/shellfuncs
        on $name systemctl enable --quiet --now heartbeat
    done
    within 90 "Heartbeat has started both groups" is_spread
    within 30 "Heartbeat has started the service" on web1 test -e /run/hello
}

scene_heartbeat_late() {
    hosts "$@" web1 web2
    start_heartbeat
    undo_with_late_start heartbeat 25
    within 30 "web2 runs the service" on web2 test -e /run/hello
    on web1 test ! -e /run/hello || fail "the service is running twice"
}

scene_heartbeat() {
    hosts "$@" web1 web2
    local before
    start_heartbeat
    watch_owners $FIRST $SECOND
    before=$(service_state)
    begin_pings $FIRST $SECOND
    desk migrate --yes web1 web2
    desk migrate --undo --yes web1 web2
    end_pings "the migration and its undo" 2500
    [ "$before" = "$(service_state)" ] || fail "the service was restarted: $(service_state)"
    cmp <(echo initdead 10) <(grep initdead "$LAB/web1/root/etc/ha.d/ha.cf") || fail "ha.cf was not restored"

    echo "again, with the owner on the other node"
    on web1 /usr/share/heartbeat/hb_standby
    within 60 "Heartbeat has moved the group" on web2 test -e /run/hello
    before=$(service_state)
    begin_pings $FIRST $SECOND
    desk migrate --yes web1 web2 | tail -n 7
    end_pings "the migration"
    [ "$before" = "$(service_state)" ] || fail "the service was restarted: $(service_state)"
    ! desk migrate --undo --yes web1 web2 || fail "Heartbeat would start the group twice"
    on web1 hearth move --back
    fails_over_and_returns $FIRST
    on web2 kill -0 "$(on web2 cat /run/hello)" || fail "the service has not failed over"
    require_one_owner "the migrations"
}

unit_is() { [ "$(on "$1" systemctl is-active "$2")" = "$3" ]; }
has_label() { on "$1" ifconfig | grep -A 1 '^eth0:[0-9]' | grep -qF " $2 "; }

scene_heartbeat_scripts() {
    hosts "$@" web1 web2
    local command output daemon
    start_heartbeat
    watch_owners $FIRST $SECOND

    echo "what cannot keep working is refused or named"
    put web2 /etc/ha.d/ha.cf.good <"$LAB/web2/root/etc/ha.d/ha.cf"
    on web2 sed -i 's/^bcast.*/bcast eth0/' /etc/ha.d/ha.cf
    output=$(desk migrate --yes web1 web2 2>&1) && fail "files that do not match were migrated"
    [[ $output == *"ha.cf on web2 does not match"* ]] || fail "$output"
    on web2 mv /etc/ha.d/ha.cf.good /etc/ha.d/ha.cf
    put web2 /srv/jobs/backup 755 <<<$'#!/bin/sh\nifconfig | grep -q eth0:0 || exit 0'
    put web2 /etc/cron.d/backup <<<'0 3 * * * root /srv/jobs/backup'
    output=$(desk migrate --yes web1 web2 2>&1) && fail "a script that needs a label was not reported"
    [[ $(grep '^ *\[' <<<"$output") == "  [address-label] /srv/jobs/backup:2 on web2 "*address. ]] || fail "$output"
    desk migrate --yes --accept address-label web1 web2

    echo "the old commands act on Hearth"
    [ "$(on web1 cl_status rscstatus)" = local ] || fail "cl_status does not report Hearth's state"
    on web1 /usr/share/heartbeat/hb_standby
    within 30 "hb_standby has moved the group" only_on web2 web1 $FIRST
    for command in "/etc/init.d/heartbeat stop" "service heartbeat stop" "/usr/libexec/heartbeat/heartbeat -k" \
        "pid=\$(pidof heartbeat) && kill \$pid && tail --pid=\$pid -f /dev/null" "systemctl stop hearthd"; do
        on web1 /usr/share/heartbeat/hb_takeover local
        within 30 "hb_takeover has moved the group" is_spread
        on web1 sh -c "$command"
        unit_is web1 hearthd inactive || fail "$command has not stopped hearthd"
        within 30 "the group has moved after $command" only_on web2 web1 $FIRST
        within 30 "the stand-in has ended" unit_is web1 heartbeat inactive
        on web1 service heartbeat start
        within 60 "hearthd has started" is_well web1
    done
    daemon=$(on web1 pidof hearthd)
    on web1 systemctl restart heartbeat
    within 60 "hearthd has restarted" is_well web1
    [ "$(on web1 pidof hearthd)" != "$daemon" ] || fail "a restart of heartbeat has not restarted hearthd"
    on web1 systemctl kill --kill-who=main --signal=KILL hearthd
    within 60 "hearthd is back after a crash" is_well web1
    unit_is web1 heartbeat active || fail "the stand-in has not survived a crash of hearthd"
    switch_off web1
    boot web1
    within 120 "web1 has booted" is_well web1
    unit_is web1 heartbeat active || fail "the stand-in has not started at boot"

    echo "after the undo, Heartbeat releases an address that hearthd has added"
    on web1 hearth move --back
    within 30 "the groups are back" is_spread
    begin_pings $FIRST $SECOND
    desk migrate --undo --yes web1 web2
    end_pings "the undo"
    has_label web1 $FIRST || fail "Heartbeat cannot find its address"
    on web1 systemctl is-enabled --quiet heartbeat || fail "Heartbeat will not start at boot"
    [ -z "$(on web1 sh -c 'dpkg --verify heartbeat | grep -v /usr/share/[dm]; dpkg-divert --list "*before-hearth"')" ] ||
        fail "Heartbeat's programs were not restored"
    within 60 "Heartbeat is ready" on web1 sh -c 'cl_status rscstatus | grep -x local'
    on web1 service heartbeat stop
    within 60 "Heartbeat has moved the address" only_on web2 web1 $FIRST
    { has_label web2 $FIRST && has_label web2 $SECOND; } || fail "web2 has lost an address"

    echo "the removal of Heartbeat does not stop hearthd"
    on web1 service heartbeat start
    within 90 "Heartbeat has rejoined" on web1 sh -c 'cl_status rscstatus | grep -x none'
    desk migrate --yes --accept address-label web1 web2 >/dev/null
    daemon=$(on web2 pidof hearthd)
    put web2 /root/old-names.deb <"$(echo "$2"/hearth-old-names_*.deb)"
    on web2 sh -c 'dpkg --remove --force-depends heartbeat pacemaker-cli-utils && dpkg --install /root/old-names.deb' >/dev/null
    [ "$(on web2 pidof hearthd)" = "$daemon" ] || fail "the removal has stopped hearthd"
    on web2 /usr/share/heartbeat/hb_standby foreign
    within 30 "hb_standby has moved the group" is_spread
    require_one_owner "the old commands"
}

pacemaker_state() {
    local name
    for name in web1 web2; do
        on $name sh -c 'systemctl show --property MainPID haproxy; cat /run/Stateful-*'
    done
}
is_promoted() { on "$1" sh -c 'grep -qix promoted /run/Stateful-*'; }

# Starts an empty, unfenced cluster on web1 and web2.
start_pacemaker() {
    local name
    for name in web1 web2; do
        put $name /etc/corosync/corosync.conf <<'CONF'
totem {
    version: 2
    cluster_name: shop
    crypto_cipher: none
    crypto_hash: none
}
system {
    sched_rr: no
    allow_knet_handle_fallback: yes
}
quorum {
    provider: corosync_votequorum
    two_node: 1
}
nodelist {
    node {
        name: web1
        nodeid: 1
        ring0_addr: 10.77.1.1
    }
    node {
        name: web2
        nodeid: 2
        ring0_addr: 10.77.1.2
    }
}
CONF
        on $name systemctl enable --quiet --now corosync pacemaker
    done
    within 90 "Pacemaker has formed a cluster" on web1 crm_attribute --name stonith-enabled --update false
}

scene_pacemaker() {
    hosts "$@" web1 web2
    start_pacemaker
    local before
    # The group prefers web1, and sticks to web2, where it is put first.
    on web1 crm_attribute --type rsc_defaults --name resource-stickiness --update 1000
    on web1 cibadmin --replace --scope resources --xml-text "<resources><group id=\"shop\">
        <primitive id=\"ip\" class=\"ocf\" provider=\"heartbeat\" type=\"IPaddr2\"><instance_attributes id=\"ip-a\">
        <nvpair id=\"ip-ip\" name=\"ip\" value=\"$FIRST\"/><nvpair id=\"ip-mask\" name=\"cidr_netmask\" value=\"24\"/></instance_attributes></primitive>
        <primitive id=\"proxy\" class=\"systemd\" type=\"haproxy\"/></group>
        <clone id=\"dbs\"><meta_attributes id=\"dbs-m\"><nvpair id=\"dbs-p\" name=\"promotable\" value=\"true\"/></meta_attributes>
        <primitive id=\"db\" class=\"ocf\" provider=\"pacemaker\" type=\"Stateful\"><operations><op id=\"db-1\" name=\"monitor\" interval=\"3s\"/>
        <op id=\"db-2\" name=\"monitor\" interval=\"2s\" role=\"Promoted\"/></operations></primitive></clone></resources>"
    within 120 "Pacemaker has started everything" client ping -c 1 -W 1 $FIRST
    on web1 crm_resource --wait
    on web1 crm_resource --resource shop --ban --node web1 >/dev/null 2>&1
    on web1 crm_resource --wait
    on web1 cibadmin --replace --scope constraints --xml-text '<constraints><rsc_location id="home" rsc="shop" node="web1" score="50"/></constraints>'
    on web1 crm_resource --wait
    only_on web2 web1 $FIRST || fail "the group is not on web2"
    watch_owners $FIRST
    before=$(pacemaker_state)
    begin_pings $FIRST
    desk migrate --yes --accept wait-for-all,unfenced-takeover web1 web2
    [ "$before" = "$(pacemaker_state)" ] || fail "a process or a role has changed: $before -> $(pacemaker_state)"
    desk migrate --undo --yes web1 web2
    on web1 crm_resource --wait
    on web1 crm_mon -1 | grep -v '^$'
    desk migrate --yes --accept wait-for-all,unfenced-takeover web1 web2 | tail -n 2
    end_pings "two migrations and an undo"
    [ "$before" = "$(pacemaker_state)" ] || fail "a process or a role has changed: $before -> $(pacemaker_state)"
    switch_off web2
    within 30 "web1 has taken over" on web1 systemctl is-active haproxy
    within 30 "web1 is promoted" is_promoted web1
    require_one_owner "the migrations"
}

# set_checks N: makes the checks fail whose bits are set in N, and the others pass.
set_checks() {
    local bit=1 flag
    for flag in web{1,2}/root/root/{dead,slow}; do
        if (($1 & bit)); then touch "$LAB/$flag"; else rm -f "$LAB/$flag"; fi
        bit=$((bit * 2))
    done
}

owners() { for name in web1 web2; do ! holds $name $FIRST || printf %s $name; done; }
owners_are() { [ "$(owners)" = "$1" ]; }

# For every combination of a required and a weighted check on two nodes, Hearth chooses the node that keepalived chose.
scene_keepalived_choices() {
    hosts "$@" web1 web2
    local node failed chosen=() order=(1 3 2 6 7 5 4 12 13 15 14 10 11 9 8 0)
    for node in web1:150 web2:100; do
        put "${node%:*}" /etc/keepalived/keepalived.conf <<CONF
global_defs {
    script_user root
}
vrrp_script alive {
    script "/usr/bin/test ! -e /root/dead"
}
vrrp_script fast {
    script "/usr/bin/test ! -e /root/slow"
    weight -60
}
vrrp_instance shop {
    interface eth0
    virtual_router_id 50
    priority ${node#*:}
    virtual_ipaddress {
        $FIRST/24
    }
    track_script {
        alive
        fast
    }
}
CONF
        on "${node%:*}" systemctl enable --quiet --now keepalived
    done
    within 30 "keepalived has started" owners_are web1
    for failed in "${order[@]}"; do
        set_checks "$failed"
        # keepalived announces no end of an election: this is a check interval and two master-down intervals.
        sleep 8
        chosen[failed]=$(owners)
    done
    desk migrate --yes web1 web2
    for failed in "${order[@]}"; do
        set_checks "$failed"
        sleep 2
        within 10 "Hearth chooses '${chosen[failed]}' for the failures $failed" owners_are "${chosen[failed]}"
        echo "failures $failed: both choose ${chosen[failed]:-no node}"
    done
}
