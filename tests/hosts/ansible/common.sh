# shellcheck shell=bash
# Clean hosts, a control node, and assertions about playbook runs.

VIP=10.77.0.50
HA_CF=$'node web1 web2\nbcast eth0 eth1\nauto_failback off'
ROLES=$(readlink -f "$(dirname "${BASH_SOURCE[0]}")/../../../etc/ansible/roles")

# clean_hosts BASE PACKAGE NAME...: starts hosts without Hearth, and writes the variables of a pair with a virtual IP and nginx.
clean_hosts() {
    local base=$1 package=$2 name number=0
    shift 2
    OBSERVERS=() HOSTS=("$@")
    AT_END=end_ansible begin "$base" "$@"
    ssh-keygen -q -t ed25519 -N '' -f "$LAB/key"
    printf '%s\n' "IdentityFile $LAB/key" "UserKnownHostsFile $LAB/known" 'StrictHostKeyChecking accept-new' 'User root' >"$LAB/config"
    for name in "$@"; do
        printf 'Host %s\n  Hostname 10.77.0.%s\n' "$name" $((++number)) >>"$LAB/config"
        on "$name" useradd --create-home --password '*' deploy
        put "$name" /etc/sudoers.d/deploy 440 <<<'deploy ALL=(ALL) NOPASSWD: ALL'
        put "$name" /etc/hosts <<<"127.0.0.1 localhost $name"
        put "$name" /home/deploy/.ssh/authorized_keys <"$LAB/key.pub"
        put "$name" /root/.ssh/authorized_keys 600 <"$LAB/key.pub"
    done
    mkdir -p "$LAB/play/"{group_vars/all,host_vars} "$LAB/sockets"
    echo test >"$LAB/play/vault-password"
    cat >"$LAB/play/ansible.cfg" <<CONFIG
[defaults]
roles_path = $ROLES
remote_user = deploy
vault_password_file = $LAB/play/vault-password
interpreter_python = /usr/bin/python3
[ssh_connection]
pipelining = true
ssh_args = -F $LAB/config -o ControlMaster=auto -o ControlPersist=120s
control_path = $LAB/sockets/%%h
CONFIG
    echo '[{name: Test, hosts: all, become: true, gather_facts: false, serial: "{{ batch | default(0) }}", roles: [hearth]}]' >"$LAB/play/play.yml"
    inventory web1 web2
    set_variable hearth_package "$package"
    set_variable hearth_ha_cf "$HA_CF"
    set_variable hearth_haresources "web1 $VIP/24/eth0 systemd:nginx"
}

end_ansible() {
    local code=$? socket
    [ $code = 0 ] || grep -E '"msg"|"stderr"|ERROR|^fatal|: ok=' "$LAB/play/output" | tail -n 25 | cut -c1-1200 >&2 || true
    for socket in "$LAB"/sockets/*; do
        [ ! -S "$socket" ] || ssh -F /dev/null -S "$socket" -O exit host 2>/dev/null || true
    done
    kill "${OBSERVERS[@]}" 2>/dev/null || true
    wait "${OBSERVERS[@]}" 2>/dev/null || true
    end
}

inventory() { printf '%s\n' "$@" >"$LAB/play/inventory"; }
as_json() { python3 -c 'import json, sys; print(json.dumps({sys.argv[1]: sys.argv[2]}))' "$@"; }
set_variable() { as_json "$@" >"$LAB/play/group_vars/all/$1.json"; }
set_vault_variable() {
    printf %s "$2" | ansible_tool ansible-vault encrypt_string --stdin-name "$1" 2>"$LAB/play/output" | cat >"$LAB/play/group_vars/all/$1.yml"
}
unset_variable() { rm "$LAB/play/group_vars/all/$1.json"; }

ansible_tool() { client env LC_ALL=C.UTF-8 ANSIBLE_CONFIG="$LAB/play/ansible.cfg" ANSIBLE_HOME="$LAB/play/home" PYTHONDONTWRITEBYTECODE=1 "$@"; }

# Runs the playbook with the most verbose output that people paste into bug reports. All output is collected in play/log.
play() {
    local code=0
    ansible_tool ansible-playbook -vvv --diff --inventory "$LAB/play/inventory" "$LAB/play/play.yml" "$@" </dev/null >"$LAB/play/verbose" 2>&1 || code=$?
    cat "$LAB/play/verbose" >>"$LAB/play/log"
    grep -vE '^<|^Using module|^Pipelining|^task path' "$LAB/play/verbose" >"$LAB/play/output"
    ! compgen -G "$LAB/*/root/var/cache/hearth-ansible.*" || fail "a staging directory was left behind"
    return $code
}

