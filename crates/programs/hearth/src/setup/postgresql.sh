# The functions that `hearth setup --postgresql` runs on the hosts.
# shellcheck shell=sh

# as_postgres COMMAND...
as_postgres() { (cd / && runuser -u postgres -- "$@" </dev/null); }

# query DATA PROGRAMS SQL: queries the running server of a data directory.
query() {
    as_postgres "$2/psql" -XAtq -F ' ' -v ON_ERROR_STOP=1 -d postgres \
        -p "$(sed -n 4p "$1/postmaster.pid")" -h "$(sed -n 5p "$1/postmaster.pid")" -c "$3"
}

# Prints one line for each running server: its programs, data, configuration file, version, whether it is a standby,
# whether it listens on all addresses, and its port.
list_servers() {
    for process in /proc/[0-9]*; do
        case $(cat "$process/comm" 2>/dev/null) in postgres | postmaster) ;; *) continue ;; esac
        # Skip the servers of containers.
        [ "$(readlink "$process/ns/pid")" = "$(readlink /proc/self/ns/pid)" ] || continue
        data=$(readlink "$process/cwd") || continue
        [ "$(head -n 1 "$data/postmaster.pid" 2>/dev/null)" = "${process#/proc/}" ] || continue
        programs=$(dirname "$(readlink "$process/exe")")
        facts=$(query "$data" "$programs" "SELECT current_setting('config_file'), current_setting('server_version_num')::int / 10000,
            pg_is_in_recovery(), current_setting('listen_addresses') IN ('*', '0.0.0.0'), current_setting('port')") || return
        echo "server $programs $data $facts"
    done
}

# data_directory CONFIG PROGRAMS: prints the data directory that this host's own configuration names, if it has one.
data_directory() {
    [ ! -e "$1/postgresql.conf" ] || as_postgres "$2/postgres" -D "$1" -C data_directory
}

# check_replica CONFIG PROGRAMS DATA VERSION: prints why this host cannot become a replica. PostgreSQL numbers the objects that
# users create from 16384, and names their files after these numbers. A dropped table leaves an empty file until the next checkpoint.
check_replica() {
    if ! "$2/postgres" --version 2>/dev/null | grep -q " $4[.a-z]"; then
        echo "PostgreSQL $4 is not installed in $2; install it"
        return
    fi
    for data in "$3" "$(data_directory "$1" "$2")"; do
        [ -d "$data/base" ] || continue
        if find "$data/base" "$data/pg_tblspc" -mindepth 1 ! -empty -printf '%f\n' | awk '$0 + 0 >= 16384 { found = 1 } END { exit !found }'; then
            echo "its own database in $data is not empty; save and drop its tables and databases, or stop that server and move the directory away"
            return
        fi
    done
}

# release_server CONFIG PROGRAMS VERSION: stops this host's server, and keeps systemd from starting it again.
release_server() {
    data=$(data_directory "$1" "$2")
    case $1 in
    /etc/postgresql/*)
        [ ! -d "$1" ] || echo manual >"$1/start.conf"
        units=postgresql@$(echo "${1#/etc/postgresql/}" | tr / -)
        ;;
    *) units="postgresql postgresql-$3" ;;
    esac
    if [ -d /run/systemd/system ]; then
        systemctl daemon-reload
        for unit in $units; do
            ! systemctl cat -- "$unit" >/dev/null 2>&1 || systemctl --quiet disable --now -- "$unit"
        done
    fi
    if [ -n "$data" ] && as_postgres "$2/pg_ctl" status -D "$data" >/dev/null 2>&1; then
        as_postgres "$2/pg_ctl" stop -s -m fast -t 600 -D "$data"
    fi
}

# install_configuration CONFIG: replaces the directory with the archive on standard input. The old one is kept outside
# /etc/postgresql, where it would count as another server.
install_configuration() {
    [ ! -e "$1" ] || mv "$1" "/etc/ha.d/old-postgresql-$(date +%Y%m%d-%H%M%S)"
    mkdir -p "$(dirname "$1")"
    base64 -d | tar -xpf - -C "$(dirname "$1")"
    [ "${1#/etc/postgresql/}" = "$1" ] || echo manual >"$1/start.conf"
}

# promote_first NODE: waits until the new cluster accepts its first primary.
promote_first() {
    attempts=0
    until error=$(hearth promote --yes -- "$1" 2>&1 >/dev/null) || hearth status --json 2>/dev/null | grep -q '"primary": "'; do
        attempts=$((attempts + 1))
        if [ $attempts = 300 ]; then
            echo "$error" >&2
            return 1
        fi
        sleep 0.2
    done
}
