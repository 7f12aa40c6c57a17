//! Configures a host as a real server, which has the virtual IP too but must not advertise it on the network.

use super::settings;
use hearth_net::link::{ADDRESS_HEADER_LEN, Address, Link, NetworkSnapshot};
use hearth_net::looks_like_virtual_ip;
use hearth_net::netlink::{ACK, CREATE, MessageBuilder, Netlink, REPLACE, REQUEST};
use nix::sys::socket::SockProtocol;
use std::io;
use std::net::IpAddr;

/// The sysctls that keep a real server from answering ARP for an address on lo, as (name, value, effect). They must be
/// set for all interfaces, not only for lo.
const ARP_SETTINGS: &[(&str, &str, &str)] = &[
    ("net/ipv4/conf/all/arp_ignore", "1", "answers ARP only for addresses of the receiving interface"),
    ("net/ipv4/conf/all/arp_announce", "2", "sends ARP requests from an address of the outgoing interface"),
];
/// The additional sysctls for tunnelling, whose packets come from sources that have no route through the tunnel.
const TUNNEL_SETTINGS: &[(&str, &str, &str)] = &[
    ("net/ipv4/conf/all/rp_filter", "0", "accepts packets from the tunnel"),
    ("net/ipv4/conf/tunl0/rp_filter", "0", "accepts packets from the tunnel"),
];
const TUNNEL_LINK: &str = "tunl0";

/// Suppresses ARP for virtual IPs and adds them to lo. With `tunnel`, also accepts tunnelled packets. Returns one
/// sentence for each action.
///
/// # Errors
/// Returns the first change that the kernel refuses.
pub fn start(addresses: &[IpAddr], tunnel: bool) -> io::Result<Vec<String>> {
    let mut actions = Vec::new();
    let mut needed = ARP_SETTINGS.to_vec();
    if tunnel {
        bring_tunnel_up(TUNNEL_LINK)?;
        needed.extend_from_slice(TUNNEL_SETTINGS);
    }

    // Suppress ARP before adding the addresses, or neighbours could learn them.
    for (name, value, effect) in needed {
        if settings::set_sysctl(name, value)? {
            actions.push(format!("{} = {value}: {effect}", name.replace('/', ".")));
        }
    }

    for ip in addresses {
        change_loopback_address(*ip, true)?;
        actions.push(format!("{ip} is on lo"));
    }
    Ok(actions)
}

/// Removes virtual IPs from lo. Succeeds if they are absent.
///
/// # Errors
/// Returns the first change that the kernel refuses.
pub fn stop(addresses: &[IpAddr]) -> io::Result<()> {
    let snapshot = NetworkSnapshot::read()?;
    let is_on_loopback = |ip: &&IpAddr| snapshot.find_address(**ip).any(|(_, link)| link.is_loopback());
    addresses.iter().filter(is_on_loopback).try_for_each(|ip| change_loopback_address(*ip, false))
}

/// Returns one sentence for each problem that keeps this host from being a real server for these addresses.
///
/// # Errors
/// The kernel does not respond.
pub fn find_problems(addresses: &[IpAddr], tunnel: bool) -> io::Result<Vec<String>> {
    let snapshot = NetworkSnapshot::read()?;
    let mut problems = Vec::new();
    for ip in addresses {
        // The active director may be a real server too. Its hearthd has then added the address to a network interface.
        let is_manual = |(address, link): &(&Address, &Link)| !link.is_loopback() && !looks_like_virtual_ip(address);
        if let Some((_, link)) = snapshot.find_address(*ip).find(is_manual) {
            let name = &link.name;
            problems.push(format!(
                "{ip} IS ON {name}, so this host answers for it on the network; run: ip address del {ip} dev {name}"
            ));
        } else if !snapshot.find_address(*ip).any(|(_, link)| link.is_loopback()) {
            problems
                .push(format!("{ip} is not on lo, so packets for it are dropped; run: hearth realserver start {ip}"));
        }
    }

    let needed = ARP_SETTINGS.iter().chain(if tunnel { TUNNEL_SETTINGS } else { &[] });
    for (name, wanted, effect) in needed {
        let current = std::fs::read_to_string(format!("/proc/sys/{name}")).unwrap_or_default();
        let current = current.trim();
        let is_satisfied = match name.ends_with("/arp_ignore") {
            true => current.parse().is_ok_and(hearth_net::hides_other_addresses),
            false => current == *wanted,
        };
        if !is_satisfied {
            let current = if current.is_empty() { "missing" } else { current };
            problems.push(format!("{} is {current}; with {wanted} this machine {effect}", name.replace('/', ".")));
        }
    }
    Ok(problems)
}

fn bring_tunnel_up(name: &str) -> io::Result<()> {
    // Loading the module creates the interface.
    let _ = std::process::Command::new("modprobe").args(["-q", "ipip"]).status();
    let snapshot = NetworkSnapshot::read()?;
    let link = snapshot
        .link(name)
        .ok_or_else(|| io::Error::other(format!("there is no interface {name}; run: modprobe ipip")))?;

    let mut header = vec![0; 16];
    header[4..8].copy_from_slice(&link.index.to_ne_bytes());
    for offset in [8, 12] {
        header[offset..offset + 4].copy_from_slice(&(libc::IFF_UP as u32).to_ne_bytes());
    }
    send_request(libc::RTM_NEWLINK, 0, &header, |_| {})
}

/// Adds an address to lo, or removes it.
fn change_loopback_address(ip: IpAddr, add: bool) -> io::Result<()> {
    let snapshot = NetworkSnapshot::read()?;
    let lo = snapshot.link("lo").ok_or_else(|| io::Error::other("this host has no loopback interface (lo)"))?;

    let (family, length, bytes) = match ip {
        IpAddr::V4(ip) => (libc::AF_INET, 32, ip.octets().to_vec()),
        IpAddr::V6(ip) => (libc::AF_INET6, 128, ip.octets().to_vec()),
    };
    let mut header = vec![family as u8, length, 0, 0];
    header.extend_from_slice(&lo.index.to_ne_bytes());
    assert_eq!(header.len(), ADDRESS_HEADER_LEN);

    let (kind, flags) = if add { (libc::RTM_NEWADDR, CREATE | REPLACE) } else { (libc::RTM_DELADDR, 0) };
    send_request(kind, flags, &header, |out| {
        out.attribute(libc::IFA_LOCAL, &bytes);
        out.attribute(libc::IFA_ADDRESS, &bytes);
    })
}

fn send_request(kind: u16, flags: u16, header: &[u8], body: impl FnOnce(&mut MessageBuilder)) -> io::Result<()> {
    let netlink = Netlink::open(SockProtocol::NetlinkRoute, 0)?;
    let sequence = netlink.next_sequence();
    let mut builder = MessageBuilder::default();
    builder.message(kind, REQUEST | ACK | flags, sequence, header, body);
    netlink.commit(builder.bytes(), sequence, sequence).map_err(|refusal| refusal.error)
}