output_has() { grep -qF -- "$1" "$LAB/play/output" || fail "the output lacks: $1"; }
reports_changes() { grep -qE ' : ok=[0-9]+ +changed=[1-9]' "$LAB/play/output"; }
daemon_pid() { on "$1" systemctl show --value --property MainPID hearthd; }
installed_version() { on "$1" dpkg-query --show --showformat "\${Version}" hearth; }
has_line() { grep -qF -- "$3" "$LAB/$1/root/etc/ha.d/$2"; }
require() { "${@:2}" >/dev/null || fail "expected: $1"; }

# Prints everything that the role could change on the hosts.
snapshot() {
    local name
    for name in "${HOSTS[@]}"; do
        on "$name" sh -c 'find /etc/ha.d /usr/sbin/hearthd /var/lib/dpkg/status /var/lib/hearth/versions -type f -printf "%p %m %i %T@\n" | sort
            systemctl show --property MainPID,UnitFileState hearthd' 2>/dev/null
    done
}

# changes WHAT [OPTION...]: the run succeeds and reports a change.
changes() {
    echo "changes: $1"
    play "${@:2}" || fail "$1: the playbook failed"
    reports_changes || fail "$1: no change was reported"
}

# predicts WHAT [OPTION...]: check mode reports a change and makes none.
predicts() {
    local before
    before=$(snapshot)
    changes "$1 (check mode)" --check "${@:2}"
    diff <(echo "$before") <(snapshot) || fail "$1: check mode has changed a host"
}

# is_idempotent WHAT [OPTION...]: the run succeeds, and neither reports nor makes a change.
is_idempotent() {
    local before
    echo "is idempotent: $1"
    before=$(snapshot)
    play "${@:2}" || fail "$1: the playbook failed"
    ! reports_changes || fail "$1: a change was reported"
    diff <(echo "$before") <(snapshot) || fail "$1: a host was changed"
}

# fails MESSAGE [OPTION...]: the run fails with that message.
fails() {
    echo "fails: $1"
    ! play "${@:2}" || fail "the playbook succeeded instead of reporting: $1"
    grep -E '"msg"|"stderr"|ERROR|^fatal' "$LAB/play/output" | grep -F -- "$1" >/dev/null || fail "no error says: $1"
}

# refuses MESSAGE [OPTION...]: the run fails with that message and changes nothing.
refuses() {
    local before
    before=$(snapshot)
    fails "$@"
    diff <(echo "$before") <(snapshot) || fail "a host was changed before the refusal: $1"
}

# repack PACKAGE VERSION [COMMAND...]: prints the path of a copy with another version. COMMAND runs in the unpacked package.
repack() {
    local root
    root=$(mktemp -d -p "$LAB")/root
    dpkg-deb --raw-extract "$1" "$root"
    sed -i "s/^Version: .*/Version: $2/" "$root/DEBIAN/control"
    [ $# = 2 ] || (cd "$root" && "${@:3}")
    dpkg-deb -Znone --build "$root" "$root.deb" >/dev/null
    rm -r "$root"
    echo "$root.deb"
}

# Starts a client, and records nginx's process on web1.
begin_service_watch() {
    begin_pings "$VIP"
    NGINX=$(cat "/proc/$(leader web1)/root/run/nginx.pid")
}

# Fails if the client has noticed anything, or nginx was restarted.
end_service_watch() {
    end_pings "$1" 100
    [ "$NGINX" = "$(cat "/proc/$(leader web1)/root/run/nginx.pid")" ] || fail "$1 has restarted nginx"
}
