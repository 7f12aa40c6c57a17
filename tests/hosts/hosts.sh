# Sourced by tests: machines of Debian's base system, each with systemd as its init, made of namespaces over one root folder.
#
# make_base DIR; begin BASE NAME...; on NAME COMMAND...; switch_off, boot NAME; end. Needs root, debootstrap and
# systemd-container.

BASE_PACKAGES=systemd,systemd-sysv,dbus,iproute2,iputils-ping,procps,openssh-server
SERVICE_PACKAGES="nginx-light postgresql mariadb-server redis-server tgt nfs-kernel-server resource-agents curl gawk libnfs-utils libiscsi-bin"
LAB=

# make_base DIR [SUITE]: installs Debian's base system, once.
make_base() {
    [ ! -e "$1/.whole" ] || return 0
    echo "installing Debian into $1: some minutes, once"
    rm -rf "$1"
    debootstrap --variant=minbase --include=$BASE_PACKAGES "${2:-bookworm}" "$1" ${DEBIAN_MIRROR:-} >"$1.log"
    touch "$1/.whole"
}

# add_packages DIR NAME...: installs them into such a folder, and starts nothing there.
add_packages() {
    local base=$1
    shift
    printf '#!/bin/sh\nexit 101\n' >"$base/usr/sbin/policy-rc.d"
    chmod 755 "$base/usr/sbin/policy-rc.d"
    systemd-nspawn --quiet --directory="$base" --register=no --keep-unit --resolv-conf=replace-host --pipe \
        env DEBIAN_FRONTEND=noninteractive sh -c 'mkdir -p /run/lock && apt-get -q update &&
            apt-get -q install -y --no-install-recommends -o Dpkg::Options::=--force-unsafe-io "$@"' sh "$@" \
        </dev/null >"$base.log" 2>&1 || { tail "$base.log" >&2 && return 1; }
    rm "$base/usr/sbin/policy-rc.d"
}

# make_services DIR: installs Debian with the databases and servers, once. None of them starts at boot.
make_services() {
    mkdir -p "$(dirname "$1")"
    make_base "$1"
    [ "$(cat "$1/.services" 2>/dev/null)" != "$SERVICE_PACKAGES" ] || return 0
    echo "installing the services there: some minutes, once"
    # shellcheck disable=SC2086
    add_packages "$1" $SERVICE_PACKAGES
    chroot "$1" systemctl --quiet disable postgresql mariadb mariadb.socket redis-server tgt nginx nfs-server
    echo "$SERVICE_PACKAGES" >"$1/.services"
}

# install_hearth NAME PROGRAMS UNIT: copies the programs and the unit file to a running host and enables the unit.
install_hearth() {
    install -m 755 "$2/hearth" "$LAB/$1/root/usr/bin/hearth"
    install -m 755 "$2/hearthd" "$LAB/$1/root/usr/sbin/hearthd"
    install -m 644 "$3" "$LAB/$1/root/etc/systemd/system/hearthd.service"
    on "$1" sh -c "systemctl daemon-reload && systemctl --quiet enable hearthd"
}

# begin BASE NAME...: starts them, eth0 10.77.0.N and eth1 10.77.1.N on two switches, and a client 10.77.0.100 beside them.
# AT_END: what ends them and whatever else the caller made. DEVICES: what of this machine's /dev all of them reach, one a word.
# SYSTEM_CALLS: those that the hosts need in addition to systemd-nspawn's default.
begin() {
    local base=$1 name number=0 net
    shift
    LAB=$(mktemp -d)
    TAG=hearth-$$
    trap "${AT_END:-end}" EXIT
    mount -t tmpfs -o mode=755 tmpfs "$LAB"
    ip netns add "$TAG"
    for net in 0 1; do
        ip -n "$TAG" link add "br$net" type bridge
        ip -n "$TAG" link set "br$net" up
    done
    wire client 100
    for name in "$@"; do
        number=$((number + 1))
        mkdir -p "$LAB/$name/"{up,work,root}
        mount -t overlay overlay -o "lowerdir=$base,upperdir=$LAB/$name/up,workdir=$LAB/$name/work" "$LAB/$name/root"
        echo "$name" >"$LAB/$name/root/etc/hostname"
        echo $number >"$LAB/$name/number"
        boot "$name"
    done
    for name in "$@"; do
        within 120 "$name has booted" has_booted "$name"
    done
}

has_booted() { on "$1" systemctl is-active --quiet multi-user.target; }

