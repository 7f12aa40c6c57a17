# shellcheck shell=bash
# The sites of the readiness suite. These functions run on the nodes.

# set_up SITE DISK: configures the service, and prints the members of its group that follow the address.
set_up() {
    local disk=Filesystem::/var/disk::/srv/shared::ext4 page=check::http://10.77.0.50/
    ln -s "$2" /var/disk
    mkdir /srv/shared
    case $1 in
    nginx) echo "nginx $page ready::nginx::-t" ;;
    nginx-ipv6) echo "IPv6addr::fd00:77::50/64/eth0 nginx $page" ;;
    nginx-agent) echo "ocf:heartbeat:nginx::configfile=/etc/nginx/nginx.conf $page" ;;
    nginx-address)
        echo 'server { listen 10.77.0.50:80; return 200; }' >/etc/nginx/sites-available/default
        echo "systemd:nginx $page ready::nginx::-t"
        ;;
    nginx-disk)
        move_to_disk /etc/nginx
        echo "$disk nginx $page ready::nginx::-t"
        ;;
    apache) echo "apache2 $page ready::apachectl::configtest" ;;
    haproxy)
        printf 'frontend shop\n bind 10.77.0.50:80\n http-request return status 200\n' >>/etc/haproxy/haproxy.cfg
        echo "systemd:haproxy $page ready::haproxy::-c::-f::/etc/haproxy/haproxy.cfg"
        ;;
    postgresql)
        move_to_disk /var/lib/postgresql/15
        echo "listen_addresses = '*'" >>/etc/postgresql/15/main/postgresql.conf
        echo "$disk systemd:postgresql@15-main check::pg_isready::-h::10.77.0.50" \
            ready::runuser::-u::postgres::--::/usr/lib/postgresql/15/bin/postgres::-D::/etc/postgresql/15/main::-C::port
        ;;
    route-agent) echo "ocf:heartbeat:Route::destination=10.20.0.0/16::device=eth0::source=10.77.0.50 nginx $page" ;;
    unit)
        set_up_unit
        echo "$disk systemd:shop $page"
        ;;
    script)
        set_up_script
        echo "app $page ready::/usr/local/bin/log-in"
        ;;
    esac
}

# Replaces a directory by a link to the shared disk, to which the first node copies it.
move_to_disk() {
    mount /var/disk /srv/shared
    [ -e /srv/shared/data ] || cp -a "$1" /srv/shared/data
    umount /srv/shared
    rm -r "$1"
    ln -s /srv/shared/data "$1"
}

# Installs a unit with many prerequisites, of which some are optional, on the shared disk, or created by systemd.
set_up_unit() {
    mkdir /opt/shop /opt/uploads
    touch /etc/shop.conf /etc/shop.key
    groupadd shop
    echo "exec nginx -g 'daemon off;'" >/usr/local/lib/shop.sh
    printf '[Service]\nExecStart=/bin/sleep infinity\n' >/etc/systemd/system/queue.service
    cat >/etc/systemd/system/shop.service <<'UNIT'
[Unit]
ConditionPathExists=/etc/%N.conf
ConditionPathIsMountPoint=/srv/shared
AssertPathExists=/etc/shop.key
BindsTo=queue.service
[Service]
WorkingDirectory=/opt/shop
StateDirectory=shop
ReadWritePaths=/var/lib/shop /srv/shared/lost+found -/opt/optional /opt/uploads
SupplementaryGroups=shop
ExecStart=/bin/sh /usr/local/lib/shop.sh
UNIT
}

# Installs an application that logs in to a server, and then publishes its page through an nginx that is always running.
set_up_script() {
    rm /var/www/html/*
    echo 'app:{PLAIN}old' >/etc/nginx/users
    echo 'server { listen 81; auth_basic api; auth_basic_user_file users; location / { empty_gif; } }' >/etc/nginx/conf.d/api.conf
    systemctl start nginx
    printf '#!/bin/sh\nexec curl -sSf -m 3 -o /dev/null -u app:old http://127.0.0.1:81/\n' >/usr/local/bin/log-in
    cat >/etc/ha.d/resource.d/app <<'SCRIPT'
#!/bin/sh
case $1 in
start) /usr/local/bin/log-in && echo shop >/var/www/html/index.html ;;
stop) rm -f /var/www/html/index.html ;;
status) [ -e /var/www/html/index.html ] && echo running || echo stopped ;;
esac
SCRIPT
    chmod +x /usr/local/bin/log-in /etc/ha.d/resource.d/app
}

# override UNIT SECTION LINE: adds a setting to a unit.
override() {
    mkdir -p "/etc/systemd/system/$1.service.d"
    printf '[%s]\n%s\n' "$2" "$3" >"/etc/systemd/system/$1.service.d/site.conf"
    systemctl daemon-reload
}
