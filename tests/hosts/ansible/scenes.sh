# shellcheck shell=bash
# Each scene gets the base system and the package.

scene_install() {
    clean_hosts "$1" "$2" web1 web2
    # Delay comes with the package, so check mode must find it there.
    set_variable hearth_haresources "web1 $VIP/24/eth0 systemd:nginx Delay::0::0"
    predicts "a new cluster"
    changes "a new cluster"
    require "a healthy cluster" is_well web2
    require "the address on web1" only_on web1 web2 "$VIP"
    require "nginx on web1" on web1 systemctl is-active nginx
    require "hearthd at boot" on web2 systemctl is-enabled hearthd
    is_idempotent "a second run"
    is_idempotent "check mode" --check

    on web1 hearth key rotate
    is_idempotent "after hearth key rotate"

    local key
    key=$(on web1 cat /etc/ha.d/authkeys)
    on web1 hearth stop --all
    within 30 "both daemons have ended" have_ended web1 web2
    set_variable hearth_haresources "web1 10.77.0.51/24/eth0"
    changes "a stopped cluster with other resources"
    require "the new address" only_on web1 web2 10.77.0.51
    ! holds web1 "$VIP" || fail "the old address has returned"
    require "the same key" test "$key" = "$(on web2 cat /etc/ha.d/authkeys)"
    is_idempotent "after the start"
}

have_ended() {
    local name
    for name in "$@"; do
        [ "$(daemon_pid "$name")" = 0 ] || return 1
    done
}

scene_bad_input() {
    clean_hosts "$1" "$2" web1 web2
    refuses "no variable hearth_haresource." -e hearth_haresource=x
    refuses "hearth_timeout must be" -e hearth_timeout=0
    refuses "hearth_force" -e hearth_force=perhaps
    refuses "must be strings" -e '{"hearth_haresources": ["web1 10.77.0.50"]}'
    refuses "Remove \`serial\`" -e batch=1
    refuses "without --limit" --limit web1
    refuses "Hearth is not installed" -e hearth_package=
    refuses "Could not find" -e hearth_package="$LAB/missing.deb"
    echo text >"$LAB/text.deb"
    refuses "hearth_package cannot be read" -e hearth_package="$LAB/text.deb"
    refuses "hearth_ha_cf, line 4" -e "$(as_json hearth_ha_cf "$HA_CF"$'\ndeadtime soon')"
    refuses "hearth_haresources, line 1" -e "$(as_json hearth_haresources "web7 $VIP")"
    refuses "No node has this agent. hearth_haresources, line 1" -e "$(as_json hearth_haresources "web1 $VIP ngnix")"
    as_json hearth_haresources "web2 $VIP" >"$LAB/play/host_vars/web2.json"
    refuses "hearth_haresources must be the same on all hosts"
    rm "$LAB/play/host_vars/web2.json"
    put web2 /etc/ha.d/ha.cf <<<'node web2 db1'
    refuses "an ha.cf that the role did not write"
    unset_variable hearth_ha_cf
    refuses "missing required arguments: hearth_ha_cf"
    set_variable hearth_ha_cf "$HA_CF"
    changes "replacing foreign files" -e hearth_force=true
    require "a copy of the replaced file" has_line web2 ha.cf.old db1
}