# Starts a machine that `begin` has made, the first time or after it has gone. Nothing of this machine but its kernel is in
# there; of its settings only those of their own network can be changed.
boot() {
    [ -e "/run/netns/$TAG-$1" ] || wire "$1" "$(cat "$LAB/$1/number")"
    (
        join_group "$1"
        export SYSTEMD_LOG_LEVEL=warning SYSTEMD_NSPAWN_API_VFS_WRITABLE=network
        exec systemd-nspawn --quiet --directory="$LAB/$1/root" --machine="$TAG-$1" --hostname="$1" \
            --register=no --keep-unit --resolv-conf=off --capability=all --drop-capability=CAP_SYS_TIME --console=pipe ${DEVICES:+$(printf -- '--bind=%s ' $DEVICES)} \
            ${SYSTEM_CALLS:+--system-call-filter="$SYSTEM_CALLS"} --network-namespace-path="/run/netns/$TAG-$1" --boot
    ) </dev/null >>"$LAB/$1/console" 2>&1 &
    echo $! >"$LAB/$1/pid"
    disown
}

# The control groups of a machine.
control_groups() { awk -v name="$TAG-$1" '$3 == "cgroup2" || $4 ~ /name=systemd/ { print $2 "/" name }' /proc/mounts; }

# Puts the caller into those, or the systemd of each machine sees the services of all.
join_group() {
    local group
    for group in $(control_groups "$1"); do
        mkdir -p "$group"
        echo "$BASHPID" >"$group/cgroup.procs"
    done
}

# Without a word to anybody: its init ends, and with that every process; systemd-nspawn follows by itself.
switch_off() {
    local leader
    leader=$(leader "$1")
    [ -z "$leader" ] || kill -KILL "$leader" 2>/dev/null || true
    is_off "$1"
}

# Waits until a machine that was switched off, or is shutting down, has gone, and takes its cables away.
is_off() {
    local pid
    pid=$(cat "$LAB/$1/pid")
    while [ -d "/proc/$pid" ]; do sleep 0.1; done
    # shellcheck disable=SC2046
    find $(control_groups "$1") -depth -type d -exec rmdir {} + 2>/dev/null || true
    ip netns del "$TAG-$1"
}

# wire NAME NUMBER: its cards keep their numbers, however often it boots.
wire() {
    local net
    ip netns add "$TAG-$1"
    ip -n "$TAG-$1" link set lo up
    for net in 0 1; do
        # The kernel may not have removed the cable of the previous boot yet.
        ip -n "$TAG" link del "$1$net" 2>/dev/null || true
        ip link add "$1$net" netns "$TAG" type veth peer name "eth$net" address "$(printf '02:00:00:77:%02x:%02x' $net "$2")" netns "$TAG-$1"
        ip -n "$TAG" link set "$1$net" master "br$net" up
        ip -n "$TAG-$1" addr add "10.77.$net.$2/24" brd + dev "eth$net"
        ip -n "$TAG-$1" link set "eth$net" up
    done
}

# The init of a machine, as this one numbers it.
leader() {
    local pid children
    read -r pid <"$LAB/$1/pid"
    children=$(cat "/proc/$pid/task/$pid/children" 2>/dev/null) || return 0
    echo "${children%% *}"
}

# on NAME COMMAND...: runs it there, as root.
on() {
    local leader
    leader=$(leader "$1")
    [ -n "$leader" ] || return 1
    shift
    setpriv --bounding-set=-sys_time nsenter --target "$leader" --mount --uts --ipc --net --pid --cgroup --root --wd \
        env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin TERM=dumb LANG=C.UTF-8 HOME=/root "$@"
}

# within SECONDS WHAT COMMAND...: waits until the command succeeds; SLOWNESS times as long.
within() {
    local until=$((SECONDS + $1 * ${SLOWNESS:-1})) what=$2
    shift 2
    until "$@" >/dev/null 2>&1; do
        [ $SECONDS -lt "$until" ] || { echo "not so in time: $what" >&2 && return 1; }
        sleep 0.3
    done
}

end() {
    local pid name
    for pid in "$LAB"/*/pid; do
        [ ! -e "$pid" ] || switch_off "$(basename "$(dirname "$pid")")" 2>/dev/null || true
    done
    for name in $(ip netns list | awk -v tag="$TAG" 'index($1, tag) == 1 { print $1 }'); do
        ip netns del "$name"
    done
    umount "$LAB"/*/root 2>/dev/null || true
    umount --lazy "$LAB" && rmdir "$LAB"
}
