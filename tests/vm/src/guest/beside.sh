# Hearth and keepalived side by side: both see the same faults, ten times each. Figures; only lost connections are judged.
ip link set lo up
for switch in outer inner; do ip link add $switch type bridge; ip link set $switch up; done
for space in client w1 w2; do ip netns add $space; ip -n $space link set lo up; done
cable client eth0 outer 10.9.0.9/24
begin() { beside w$1 vm-talker serve w$1 7; eval "talker$1=$!"; }
for n in 1 2; do
    cable w$n eth0 outer 10.9.0.1$n/24
    verdict "w$n is a real server" quietly on w$n hearth realserver start 10.9.0.50 10.9.0.60
    begin $n
done
for node in a b; do
    files $node
    sed -i 's/^auto_failback .*/auto_failback on/' /etc/$node/ha.cf
    echo "a 10.9.0.50/24/eth0 balance::web" >/etc/$node/haresources
    echo 'serve 10.9.0.50:7 dr 10.9.0.11 10.9.0.12 scheduler rr' >/etc/$node/web.balance
done
# keepalived's file: its name, the times LOOP TIMEOUT RETRY DELAY, and what else stands there.
kept() {
    local name=$1 loop=$2 timeout=$3 retry=$4 delay=$5 server; shift 5
    {
        printf '%s\n' "$@" "virtual_server 10.9.0.60 7 {" " delay_loop $loop" " lb_algo rr" " lb_kind DR" " protocol TCP"
        for server in 10.9.0.11 10.9.0.12; do
            printf '%s\n' " real_server $server 7 {" "  weight 1" "  TCP_CHECK {" "   connect_timeout $timeout" \
                "   retry $retry" "   delay_before_retry $delay" "  }" " }"
        done
        echo "}"
    } >"/etc/$name.conf"
}
keepalived_in() { # SPACE NAME OPTION...
    local space=$1 name=$2; shift 2
    on "$space" keepalived -n -l -f "/etc/$name.conf" -p "/run/$space.pid" -c "/run/$space.c" -r "/run/$space.r" "$@" \
        </dev/null >>"/run/log.$space" 2>&1 &
}
# The median of a file's numbers, and the largest.
figure() {
    sort -n "$1" | awk '{ n[NR] = $1 } END { printf "%.1f, %.1f", (n[int((NR + 1) / 2)] + n[int(NR / 2) + 1]) / 2, n[NR] }'
}

# Two that only check, `m` as most people write it, `f` as fast as it can be asked to; and Hearth's `a`.
kept m 6 3 3 3; kept f 1 1 1 1
for space in m f; do
    n=21; [ $space = m ] || n=22
    wired $space $n
    keepalived_in $space $space -C
done
machine a; machine b
mkdir /run/tables
for space in m f a; do beside $space sleep 1000000; ln -s "/proc/$!/net/ip_vs" /run/tables/$space; done
cd /run/tables
SENDS='0A09000B:0007 *Route *[1-9]' # a line of who sends connections to w1
# A server that is out again and again stays out for longer: for this, a person says each time that it is well.
ready() {
    [ "$(grep -l "$SENDS" a f m | wc -l)" != 3 ] || return 0
    grep -q "$SENDS" a || { ask a clear >/dev/null 2>&1; sleep 1; }
    return 1
}
out() { # Notes below the name of a fault after how many seconds each sends nothing more.
    local began ended left still one; read -r began _ </proc/uptime
    left=$(echo a f m | tr ' ' '\n')
    while [ -n "$left" ]; do
        usleep 100000
        still=$(grep -l "$SENDS" $left)
        [ "$still" != "$left" ] || continue
        read -r ended _ </proc/uptime
        for one in $left; do
            case $still in *$one*) ;; *) echo "$began $ended" | awk '{ print $2 - $1 }' >>"/run/$1.$one" ;; esac
        done
        left=$still
    done
}
verdict "all send to w1" within 90 ready
for round in 1 2 3 4 5 6 7 8 9 10; do
    # So that a fault falls into another part of keepalived's six seconds each time.
    usleep $((6000000 + round * 600000)); kill "$talker1"; out stopped; begin 1; within 60 ready
    usleep $((6000000 + round * 600000)); ip link set w1eth0 down; out silent; ip link set w1eth0 up; within 60 ready
    echo "ok round $round"
done
echo "| seconds until a real server gets nothing more: median, worst of 10 | service stopped | host silent |"
echo "| --- | --- | --- |"
echo "| keepalived, delay_loop 6, timeout 3, 3 retries after 3 | $(figure /run/stopped.m) | $(figure /run/silent.m) |"
echo "| keepalived, all of these 1 | $(figure /run/stopped.f) | $(figure /run/silent.f) |"
echo "| Hearth | $(figure /run/stopped.a) | $(figure /run/silent.a) |"
kill $(cat /run/m.pid /run/f.pid)

echo "--- directors are lost, and come back"
pair() { # STATE PRIORITY
    printf '%s\n' "global_defs {" " lvs_sync_daemon eth0 web id 60" "}" "vrrp_instance web {" " state $1" " interface eth0" \
        " virtual_router_id 60" " priority $2" " advert_int 1" " virtual_ipaddress {" "  10.9.0.60/24" " }" "}"
}
kept c 6 3 3 3 "$(pair MASTER 150)"; kept d 6 3 3 3 "$(pair BACKUP 100)"
other() { # The same machine as Hearth's, with keepalived.
    local n=3; [ "$1" = c ] || n=4
    wired "$1" $n
    keepalived_in "$1" "$1"
}
other c; other d
has() { on "$1" ip -o address show dev eth0 | grep -q "10.9.0.$2/"; }
home() { has a 50 && has c 60; }
away() { has b 50 && has d 60; }
note() { cut -d' ' -f1 /run/live.a >>"/run/$1.a"; cut -d' ' -f1 /run/live.c >>"/run/$1.c"; }
verdict "both have their address" within 60 home
for round in 1 2 3 4 5 6 7 8 9 10; do
    sleep 5
    beside client vm-talker keep /run/live.a 10.9.0.50:7 20; first=$!
    beside client vm-talker keep /run/live.c 10.9.0.60:7 20; second=$!
    sleep 7
    crash a; crash c
    within 30 away || echo "FAILED nobody took over in round $round"
    sleep 8; note lost
    machine a; other c
    # Who is lost three times within an hour is left out for minutes: a person says that it is well.
    within 9 home || ask b clear a
    within 60 home || echo "FAILED nobody came home in round $round"
    sleep 8; note home
    kill $first $second
    echo "ok round $round"
done
total() { awk '{ n += $1 } END { print n }' "$1"; }
echo "| of 200 connections, 7 s old, live after | loss of the director | its return |"
echo "| --- | --- | --- |"
echo "| keepalived with lvs_sync_daemon | $(total /run/lost.c) | $(total /run/home.c) |"
echo "| Hearth | $(total /run/lost.a) | $(total /run/home.a) |"
verdict "Hearth lost none" same "$(total /run/lost.a) $(total /run/home.a)" "200 200"
tail -n 5 /run/log.c; tail -n 25 /run/log.a
echo "ok all was played"
sync
poweroff -f
