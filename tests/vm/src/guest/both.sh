# Two machines that are directors and real servers at once: each has the virtual address on lo, the owner on its card as well.
ip link set lo up
for switch in outer inner; do ip link add $switch type bridge; ip link set $switch up; done
ip netns add client; ip -n client link set lo up
cable client eth0 outer 10.9.0.9/24
for node in a b; do
    files $node
    echo "a 10.9.0.50/24/eth0 balance::web" >/etc/$node/haresources
    echo 'serve 10.9.0.50:7 dr 10.9.0.1 10.9.0.2 scheduler rr' >/etc/$node/web.balance
done
has() { on "$1" ip -o address show dev eth0 | grep -q "10.9.0.50/"; }
answers() { on client vm-talker ask 10.9.0.50:7 "$1"; }
shared() { [ "$(answers 6)" = "3 a 3 b" ]; }
serve() { beside "$1" vm-talker serve "$1" 7; }
behind() { quietly on "$1" hearth realserver start 10.9.0.50; }

# Both become real servers while their daemons run: after a boot it may be either way.
machine a; behind a; serve a
machine b; serve b
verdict "a has the address" within 90 has a
verdict "b becomes a real server" behind b
verdict "both answer" within 20 shared
for node in a b; do verdict "$node is a real server" quietly on $node hearth realserver check 10.9.0.50; done
on client vm-talker keep /run/live 10.9.0.50:7 20 &
all_live() { [ "$(cat /run/live)" = "20 0" ]; }
verdict "20 connections live" within 20 all_live
sleep 3
ask a move --from a >/dev/null
verdict "b has the address after a standby" within 60 has b
verdict "both answer there, too" within 20 shared
verdict "a is still a real server" quietly on a hearth realserver check 10.9.0.50
verdict "20 connections survived the standby" within 20 all_live || cat /run/live
sleep 5
crash b
verdict "a has the address after b was lost" within 90 has a
alone() { [ "$(answers 4)" = "4 a" ]; }
verdict "a answers alone" within 20 alone
half() { [ "$(cut -d' ' -f1 /run/live)" = 10 ]; }
verdict "the connections to a go on" within 20 half || cat /run/live
ask a status | head -n 30
tail -n 15 /run/log.a
echo "ok all was played"
sync
poweroff -f
