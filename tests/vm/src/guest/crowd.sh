# shellcheck shell=dash disable=SC2317 # The functions are called through verdict and within.
# Health checks and takeovers stay on time while the kernel takes long to list 200,000 connections.
CROWD=200000
ip link set lo up
for switch in outer inner; do ip link add $switch type bridge; ip link set $switch up; done
for space in client w1 w2 w3; do ip netns add $space; ip -n $space link set lo up; done
cable client eth0 outer 10.9.0.9/24
ip -n client route add 224.0.0.0/4 dev eth0
serve() { beside "w$1" vm-talker serve "w$1" 7; echo $! >"/run/server.$1"; }
for n in 1 2 3; do
    cable w$n eth0 outer 10.9.0.1$n/24
    on w$n hearth realserver start 10.9.0.50 >/dev/null
    serve $n
done
for node in a b; do
    files $node
    # The addresses come last, so that a director that starts slowly delays them.
    echo "a balance::echo LVSSyncDaemonSwap::master::eth0::7 10.9.0.50/24/eth0 10.9.0.80/24/eth0" >/etc/$node/haresources
    cat >/etc/$node/echo.balance <<'FILE'
serve 10.9.0.50:7 dr 10.9.0.11 10.9.0.13
serve 10.9.0.80:7 fullnat 10.9.0.12
FILE
done
has() { ip -n "$1" -o address show dev eth0 | grep -q 10.9.0.80/; }
# timed LIMIT WHAT COMMAND...: COMMAND must succeed within LIMIT seconds after $began.
timed() {
    local limit="$1" what="$2" took
    shift 2
    within 120 "$@"
    took=$(since "$began")
    verdict "$what after $took (limit: $limit s)" [ "${took%%.*}" -lt "$limit" ]
}
# The table as the kernel has it: real server, weight and active connections.
table() { on "$1" cat /proc/net/ip_vs; }
w3_in() { table b | grep -q 0A09000D:0007; }
w3_out() { ! w3_in; }
# director NODE: prints the process ID of the node's director.
director() {
    for pid in $(ip netns pids "$1"); do grep -qe --director "/proc/$pid/cmdline" 2>/dev/null && echo "$pid"; done
}
scanning() { grep -q connections /proc/"$(director "$1")"/task/*/comm; }
live() { [ "$(cat /run/live.50 /run/live.80 2>/dev/null | tr '\n' ' ')" = "4 0 4 0 " ]; }

machine a; machine b
verdict "a has the addresses" within 90 has a
beside client vm-talker keep /run/live.80 10.9.0.80:7 4
ask a lvs drain 10.9.0.13 >/dev/null
beside client vm-talker keep /run/live.50 10.9.0.50:7 4
verdict "8 connections are open" within 20 live
# A drain applies to both nodes, and would keep the server in the table when it fails.
ask a lvs enable 10.9.0.13 >/dev/null
synced() { [ "$(on b grep -c ESTABLISHED /proc/net/ip_vs_conn)" -ge 8 ]; }
verdict "b knows them" within 20 synced
on client vm-talker announce 7 10.9.0.50:7 10.9.0.11:7 $CROWD

echo "--- the owner crashes"
began=$(now); crash a
timed 7 "with a deadtime of 4 s, b has the addresses" has b
verdict "b is scanning its connections" scanning b
began=$(now); kill "$(cat /run/server.3)"
timed 3 "a failed real server is out" w3_out
began=$(now); serve 3
timed 3 "the real server is back" w3_in
verdict "b was scanning all the time" scanning b
scanned() { ! scanning b; }
verdict "the scan ends" within 300 scanned
verdict "without an error" within 5 grep -q "took over" /run/log.b
echo "| $(grep -o 'took over .*' /run/log.b)"
counted() { [ "$(table b | awk '/0A09000B:0007/ { print $5 }')" -ge $CROWD ]; }
verdict "the real server counts $CROWD connections" within 5 counted
verdict "8 connections survived the crash" within 20 live

echo "--- a planned move"
machine a
joined() { ask b status --exit-code >/dev/null; }
verdict "a is the standby" within 90 joined
began=$(now); ask b move --from b >/dev/null &
timed 3 "a has the addresses" has a
empty() { ! table "$1" | grep -q ^TCP; }
verdict "b's table is empty" empty b
verdict "8 connections survived the move" within 20 live

echo "--- the director dies while its file is broken"
echo broken >/etc/a/echo.balance
kill -9 "$(director a)"
ask a move --from a >/dev/null
verdict "b has the addresses" within 90 has b
verdict "a's table is empty" empty a
tail -n 30 /run/log.a; echo; tail -n 30 /run/log.b
echo "ok all was played"
sync
poweroff -f
