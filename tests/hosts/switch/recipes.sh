# shellcheck shell=bash
# The recipes of docs/how-to/services.md. Their lines of haresources and ha.cf are read from that page.

# recipe HEADING N: prints the Nth code block of a section, for the addresses of this lab.
recipe() {
    awk -v heading="## $1" -v wanted="$2" '/^## / { inside = $0 == heading } inside && /^    / { if (!open) count++; open = 1
        if (count == wanted) print substr($0, 5); next } { open = 0 }' "$(dirname "${BASH_SOURCE[0]}")/../../../docs/how-to/services.md" |
        sed 's/10\.0\.\([01]\)\./10.77.\1./g'
}

# start_hearth HARESOURCES HA_CF NAME...
start_hearth() {
    local resources=$1 settings=$2 name
    shift 2
    for name in "$@"; do
        put "$name" /etc/ha.d/ha.cf <<<"node $*"$'\nbcast eth0 eth1\n'"$settings"
        put "$name" /etc/ha.d/haresources <<<"$resources"
        put "$name" /etc/ha.d/authkeys 600 <<<$'auth 1\n1 sha256 a-key-that-only-this-lab-knows'
        on "$name" systemctl enable --quiet --now hearthd
    done
}

answers_from() { [ "$(client curl -fsS --max-time 1 "http://$1/")" = "$2" ]; }

scene_haproxy() {
    hosts "$@" lb1 lb2
    local name
    for name in lb1 lb2; do
        { printf 'defaults\n    mode http\n    timeout client 5s\nfrontend site\n    bind :80\n' &&
            printf '    http-request return content-type text/plain string %s\n' $name && recipe HAProxy 2; } | put $name /etc/haproxy/haproxy.cfg
        on $name systemctl enable --quiet --now haproxy
    done
    start_hearth "$(recipe HAProxy 1)" "" lb1 lb2
    within 30 "lb1 serves" answers_from 10.77.0.50 lb1
    within 30 "all is well" is_well lb1
    on lb1 systemctl reload haproxy
    on lb2 systemctl stop haproxy
    within 5 "the unfit standby is named" on lb1 sh -c 'hearth status | head -n 1 | grep "lb2 fails the check"'
    on lb1 sh -c 'hearth status | head -n 1; ! hearth timeline | grep "Stopping "'
    on lb2 systemctl start haproxy
    within 10 "all is well" is_well lb1
    on lb1 systemctl stop haproxy
    within 2 "lb2 serves" answers_from 10.77.0.50 lb2
    on lb1 systemctl start haproxy
    within 10 "lb1 is a standby" on lb2 sh -c '! hearth status | head -n 1 | grep "no backup node"'
    on lb2 systemctl kill --signal STOP haproxy
    within 8 "lb1 has replaced the hung proxy" answers_from 10.77.0.50 lb1
    on lb1 sh -c 'hearth status | head -n 1'
}

# Prints the name of the node that accepts a write at the leader address.
writer() { on "$1" psql -h 10.77.0.60 -U postgres -qAt -c 'create table if not exists t (); insert into t default values' -c "select trim(pg_read_file('/etc/hostname'), E'\n')" | tail -n 1; }
writes_to() { [ "$(writer "$1")" = "$2" ]; }
has_other_writer() { [[ $(writer "$1") == db[123] ]] && ! writes_to "$1" "$2"; }
has_replicas() { [ "$(on "$1" psql -h 10.77.0.60 -U postgres -qAt -c "select count(*) from pg_stat_replication where state = 'streaming'")" = 2 ]; }

scene_patroni() {
    hosts "$@" db1 db2 db3
    local number peers=db1=http://10.77.1.1:2380,db2=http://10.77.1.2:2380,db3=http://10.77.1.3:2380
    for number in 1 2 3; do
        printf 'ETCD_%s\n' NAME=db$number INITIAL_CLUSTER=$peers {LISTEN_PEER,INITIAL_ADVERTISE_PEER}_URLS=http://10.77.1.$number:2380 \
            {LISTEN,ADVERTISE}_CLIENT_URLS=http://10.77.1.$number:2379 | put db$number /etc/default/etcd
        put db$number /etc/patroni/config.yml <<CONF
scope: shop
name: db$number
restapi: {listen: "0.0.0.0:8008", connect_address: "10.77.1.$number:8008"}
etcd3: {hosts: "10.77.1.1:2379,10.77.1.2:2379,10.77.1.3:2379"}
bootstrap:
  dcs: {ttl: 20, loop_wait: 2, retry_timeout: 5}
  pg_hba: ["host all all 0.0.0.0/0 trust", "host replication all 0.0.0.0/0 trust"]
postgresql:
  listen: 0.0.0.0:5432
  connect_address: 10.77.1.$number:5432
  data_dir: /var/lib/postgresql/shop
  bin_dir: $(cd "$1" && echo /usr/lib/postgresql/*/bin | sed "s|\*|$(ls usr/lib/postgresql)|")
  pgpass: /var/lib/postgresql/pgpass
  authentication: {superuser: {username: postgres}, replication: {username: postgres}}
CONF
        on db$number systemctl start --no-block etcd
    done
    on db2 systemctl start patroni
    start_hearth "$(recipe Patroni 1)" "$(recipe Patroni 2)" db1 db2 db3
    within 120 "the leader address is on db2" writes_to db1 db2
    on db1 systemctl start patroni
    on db3 systemctl start patroni
    within 120 "both replicas are streaming" has_replicas db1
    within 60 "Patroni switches over" on db1 patronictl -c /etc/patroni/config.yml switchover --candidate db3 --force
    within 30 "the address has followed the switchover" writes_to db1 db3
    within 120 "both replicas are streaming" has_replicas db1
    on db1 sh -c 'hearth status | head -n 1'
    switch_off db3
    within 90 "the address is on the new leader" has_other_writer db1 db3
    on db1 sh -c 'hearth status | head -n 1'
}

has_lines() { [ "$(wc -l <"$1")" -ge "$2" ]; }

scene_conntrackd() {
    hosts "$@" fw1 fw2 server
    local number=0 name
    client ip address flush dev eth1
    client ip route add 10.77.1.0/24 via 10.77.0.254
    on server sh -c 'ip address flush dev eth0 && ip route add default via 10.77.1.254'
    for name in fw1 fw2; do
        number=$((number + 1))
        on $name sh -c 'echo 1 >/proc/sys/net/ipv4/ip_forward'
        on $name nft 'add table inet fw; add chain inet fw through { type filter hook forward priority 0; policy drop; }
            add rule inet fw through ct state established accept; add rule inet fw through iifname eth0 tcp dport 22 tcp flags syn accept'
        put $name /etc/conntrackd/conntrackd.conf <<CONF
Sync {
    Mode FTFW {
    }
    UDP {
        IPv4_address 10.77.1.$number
        IPv4_Destination_Address 10.77.1.$((3 - number))
        Port 3780
        Interface eth1
    }
}
General {
    Systemd on
    LockFile /run/conntrackd.lock
    UNIX {
        Path /run/conntrackd.ctl
    }
}
CONF
        recipe 'Firewall with conntrackd' 2 | put $name /etc/ha.d/conntrackd-state 755
        on $name systemctl enable --quiet --now conntrackd
    done
    start_hearth "$(recipe 'Firewall with conntrackd' 1)" "" fw1 fw2
    within 30 "all is well" is_well fw1
    ip netns exec "$TAG-client" ssh -F "$LAB/config" -o LogLevel=ERROR 10.77.1.3 'while sleep 0.1; do echo; done' >"$LAB/lines" &
    OBSERVERS+=($!)
    within 30 "the connection works" has_lines "$LAB/lines" 20
    on fw1 hearth move --from fw1
    within 30 "the connection has survived a move" has_lines "$LAB/lines" $(($(wc -l <"$LAB/lines") + 30))
    switch_off fw2
    within 10 "fw1 has taken over" holds fw1 10.77.0.254
    within 30 "the connection has survived a power loss" has_lines "$LAB/lines" $(($(wc -l <"$LAB/lines") + 30))
    echo "one TCP connection has survived a move and a power loss"
}
