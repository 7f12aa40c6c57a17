# How connections are spread: by each scheduler, by a mark, over IPv6; while servers are upgraded, and when none is left.
ip link set lo up
for switch in outer inner; do ip link add $switch type bridge; ip link set $switch up; done
for space in client w1 w2; do ip netns add $space; ip -n $space link set lo up; done
cable client eth0 outer 10.9.0.9/24; ip -n client address add fd00:9::9/64 dev eth0 nodad
begin() { beside w$1 vm-talker serve w$1 7; echo $! >/run/talker.$1; }
for n in 1 2; do
    cable w$n eth0 outer 10.9.0.1$n/24; ip -n w$n address add fd00:9::1$n/64 dev eth0 nodad
    cable w$n eth1 inner 10.8.0.1$n/24
    ip -n w$n rule add from 10.8.0.1$n table 7
    ip -n w$n route add 10.8.0.0/24 dev eth1 table 7
    ip -n w$n route add default via 10.8.0.254 table 7
    on w$n hearth realserver start 10.9.0.50 fd00:9::50 >/dev/null
    begin $n
done

# What each scheduler makes of four connections, with weights of 3 and 1; of a hash: all of them on one.
SCHEDULERS="rr=2-2 wrr=3-1 lc=2-2 wlc=3-1 sed=3-1 nq=3-1 fo=4-0 ovf=4-0 sh=one dh=one mh=one lblc=any lblcr=any"
mkdir -p /etc/a /var/a
cat >/etc/a/ha.cf <<'FILE'
keepalive 1
deadtime 4s
initdead 8s
ucast eth0 10.9.0.1
ucast eth0 10.9.0.2
unfenced_takeover yes
auto_failback off
node a b
FILE
echo "a 10.9.0.50/24/eth0 10.9.0.60/24/eth0 10.9.0.55/24/eth0 IPv6addr::fd00:9:0:0:0:0:0:50/64/eth0 10.8.0.254/24/eth1" \
    "ldirectord::mark.cf balance::echo" >/etc/a/haresources
(umask 077; printf 'auth 1\n1 sha256 a-key-that-only-this-lab-knows\n' >/etc/a/authkeys)
cat >/etc/a/mark.cf <<'FILE'
virtual=7
    real=10.8.0.11->10.8.0.12:7 masq
    scheduler=rr
    checktype=connect
FILE
{
    echo 'serve 10.9.0.50:7 dr 10.9.0.11 10.9.0.12 scheduler rr fallback 127.0.0.1'
    echo 'serve [fd00:9::50]:7 dr fd00:9::11 fd00:9::12 scheduler rr'
    echo 'serve 10.9.0.60:99 nat 10.8.0.11:7 10.8.0.12:7 scheduler rr persistent 60'
    port=100
    for one in $SCHEDULERS; do
        port=$((port + 1))
        echo "serve 10.9.0.60:$port nat 10.8.0.11:7*3 10.8.0.12:7 scheduler ${one%=*}"
    done
} >/etc/a/echo.balance
echo a >/etc/a/nodeinfo
verdict "the files are in order" quietly hearth check -d /etc/a
ask() { on a hearth --socket /run/a/control "$@"; }
has() { on a ip -o address show dev eth0 | grep -q "10.9.0.50/"; }
answers() { on client vm-talker ask "$@"; }
shared() { [ "$(answers "$1" 4)" = "2 w1 2 w2" ]; }

machine a
ip -n a address add fd00:9::1/64 dev eth0 nodad
cat >/etc/marks <<'FILE'
table ip marks {
    chain in { type filter hook prerouting priority mangle; ip daddr 10.9.0.55 tcp dport 7 meta mark set 7; }
}
FILE
on a nft -f /etc/marks
beside a vm-talker serve sorry 7
verdict "a has the addresses" within 90 has a
verdict "IPv6 is shared evenly" within 20 shared [fd00:9::50]:7
verdict "what a firewall marks is shared evenly" within 20 shared 10.9.0.55:7