scene_change() {
    clean_hosts "$1" "$2" web1 web2
    changes "a new cluster"
    unset_variable hearth_package
    begin_service_watch
    refuses "no online node has the agent" -e "$(as_json hearth_haresources "web1 $VIP/24/eth0 ngnix")"

    set_variable hearth_haresources "web1 $VIP/24/eth0 systemd:nginx"$'\nweb2 10.77.0.51/24/eth0'
    predicts "a second address"
    output_has "start 10.77.0.51/24/eth0 on web2"
    output_has "+web2 10.77.0.51/24/eth0"
    changes "a second address" -e "$(as_json hearth_message "--add an address")"
    require "the second address" only_on web2 web1 10.77.0.51
    require "the message in the history" on web2 sh -c 'hearth history | grep -e "deploy.*--add an address"'
    on web2 hearth rollback --yes >/dev/null
    changes "after hearth rollback"
    require "the second address again" only_on web2 web1 10.77.0.51

    HA_CF=${HA_CF/bcast eth0 eth1/$'ucast eth1 10.77.1.1\nucast eth1 10.77.1.2\nudpport 695\nbcast eth0'}
    set_variable hearth_ha_cf "$HA_CF"
    changes "other heartbeat paths"
    require "the new paths" has_line web2 ha.cf "udpport 695"

    echo "debug 1" >>"$LAB/web2/root/etc/ha.d/ha.cf"
    refuses "edits that were never applied"
    changes "overwriting an edit" -e hearth_force=true
    ! has_line web2 ha.cf "debug 1" || fail "the edit is still there"
    end_service_watch "changing the configuration"

    local pids
    pids=("$(daemon_pid web1)" "$(daemon_pid web2)")
    set_variable hearth_ha_cf "$HA_CF"$'\nrecord 4M'
    refuses "Set hearth_allow_restart"
    predicts "a setting that needs a restart" -e hearth_allow_restart=true
    put web2 /etc/systemd/system/hearthd.service.d/refuse.conf <<<$'[Unit]\nRefuseManualStop=yes'
    on web2 systemctl daemon-reload
    fails "systemctl restart hearthd" -e hearth_allow_restart=true
    rm -r "$LAB/web2/root/etc/systemd/system/hearthd.service.d"
    on web2 systemctl daemon-reload
    refuses "An earlier run was interrupted"
    changes "completing the restarts" -e hearth_allow_restart=true
    require "two new daemons" test "${pids[0]}" != "$(daemon_pid web1)" -a "${pids[1]}" != "$(daemon_pid web2)"
    require "a healthy cluster" is_well web1
    is_idempotent "after the restarts"

    set_variable hearth_haresources ""
    set_variable hearth_resources_crm "primitive ip IPaddr2 params ip=10.77.0.52 cidr_netmask=24 nic=eth0"$'\nlocation l ip 100: web2'
    changes "crm syntax instead of haresources"
    require "the address of resources.crm" only_on web2 web1 10.77.0.52
    require "no haresources" test ! -e "$LAB/web2/root/etc/ha.d/haresources"
    is_idempotent "with crm syntax"
}

# A restart moves the groups, so it must wait for a backup node that has passed its tests.
scene_unready_backup() {
    clean_hosts "$1" "$2" web1 web2
    on web1 touch /root/good
    set_variable hearth_haresources "web1 $VIP/24/eth0 systemd:nginx ready::ls::/root/good"
    changes "a new cluster"
    begin_service_watch

    local pid
    pid=$(daemon_pid web1)
    set_variable hearth_ha_cf "$HA_CF"$'\nrecord 4M'
    fails "web2 is not ready" -e hearth_allow_restart=true -e hearth_timeout=30
    require "an untouched owner" test "$pid" = "$(daemon_pid web1)"
    end_service_watch "a restart with an unready backup node"

    on web2 touch /root/good
    changes "the restart after the repair" -e hearth_allow_restart=true
    require "a new daemon" test "$pid" != "$(daemon_pid web1)"
    require "a healthy cluster" is_well web1
}

# Writes a fence agent that only reports that its node is on.
add_fence_agent() {
    put "$1" /usr/sbin/fence_test 755 <<'SCRIPT'
#!/bin/sh
grep -qE '^action=(monitor|status)'
SCRIPT
}

scene_secrets() {
    clean_hosts "$1" "$2" web1 web2
    local name device='stonith_host * fence_test pcmk_host_list=web1,web2 password' secrets=(-e Zq7) key
    add_fence_agent web1
    add_fence_agent web2
    set_variable hearth_ha_cf "$HA_CF"$'\n'"$device=Zq7first"
    changes "a new cluster with a random key"
    require "the password in ha.cf" has_line web2 ha.cf Zq7first
    key=$(on web2 sed -n 's/^1 sha256 //p' /etc/ha.d/authkeys)
    secrets+=(-e "$key" -e "$(on web2 base64 -w0 /etc/ha.d/authkeys)")
    begin_service_watch

    set_variable hearth_ha_cf "$HA_CF"$'\n'"$device=Zq7second"
    set_variable hearth_resources_crm 'primitive pdu stonith:fence_test params pcmk_host_list=web1 passwd="Zq7 third"'
    changes "other passwords"
    output_has "password=***"
    set_variable hearth_ha_cf "$HA_CF"$'\n'"${device/stonith/stonit}=Zq7typo"
    refuses "hearth_ha_cf, line 4"
    echo '{"hearth_ha_cf": {"password": "Zq7mapping"}}' >"$LAB/play/group_vars/all/hearth_ha_cf.json"
    refuses "must be strings"
    set_variable hearth_ha_cf "$HA_CF"$'\n'"$device=Zq7second"

    set_variable hearth_authkeys $'auth 1\n1 sha256 Zq7kR2vXw9LmT4pYc8HbN3sD'
    refuses "Give the key in hearth_authkeys a new number"
    set_variable hearth_authkeys $'auth 2\n2 sha255 Zq7kR2vXw9LmT4pYc8HbN3sD'
    refuses "hearth_authkeys, line 2"
    unset_variable hearth_authkeys
    set_vault_variable hearth_authkeys $'auth 2\n2 aes-siv Zq7kR2vXw9LmT4pYc8HbN3sD'
    predicts "another key"
    changes "another key"
    for name in web1 web2; do
        require "only the new key on $name" test "$(on $name cat /etc/ha.d/authkeys)" = $'auth 2\n2 aes-siv Zq7kR2vXw9LmT4pYc8HbN3sD'
    done
    is_idempotent "with the new key"
    end_service_watch "changing passwords and key"
    # A new daemon reads the file, so it rejoins only if its peer has loaded the new key.
    on web2 hearth stop
    within 30 "web2 has ended" have_ended web2
    changes "starting web2 again"

    ! grep -F "${secrets[@]}" "$LAB/play/log" | cut -c1-300 | grep . || fail "Ansible has printed a secret"
    for name in web1 web2; do
        ! on $name journalctl | grep -F "${secrets[@]}" | cut -c1-300 | grep . || fail "the journal of $name has a secret"
        require "files that only root reads" test -z "$(on $name find /etc/ha.d -type f -perm /077)"
    done
}

