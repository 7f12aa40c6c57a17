# shellcheck shell=bash
# One function for each tool. docs/how-to/network-tools.md summarises the results.

test_networkmanager() {
    local name number
    clear_interfaces
    for name in web1 web2; do
        number=$(number_of $name)
        put $name /etc/NetworkManager/conf.d/test.conf <<<$'[main]\nno-auto-default=*'
        on $name systemctl start NetworkManager
        on $name nmcli connection add type ethernet con-name eth0 ifname eth0 ip4 "10.77.0.$number/24" ip6 "fd77::$number/64" >/dev/null
        on $name nmcli connection add type ethernet con-name eth1 ifname eth1 ip4 "10.77.1.$number/24" ipv6.method disabled >/dev/null
    done
    on_both 'nmcli connection up eth0; nmcli connection up eth1'
    start_cluster
    is_harmless 'systemctl reload NetworkManager'
    is_harmless 'nmcli connection reload'
    is_harmless 'systemctl restart NetworkManager; nm-online --wait-for-startup'
    is_repaired 'nmcli device reapply eth0'
    is_repaired 'nmcli connection modify eth0 +ipv4.routes "10.78.0.0/24 10.77.0.100"; nmcli device reapply eth0'
    is_repaired 'nmcli connection up eth0'
    is_harmless 'nmcli connection down eth1; nmcli connection up eth1'
    is_repaired 'nmcli connection down eth0; nmcli connection up eth0'
    require_working_gate
}

test_networkd() {
    local name number
    clear_interfaces
    for name in web1 web2; do
        number=$(number_of $name)
        put $name /etc/systemd/network/eth0.network <<<$'[Match]\nName=eth0\n[Network]\n'"Address=10.77.0.$number/24"$'\n'"Address=fd77::$number/64"
        put $name /etc/systemd/network/eth1.network <<<$'[Match]\nName=eth1\n[Network]\n'"Address=10.77.1.$number/24"
    done
    on_both 'systemctl start systemd-networkd'
    start_cluster
    is_harmless 'networkctl reload'
    is_harmless 'systemctl restart systemd-networkd'
    is_repaired 'networkctl reconfigure eth0 eth1'
    is_repaired 'echo DNS=10.77.0.100 >>/etc/systemd/network/eth0.network; networkctl reload'
    require_working_gate
}

configure_ifupdown() {
    local name number
    clear_interfaces
    for name in web1 web2; do
        number=$(number_of $name)
        put $name /etc/network/interfaces <<INTERFACES
auto eth0 eth1
iface eth0 inet static
    address 10.77.0.$number/24
iface eth0 inet6 static
    address fd77::$number/64
iface eth1 inet static
    address 10.77.1.$number/24
INTERFACES
    done
    on_both 'systemctl start networking'
}

test_ifupdown() {
    configure_ifupdown
    start_cluster
    is_harmless 'ifup --all'
    is_harmless 'printf "auto eth0:1\niface eth0:1 inet static\n address 10.78.0.1/32\n" >>/etc/network/interfaces; ifup eth0:1'
    is_harmless 'ifdown eth0:1'
    is_harmless 'ifdown eth1; ifup eth1'
    fails_over 'ifdown eth0; sleep 0.2; ifup eth0'
    is_repaired 'hearth maintenance on; systemctl restart networking; hearth maintenance off'
    on web1 sh -c 'echo carrier_grace 5s >>/etc/ha.d/ha.cf; hearth apply --yes' >/dev/null
    is_repaired 'ifdown eth0; ifup eth0'
    is_repaired 'systemctl restart networking'
    require_working_gate
}

# While its address is missing, a node does not recognise the `ucast` line that names itself.
test_ifupdown_ucast() {
    configure_ifupdown
    start_cluster $'bcast eth0\nucast eth1 10.77.1.1\nucast eth1 10.77.1.2'
    is_harmless 'ifdown eth1; sleep 0.5; ifup eth1'
}

test_firewalld() {
    add_ipv6
    on_both 'systemctl start firewalld; firewall-cmd --permanent --add-service=hearth; firewall-cmd --reload'
    start_cluster
    is_harmless 'firewall-cmd --reload'
    is_harmless 'firewall-cmd --permanent --add-service=http; firewall-cmd --reload'
    is_harmless 'firewall-cmd --add-port=8080/tcp; firewall-cmd --runtime-to-permanent'
    is_harmless 'firewall-cmd --complete-reload'
    is_harmless 'systemctl restart firewalld; firewall-cmd --state'
    # Stands for a reload that blocks all heartbeats for twice `deadtime`.
    put web1 /usr/bin/await-peer 755 <<'SCRIPT'
#!/bin/sh
until [ "$(hearth status --json | grep -c '"online": true')" = 2 ]; do sleep 0.1; done
SCRIPT
    put web2 /usr/bin/await-peer 755 <"$LAB/web1/root/usr/bin/await-peer"
    only_pauses 'hearth maintenance on; firewall-cmd --panic-on; sleep 4; firewall-cmd --panic-off; timeout 30 await-peer; hearth maintenance off'
    require_working_gate
}

test_ufw() {
    add_ipv6
    on_both 'ufw allow Hearth; ufw --force enable; systemctl start ufw'
    start_cluster
    only_pauses 'ufw reload'
    is_harmless 'ufw allow 80/tcp'
    only_pauses 'systemctl restart ufw'
    only_pauses 'ufw disable; ufw --force enable'
    require_working_gate
}

test_nftables() {
    add_ipv6
    on_both 'systemctl start nftables'
    start_cluster
    is_harmless 'systemctl reload nftables'
    is_harmless 'systemctl restart nftables'
    require_working_gate
}
