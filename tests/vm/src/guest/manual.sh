# The commands of docs/how-to/load-balancing.md as they stand there, for DR and for NAT; and FULLNAT, whose real servers need nothing.
ip link set lo up
for switch in outer inner; do ip link add $switch type bridge; ip link set $switch up; done
for space in client w1 w2 n1 n2; do ip netns add $space; ip -n $space link set lo up; done
cable client eth0 outer 10.9.0.9/24
for n in 1 2; do
    cable w$n eth0 outer 10.9.0.1$n/24
    on w$n vm-talker serve w$n 7 &
    mkdir -p /srv/w$n; echo w$n >/srv/w$n/index.html; on w$n httpd -h /srv/w$n -p 80
    on w$n hearth realserver start 10.9.0.50
    verdict "w$n is a real server" quietly on w$n hearth realserver check 10.9.0.50
    cable n$n eth1 inner 10.8.0.1$n/24
    on n$n ip route replace default via 10.8.0.254
    on n$n vm-talker serve n$n 8080 &
done
for node in a b; do files $node; echo "# none yet" >/etc/$node/haresources; done
has() { on "$1" ip -o address show dev eth0 | grep -q "10.9.0.80/"; }
answers() { on client vm-talker ask "$@"; }
page() { on client sh -c "printf 'GET / HTTP/1.0\r\n\r\n' | nc -w 3 10.9.0.50 80 | tail -1"; }
machine a; machine b
up() { ask a status | grep -q "Online: .*a b"; }
verdict "a cluster runs already" within 60 up

echo 'serve 10.9.0.50:80 dr 10.9.0.11 10.9.0.12 check http /' > /etc/a/web.balance
echo 'serve 10.9.0.50:7 dr 10.9.0.11 10.9.0.12' >> /etc/a/web.balance
echo 'serve 10.9.0.60:7 nat 10.8.0.11:8080 10.8.0.12:8080*2' >> /etc/a/web.balance
echo 'serve 10.9.0.80:7 fullnat 10.9.0.11 10.9.0.12 scheduler rr' >> /etc/a/web.balance
echo 'a 10.9.0.50/24/eth0 10.9.0.60/24/eth0 10.9.0.80/24/eth0 10.8.0.254/24/eth1 balance::web' >> /etc/a/haresources
cp /etc/a/web.balance /etc/a/haresources /etc/b/
verdict "the files are in order" quietly on a hearth check -d /etc/a
ask a reload && ask b reload
verdict "a has the addresses" within 60 has a
ask a lvs
verdict "both web servers answer" same "$(for _ in 1 2 3 4; do page; done | sort -u | xargs)" "w1 w2"
sleep 2
verdict "FULLNAT is shared evenly" same "$(answers 10.9.0.80:7 4)" "2 w1 2 w2"
verdict "both answer through NAT" same "$(answers 10.9.0.60:7 6 | tr ' ' '\n' | grep -c '^n[12]$')" 2
for at in 50 60 80; do on client vm-talker keep /run/live.$at 10.9.0.$at:7 20 & done
live() { cat /run/live.50 /run/live.60 /run/live.80 | xargs; }
all_live() { [ "$(live)" = "20 0 20 0 20 0" ]; }
stay() { verdict "20 connections each by DR, NAT and FULLNAT $1" within 20 all_live || live; }
sleep 6
stay "live"
ask a move --from a; sleep 5
stay "survived the standby"
crash b
verdict "a has the addresses again" within 60 has a
sleep 6
stay "survived the loss"
tail -n 25 /run/log.a
echo "ok all was played"
sync
poweroff -f