echo "--- schedulers"
port=100
for one in $SCHEDULERS; do
    port=$((port + 1)); beside client vm-talker keep /run/held.$port 10.9.0.60:$port 4; echo $! >>/run/holders
done
sleep 5
ask lvs >/run/table
port=100
for one in $SCHEDULERS; do
    port=$((port + 1)); wanted=${one#*=}
    found=$(awk -v of=":$port" '/^(TCP|UDP|FWM)/ { on = index($2, of) } on && /:7 / { n[$2] = $5 } END {
        print n["10.8.0.11:7"] + 0 "-" n["10.8.0.12:7"] + 0 }' /run/table)
    case $wanted/$found in one/4-0 | one/0-4 | any/4-0 | any/3-1 | any/2-2 | any/1-3 | any/0-4) found=$wanted ;; esac
    verdict "${one%=*} spreads as it says" same "$found" "$wanted"
done
kill $(cat /run/holders)
returns=$(answers 10.9.0.60:99 4)
verdict "a client returns to its server" [ "${returns%% *}" = 4 ]

echo "--- servers are upgraded, are silent, and are gone"
cat >/bin/reach <<'FILE'
#!/bin/sh
# In the place of ssh: ADDRESS COMMAND...
n=${1#"${1%?}"}; shift; exec /usr/sbin/ip netns exec w$n "$@"
FILE
chmod +x /bin/reach
beside client vm-talker ask 10.9.0.50:7 500 >/run/asked
verdict "both servers are upgraded" quietly ask lvs roll --only 10.9.0.11 --only 10.9.0.12 --via /bin/reach -- touch /run/upgraded
heard() { [ -s /run/asked ]; }
verdict "clients have their answers" within 60 heard
verdict "and nobody missed one" [ -z "$(grep none /run/asked)" ]; cat /run/asked
# Whether that real server gets connections.
open() { ask lvs --save | grep -- "-a -t 10.9.0.50:7 -r 10.9.0.1$1:7 -g -w [1-9]" >/dev/null; }
closed() { ! open "$@"; }
verdict "w1 is there" within 10 open 1
has_weight() { ask lvs --save | grep -- "-a -t 10.9.0.50:7 -r 10.9.0.11:7 -g -w $1\$" >/dev/null; }
for weight in 5 0; do
    ask lvs weight 10.9.0.11:7 $weight
    verdict "a server with weight $weight is upgraded" quietly ask lvs roll --only 10.9.0.11 --via /bin/reach -- true
    verdict "its port keeps weight $weight" has_weight $weight
done
ask lvs enable 10.9.0.11
began=$(now); ip link set w1eth0 down
verdict "w1 is out when it is silent" within 20 closed 1; echo "after $(since "$began")"
kill "$(cat /run/talker.2)"
sorry() { [ "$(answers 10.9.0.50:7 2)" = "2 sorry" ]; }
verdict "the fallback answers when nobody is left" within 20 sorry
ask status --json >/run/status; verdict "the status says so" grep -q 'HAS NO REAL SERVER LEFT' /run/status
ip link set w1eth0 up; begin 2
verdict "both are back" within 60 shared 10.9.0.50:7

echo "--- an upgrade replaces the active directors"
pids_of() { ps w | awk -v word="$1" '$0 ~ "hearthd .*" word && !/awk/ { print $1 }'; }
outdated=$(pids_of 'director echo')
program=$(command -v hearthd); cp "$program" "$program.new"; mv "$program.new" "$program"
kill -9 $(pids_of 'state /var/a$')
on a hearthd -d /etc/a --run /run/a --state /var/a </dev/null >>/run/log.a 2>&1 &
is_replaced() { set -- $(pids_of 'director echo'); [ $# = 1 ] && [ "$1" != "$outdated" ]; }
verdict "the director is a new process" within 60 is_replaced
verdict "it shares the connections" within 20 shared 10.9.0.50:7
ask timeline --last 12
echo "ok all was played"
sync
poweroff -f