# Makes the package log when its installation begins and ends.
log_installation() {
    printf '#!/bin/sh\ndate +%%s%%N >/root/began\n' >DEBIAN/preinst
    chmod 755 DEBIAN/preinst
    echo 'date +%s%N >/root/ended' >>DEBIAN/postinst
}

# Makes the package behave like a release that does not accept the second address.
reject_second_address() {
    mv usr/bin/hearth usr/bin/hearth.real
    rm usr/lib/systemd/system-generators/hearth-generator
    cat >usr/bin/hearth <<'SCRIPT'
#!/bin/sh
for argument; do
    ! grep -qs 10.77.0.51 "$argument/haresources" || { echo "unknown resource" >&2; exit 6; }
done
exec "$0.real" "$@"
SCRIPT
    chmod 755 usr/bin/hearth
}

scene_upgrade() {
    clean_hosts "$1" "$2" web1 web2
    local old new pid
    old=$(repack "$2" 90.0-1 reject_second_address) new=$(repack "$2" 90.1-1 log_installation)
    changes "a new cluster" -e hearth_package="$old"
    is_idempotent "with the older package" -e hearth_package="$old"
    begin_service_watch
    pid=$(daemon_pid web1)

    set_variable hearth_package "$new"
    set_variable hearth_haresources "web1 $VIP/24/eth0 systemd:nginx"$'\nweb2 10.77.0.51/24/eth0'
    refuses "cannot apply the new \`wire_version\`" -e "$(as_json hearth_ha_cf "$HA_CF"$'\nwire_version 8')"
    predicts "an upgrade"
    changes "an upgrade, and a change that needs it"
    require "the new version" test "$(installed_version web1) $(installed_version web2)" = "90.1-1 90.1-1"
    require "a new daemon" test "$pid" != "$(daemon_pid web1)"
    require "the standby first, then the owner" test "$(on web2 cat /root/ended)" -lt "$(on web1 cat /root/began)"
    require "the second address" only_on web2 web1 10.77.0.51
    is_idempotent "after the upgrade"

    set_variable hearth_haresources "web1 $VIP/24/eth0 systemd:nginx"
    changes "one group again"
    pid=$(daemon_pid web1)
    fails "The old hearthd is still running" -e hearth_package="$(repack "$2" 90.2-1 sed -i 's/hearthd --check/false/' DEBIAN/postinst)"
    require "an untouched owner" test "$(installed_version web1) $(daemon_pid web1)" = "90.1-1 $pid"
    on web2 systemctl kill --kill-who=main --signal=KILL hearthd
    within 30 "the cluster is healthy" is_well web2

    refuses "Set hearth_allow_downgrade"
    changes "a downgrade" -e hearth_allow_downgrade=true
    require "the older version" test "$(installed_version web2)" = 90.1-1
    changes "another build of the same version" -e hearth_package="$(repack "$2" 90.1-1 truncate --size +1 usr/sbin/hearthd)"
    require "a new daemon" test "$pid" != "$(daemon_pid web1)"
    end_service_watch "upgrading"
}

# With three nodes and no fencing, nginx does not fail over. The role must work in spite of that degraded health.
is_only_unprotected() { on "$1" hearth status --json | grep '"is_only_unprotected": true'; }

