# shellcheck shell=bash
# A Pacemaker cluster with PostgreSQL and the PAF agent is migrated and handed back while a client is writing.

# postgres_bin: the directory of PostgreSQL's programs in the hosts.
postgres_bin() { (cd "$LAB/web1/root" && printf '/%s' usr/lib/postgresql/*/bin); }
# sql BASE HOST [OPTION...]: runs psql on the client.
sql() { client chroot "$1" env PGCONNECT_TIMEOUT=5 "$(postgres_bin)/psql" -h "$2" -U postgres -qAt -v ON_ERROR_STOP=1 "${@:3}"; }
is_primary() { [ "$(sql "$1" "$2" -c 'select pg_is_in_recovery()')" = f ]; }
is_replicating() { [ "$(sql "$1" "$FIRST" -c 'select state from pg_stat_replication')" = streaming ]; }
has_score() { [ "$(on "$1" crm_attribute --node "$1" --name master-db --query --quiet)" = "$2" ]; }
postmasters() { head -qn 1 "$LAB"/web?/root/srv/pg/postmaster.pid; }

# Gives both hosts the same data. web2 was shut down as the primary, so PAF will promote it.
make_databases() {
    local name
    on web2 install -d -o postgres -m 700 /srv/pg
    on web2 runuser -u postgres -- "$(postgres_bin)/initdb" -D /srv/pg -A trust --no-sync --locale=C >/dev/null
    printf '%s\n' "listen_addresses = '*'" "unix_socket_directories = '/run/postgresql'" 'wal_keep_size = 64MB' \
        'wal_retrieve_retry_interval = 500ms' "include 'node.conf'" >>"$LAB/web2/root/srv/pg/postgresql.conf"
    cp -a "$LAB/web2/root/srv/pg" "$LAB/web1/root/srv/"
    for name in web1 web2; do
        put $name /srv/pg/node.conf <<<"primary_conninfo = 'host=$FIRST user=postgres application_name=$name'"
        printf '%s\n' 'local all all trust' "host replication all $FIRST/32 reject" 'host all all 10.77.0.0/24 trust' \
            'host replication all 10.77.0.0/24 trust' >"$LAB/$name/root/srv/pg/pg_hba.conf"
    done

    on web1 runuser -u postgres -- touch /srv/pg/standby.signal
    on web1 runuser -u postgres -- "$(postgres_bin)/pg_ctl" -D /srv/pg --silent --log /srv/pg/first.log start
    on web1 runuser -u postgres -- "$(postgres_bin)/pg_ctl" -D /srv/pg --silent stop
}

configure_paf() {
    on web1 crm_attribute --type rsc_defaults --name resource-stickiness --update 10
    on web1 cibadmin --modify --scope configuration --xml-text "<configuration><resources>
        <clone id=\"dbs\"><meta_attributes id=\"m\"><nvpair id=\"m1\" name=\"promotable\" value=\"true\"/>
        <nvpair id=\"m2\" name=\"notify\" value=\"true\"/></meta_attributes>
        <primitive id=\"db\" class=\"ocf\" provider=\"heartbeat\" type=\"pgsqlms\"><instance_attributes id=\"p\">
        <nvpair id=\"p1\" name=\"bindir\" value=\"$(postgres_bin)\"/><nvpair id=\"p2\" name=\"pgdata\" value=\"/srv/pg\"/>
        <nvpair id=\"p3\" name=\"pghost\" value=\"/run/postgresql\"/></instance_attributes><operations>
        <op id=\"o1\" name=\"monitor\" interval=\"5s\" timeout=\"60s\" role=\"Promoted\"/>
        <op id=\"o2\" name=\"monitor\" interval=\"6s\" timeout=\"60s\" role=\"Unpromoted\"/></operations></primitive></clone>
        <primitive id=\"ip\" class=\"ocf\" provider=\"heartbeat\" type=\"IPaddr2\"><instance_attributes id=\"i\">
        <nvpair id=\"i1\" name=\"ip\" value=\"$FIRST\"/><nvpair id=\"i2\" name=\"cidr_netmask\" value=\"24\"/></instance_attributes></primitive>
        </resources><constraints>
        <rsc_colocation id=\"with\" rsc=\"ip\" with-rsc=\"dbs\" with-rsc-role=\"Promoted\" score=\"INFINITY\"/>
        <rsc_order id=\"up\" first=\"dbs\" first-action=\"promote\" then=\"ip\" then-action=\"start\" symmetrical=\"false\"/>
        <rsc_order id=\"down\" first=\"dbs\" first-action=\"demote\" then=\"ip\" then-action=\"stop\" symmetrical=\"false\"/>
        </constraints></configuration>"
}

# Inserts rows through one connection until $LAB/enough exists, and lists the acknowledged ones in $LAB/written.
write_rows() {
    local number=0
    while [ ! -e "$LAB/enough" ]; do
        echo "insert into numbers values ($((++number))) returning number;"
        sleep 0.05
    done | sql "$1" "$FIRST" >"$LAB/written"
}

scene_pacemaker_postgresql() {
    hosts "$@" web1 web2
    make_databases
    start_pacemaker
    on web1 crm_attribute --type op_defaults --name timeout --update 120s
    configure_paf
    within 180 "Pacemaker has promoted web2" is_primary "$1" "$FIRST"
    within 60 "web1 is replicating" is_replicating "$1"
    within 60 "PAF has scored the standby" has_score web1 1000
    on web1 crm_resource --wait
    sql "$1" "$FIRST" -c 'create table numbers (number int primary key)'

    local before writer
    before=$(postmasters)
    watch_owners "$FIRST"
    write_rows "$1" &
    writer=$!
    OBSERVERS+=("$writer")
    begin_pings "$FIRST"

    ! desk migrate --yes web1 web2 >"$LAB/out" 2>&1 || fail "--yes has accepted a change in behaviour"
    grep -e '--accept wait-for-all,wait-for-proof' "$LAB/out" || fail "the migration stopped for another reason: $(tail "$LAB/out")"
    desk migrate --yes --accept wait-for-all,unfenced-takeover web1 web2
    within 60 "the cluster is healthy" is_well web1
    end_pings "the migration" 1500

    begin_pings "$FIRST"
    desk migrate --undo --yes web1 web2
    on web1 crm_resource --wait
    end_pings "the undo" 1500
    on web1 crm_mon -1 --show-node-attributes | grep -v '^$'

    touch "$LAB/enough"
    wait "$writer" || fail "the writer has lost its connection"
    [ "$before" = "$(postmasters)" ] || fail "PostgreSQL was restarted"
    is_replicating "$1" || fail "the standby is not replicating"
    echo "one connection has written $(wc -l <"$LAB/written") rows"

    echo "an undo keeps the primary that Hearth has chosen"
    desk migrate --yes --accept wait-for-all,unfenced-takeover web1 web2 | tail -n 2
    on web1 hearth move dbs:promoted web1
    within 120 "web2 is replicating from web1" is_replicating "$1"
    within 60 "PAF has scored the new standby" on web2 sh -c '/run/hearth/sbin/crm_attribute -N web2 -n master-db -G -q | grep -x 1000'
    before=$(postmasters)
    desk migrate --undo --yes web1 web2
    on web1 crm_resource --wait
    { is_primary "$1" 10.77.0.1 && [ "$before" = "$(postmasters)" ]; } || fail "Pacemaker has changed the roles"
    has_score web1 1001 || fail "Pacemaker has the outdated scores"

    echo "after another migration, the standby takes over with every row"
    desk migrate --yes --accept wait-for-all,unfenced-takeover web1 web2 | tail -n 2
    require_one_owner "the migrations"
    switch_off web1
    within 120 "web2 is the primary" is_primary "$1" "$FIRST"
    sql "$1" "$FIRST" -c 'select number from numbers order by number' | cmp - "$LAB/written" || fail "rows were lost"
}
