# 100 live connections over a planned move, the loss of a director, and the way back.
ip link set lo up
for switch in outer inner; do ip link add $switch type bridge; ip link set $switch up; done
for space in client w1 w2; do ip netns add $space; ip -n $space link set lo up; done
cable client eth0 outer 10.9.0.9/24
for n in 1 2; do
    cable w$n eth0 outer 10.9.0.1$n/24
    cable w$n eth1 inner 10.8.0.1$n/24
    # What came through the director goes back through it; the rest is answered straight.
    ip -n w$n rule add from 10.8.0.1$n table 7
    ip -n w$n route add 10.8.0.0/24 dev eth1 table 7
    ip -n w$n route add default via 10.8.0.254 table 7
    mkdir -p /srv/w$n; echo w$n >/srv/w$n/index.html
    on w$n httpd -h /srv/w$n -p 80
    on w$n hearth realserver start 10.9.0.50 10.9.0.70 --tunnel >/dev/null
    verdict "w$n is a real server" quietly on w$n hearth realserver check 10.9.0.50 10.9.0.70 --tunnel
    # A datagram must be answered from the address that was asked; the director asks the machine's own.
    on w$n vm-talker serve w$n 7 10.9.0.50:7 10.9.0.1$n:7 10.8.0.1$n:7 &
done

for node in a b; do
    files $node
    echo "a 10.9.0.50/24/eth0 10.9.0.60/24/eth0 10.9.0.70/24/eth0 10.9.0.80/24/eth0 10.8.0.254/24/eth1" \
        "ldirectord::web.cf balance::echo" >/etc/$node/haresources
    cat >/etc/$node/web.cf <<'FILE'
quiescent=no
virtual=10.9.0.50:80
    real=10.9.0.11->10.9.0.12:80 gate
    scheduler=rr
    checktype=connect
virtual=10.9.0.60:80
    real=10.8.0.11->10.8.0.12:80 masq
    scheduler=rr
    request="index.html"
    receive="^w[12]"
virtual=10.9.0.70:7
    real=10.9.0.11->10.9.0.12:7 ipip
    scheduler=rr
    checktype=connect
FILE
    cat >/etc/$node/echo.balance <<'FILE'
serve 10.9.0.50:7 dr 10.9.0.11 10.9.0.12 scheduler rr
serve 10.9.0.50:7/udp dr 10.9.0.11 10.9.0.12 scheduler rr
serve 10.9.0.60:7 nat 10.8.0.11 10.8.0.12 scheduler rr
serve 10.9.0.60:7/udp nat 10.8.0.11 10.8.0.12 scheduler rr
serve 10.9.0.80:7 fullnat 10.9.0.11 10.9.0.12 scheduler rr
FILE
done
verdict "the files are in order" quietly hearth check -d /etc/a
has() { on "$1" ip -o address show dev eth0 | grep -q "10.9.0.50/"; }
answers() { on client vm-talker ask "$@"; }
shared() { [ "$(answers "$1" 4)" = "2 w1 2 w2" ]; }

machine a; machine b
verdict "a has the addresses" within 90 has a
for service in 10.9.0.50:7 10.9.0.50:7/udp 10.9.0.60:7 10.9.0.60:7/udp 10.9.0.70:7 10.9.0.80:7; do
    verdict "$service is shared evenly" within 20 shared $service
done
ask a lvs

echo "--- a service stops, and is back"
# Whether that real server gets connections.
open() { ask a lvs --save | grep -- "-a -t 10.9.0.50:80 -r 10.9.0.1$1:80 -g -w [1-9]" >/dev/null; }
closed() { ! open "$1"; }
began=$(now); kill "$(ps w | awk '/httpd -h \/srv\/w1 / && !/awk/ { print $1; exit }')"
verdict "w1 is out" within 20 closed 1; echo "after $(since "$began")"
on w1 httpd -h /srv/w1 -p 80
verdict "w1 is back" within 20 open 1
verdict "w2 is drained from the standby" quietly ask b lvs drain 10.9.0.12 --within 30
verdict "only w1 answers" [ "$(answers 10.9.0.50:7 4)" = "4 w1" ]
ask a lvs enable 10.9.0.12 >/dev/null
is_drained() { ask "$1" lvs --json | grep -q '"drained"'; }
is_enabled() { ! is_drained "$1"; }
verdict "w2 is enabled on the standby too" within 10 is_enabled b

echo "--- live connections"
# By DR, NAT, tunnel and FULLNAT.
for at in 50 60 70 80; do on client vm-talker keep /run/live.$at 10.9.0.$at:7 25 & done
live() { cat /run/live.?? 2>/dev/null | awk '{ live += $1; ended += $2 } END { print live, "live,", ended, "ended" }'; }
all_live() { [ "$(live)" = "100 live, 0 ended" ]; }
# How many of them that director knows.
knows() { [ "$(on "$1" grep -c ESTABLISHED /proc/net/ip_vs_conn)" -ge 100 ]; }
# Whether its real servers count them, as nobody can who got them without their virtual servers.
counts() { ask "$1" lvs | awk '/^  ->/ { n += $5 } END { exit n < 100 }'; }
stay() { verdict "100 connections $1" within 40 all_live || live; }
stay "live"
verdict "b knows them" within 20 knows b
ask a move --from a >/dev/null
verdict "b has the addresses after a standby" within 60 has b
sleep 3
stay "survived the standby"
verdict "b counts them" within 10 counts b
verdict "a knows them" within 20 knows a
# How young may a connection be? One more each 100 ms, until the director is lost.
beside client vm-talker keep /run/young 10.9.0.50:7 100 100
opened() { [ -s /run/young ]; }
within 60 opened
crash b; began=$(now)
verdict "a has the addresses after b was lost" within 90 has a; echo "after $(since "$began")"
sleep 10
stay "survived the loss"
said=$(awk -v at="$began" '{ age = at - $1; young = age } $2 == "ended" { if (age > oldest) oldest = age; n++ }
    END { printf "%d of 100 younger ones ended, the oldest after %.1f s; the last was %.1f s old", n, oldest, young
        exit oldest >= 5 }' /run/young.each)
verdict "$said" [ $? = 0 ]
machine b
verdict "b knows them again after its boot" within 90 knows b
ask a move --from a >/dev/null
verdict "b has the addresses again" within 60 has b
sleep 3
stay "survived the way back"
ask b lvs
tail -n 25 /run/log.a; echo; tail -n 25 /run/log.b
echo "ok all was played"
sync
poweroff -f