scene_nodes() {
    clean_hosts "$1" "$2" web1 web2 web3
    changes "a new cluster"
    begin_service_watch
    inventory web1 web2 web3
    set_variable hearth_ha_cf "${HA_CF/web2/web2 web3}"
    predicts "a third node"
    output_has "will no longer fail over"
    changes "a third node"
    require "a working third node" is_only_unprotected web3
    is_idempotent "with three nodes"

    on web2 hearth stop
    within 30 "web2 has ended" have_ended web2
    on web2 sh -c 'dpkg --purge hearth && rm -r /etc/ha.d' >/dev/null
    changes "a replacement for web2"
    require "a working replacement" is_only_unprotected web2

    inventory web1 web2
    set_variable hearth_ha_cf "$HA_CF"
    refuses "hearth node remove web3"
    on web1 hearth node remove web3 --yes
    is_idempotent "after hearth node remove"

    on web1 hearth key rotate
    inventory web1 web2 web3
    set_variable hearth_ha_cf "${HA_CF/web2/web2 web3}"
    changes "the removed node again"
    require "a working third node" is_only_unprotected web3
    end_service_watch "changing the nodes"
}

# A cluster in which `hearth apply` is unavailable for lack of quorum.
scene_without_quorum() {
    clean_hosts "$1" "$2" web1 web2 web3
    inventory web1 web2 web3
    set_variable hearth_ha_cf "${HA_CF/web2/web2 web3}"
    set_variable hearth_haresources "web1 $VIP/24/eth0"
    changes "a new cluster"
    on web2 systemctl stop hearthd
    on web3 systemctl stop hearthd
    within 30 "web1 has lost quorum" on web1 sh -c 'hearth status --json | grep "\"quorum\": false"'
    refuses "The cluster has no quorum" -e "$(as_json hearth_haresources "web2 $VIP/24/eth0")"
    changes "starting the majority"
    within 30 "the cluster is healthy" is_well web3
}

scene_firewall() {
    clean_hosts "$1" "$2" web1 web2
    on web2 nft 'add table inet test; add chain inet test input { type filter hook input priority 0; }; add rule inet test input udp dport 694 drop'
    set_variable hearth_haresources "web1 $VIP/24/eth0"$'\nweb2 systemd:nginx'
    fails "open their UDP port"
    require "a stopped web2" have_ended web2
    require "no start of nginx on web2" test "$(on web2 systemctl show --value --property ActiveEnterTimestampMonotonic nginx)" = 0
    ! on web2 systemctl --quiet is-enabled hearthd || fail "web2 would start alone at the next boot"
    on web2 nft delete table inet test
    changes "with the port open"
    require "a healthy cluster" is_well web2
}

# make_rpm PACKAGE VERSION: prints the path of an .rpm with the files and the upgrade script of the .deb.
# It has no dependencies, because the rpm database of a Debian host is empty.
make_rpm() {
    local work=$LAB/rpm-$2
    mkdir "$work"
    dpkg-deb --raw-extract "$1" "$work/root"
    {
        printf 'Name: hearth\nVersion: %s\nRelease: 1\nSummary: Test\nLicense: MIT\nAutoReqProv: no\n%%description\n' "$2"
        printf '%%install\ncp -a %s/usr %%{buildroot}/\n%%files\n' "$work/root"
        (cd "$work/root" && find usr ! -type d -printf '/%p\n')
        printf '%%post -p <lua>\nos.execute("/bin/sh /usr/share/hearth-postinst configure")\n'
    } >"$work/spec"
    cp "$work/root/DEBIAN/postinst" "$work/root/usr/share/hearth-postinst"
    sed -i 's|^%files$|&\n/usr/share/hearth-postinst|' "$work/spec"
    rpmbuild --quiet -bb --define "_topdir $work" --define '__os_install_post %{nil}' --define '_build_id_links none' \
        --define '_binary_payload w1.gzdio' "$work/spec" >&2
    echo "$work"/RPMS/*/*.rpm
}

scene_rpm() {
    clean_hosts "$1" "$2" web1 web2
    local old new
    old=$(make_rpm "$2" 9.0) new=$(make_rpm "$2" 10.0)
    changes "a new cluster from an .rpm" -e hearth_package="$old"
    begin_service_watch
    changes "an upgrade" -e hearth_package="$new"
    require "the new version" on web1 rpm --query hearth-10.0
    is_idempotent "after the upgrade" -e hearth_package="$new"
    refuses "Set hearth_allow_downgrade" -e hearth_package="$old"
    end_service_watch "upgrading with rpm"
}
