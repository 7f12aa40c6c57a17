# shellcheck shell=sh
# Finds a check for a database on one node, for `hearth setup`. The checks need no password, and use the address or socket from the
# server's configuration. Each `configure_` function sets `check` and `server`, and fails if it is not sure of that configuration.

# start_command UNIT: prints the command with which systemd starts the unit.
start_command() { systemctl show --property=ExecStart --value -- "$1" | sed -n 's/.*argv\[\]=//p'; }

configure_postgresql() {
    check=pg_isready server=postgres root=${PG_CLUSTER_CONF_ROOT:-/etc/postgresql}
    case $1 in
    *@*) directory=$root/$(echo "${1#*@}" | sed 's|-|/|') ;;
    postgresql) directory=$(grep -l '^auto' "$root"/*/*/start.conf | sed -n '1s|/start.conf$||p') ;;
    *) return 1 ;;
    esac
    version=$(basename "$(dirname "$directory")")
    setting() { PATH=$PATH:/usr/lib/postgresql/$version/bin postgres -C "$1" -D "$directory"; }
    port=$(setting port) || return
    # On the socket, the server logs an error for each check, because it does not know root.
    case ,$(setting listen_addresses | tr -d ' '), in
    *,localhost,* | *,127.0.0.1,* | *,0.0.0.0,* | *,\*,*) host=127.0.0.1 ;;
    *) host=$(setting unix_socket_directories | cut -d , -f 1) ;;
    esac
    [ -n "$host" ] && check="pg_isready -h $host -p $port"
}

# `ping` exits with 0 if the server denies access.
configure_mysql() {
    server='mariadbd|mysqld' client=mariadb-admin
    command -v $client >/dev/null || client=mysqladmin
    check="$client ping"
    ! start_command "$1" | grep -qE -e '--(defaults|socket)' || return
    socket=$({ mariadbd --print-defaults || mysqld --print-defaults; } | sed -n 's/.*--socket=\([^ ]*\).*/\1/p')
    [ -n "$socket" ] && check="$client --no-defaults --socket=$socket ping"
}

# Without -e, the client exits with 0 for any response, so the check also passes if the server wants a password or is loading.
configure_redis() {
    server=$2-server check="$2-cli ping"
    file=$(start_command "$1" | grep -vE -e '--(port|bind|unixsocket|include)' | grep -oE '/[^ ]+\.conf ' | tr -d ' ')
    [ -r "$file" ] && ! grep -qi '^[[:space:]]*include' "$file" || return
    setting() { tr -d "\"'" <"$file" | awk -v name="$1" -v value="$2" 'tolower($1) == name { value = $2 } END { print value }'; }
    socket=$(setting unixsocket) port=$(setting port 6379) host=$(setting bind '*' | sed 's/^-//; s/^\(\*\|0\.0\.0\.0\)$/127.0.0.1/')
    [ -z "$socket" ] || { check="$2-cli -s $socket ping" && return; }
    [ "$port" != 0 ] && check="$2-cli -h $host -p $port ping"
}

# print_check SERVICE: prints `passed` and a check that passes now, or only the check if it follows from the configuration of a stopped server.
print_check() {
    case $1 in
    postgresql | postgresql[-@]*) configure_postgresql "$1" ;;
    mariadb | mysql | mysqld) configure_mysql "$1" ;;
    redis | redis-server | redis-server@*) configure_redis "$1" redis ;;
    valkey | valkey-server | valkey-server@*) configure_redis "$1" valkey ;;
    *) return 0 ;;
    esac
    is_sure=$?
    command -v "${check%% *}" >/dev/null || return 0
    # shellcheck disable=SC2015,SC2086
    HOME=/ timeout 5 $check >/dev/null && echo passed || { pgrep -x "$server" >/dev/null; [ $? = 1 ] && [ $is_sure = 0 ]; } || return 0
    echo "check $check"
}
