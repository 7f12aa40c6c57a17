//! The machine behind a virtual server: it has the virtual address too, and must not say so on the wire.

use super::settings;
use hearth_net::address::is_a_daemons;
use hearth_net::link::{ADDRESS_HEADER, Address, Link, Snapshot};
use hearth_net::netlink::{ACK, Builder, CREATE, Netlink, REPLACE, REQUEST};
use nix::sys::socket::SockProtocol;
use std::io;
use std::net::IpAddr;

/// What keeps a real server from answering for an address that it has on lo: of all interfaces, not of lo alone.
const SILENT: &[(&str, &str, &str)] = &[
    ("net/ipv4/conf/all/arp_ignore", "1", "answers ARP only for addresses of the receiving interface"),
    ("net/ipv4/conf/all/arp_announce", "2", "sends ARP requests from an address of the outgoing interface"),
];
/// What a tunnel needs besides: its packets come from where no route leads.
const TUNNEL: &[(&str, &str, &str)] = &[
    ("net/ipv4/conf/all/rp_filter", "0", "accepts packets from the tunnel"),
    ("net/ipv4/conf/tunl0/rp_filter", "0", "accepts packets from the tunnel"),
];
const TUNNEL_LINK: &str = "tunl0";

/// Puts virtual addresses on lo, silently, and with `tunnel` takes packets out of tunnels. What was done, a sentence each.
///
/// # Errors
/// The first thing that the kernel refuses.
pub fn start(addresses: &[IpAddr], tunnel: bool) -> io::Result<Vec<String>> {
    let mut done = Vec::new();
    let mut needed = SILENT.to_vec();
    if tunnel {
        up(TUNNEL_LINK)?;
        needed.extend_from_slice(TUNNEL);
    }
    // First silent, then there: else the wire hears of it.
    for (name, value, why) in needed {
        if settings::set(name, value)? {
            done.push(format!("{} = {value}: {why}", name.replace('/', ".")));
        }
    }
    for ip in addresses {
        change(*ip, true)?;
        done.push(format!("{ip} is on lo"));
    }
    Ok(done)
}

/// Takes virtual addresses off lo; good if they are not there.
///
/// # Errors
/// The first thing that the kernel refuses.
pub fn stop(addresses: &[IpAddr]) -> io::Result<()> {
    let snapshot = Snapshot::read()?;
    let there = |ip: &&IpAddr| snapshot.holders(**ip).any(|(_, link)| link.is_loopback());
    addresses.iter().filter(there).try_for_each(|ip| change(*ip, false))
}

/// What keeps this machine from being a real server of these addresses, a sentence each.
///
/// # Errors
/// The kernel does not answer.
pub fn wrong(addresses: &[IpAddr], tunnel: bool) -> io::Result<Vec<String>> {
    let snapshot = Snapshot::read()?;
    let mut wrong = Vec::new();
    for ip in addresses {
        // The director of the moment may be a real server, too: its hearthd put the address onto a card.
        let by_hand = |(address, link): &(&Address, &Link)| !link.is_loopback() && !is_a_daemons(address);
        if let Some((_, link)) = snapshot.holders(*ip).find(by_hand) {
            let name = &link.name;
            wrong.push(format!(
                "{ip} IS ON {name}, so this host answers for it on the network; run: ip address del {ip} dev {name}"
            ));
        } else if !snapshot.holders(*ip).any(|(_, link)| link.is_loopback()) {
            wrong.push(format!("{ip} is not on lo, so packets for it are dropped; run: hearth realserver start {ip}"));
        }
    }
    let needed = SILENT.iter().chain(if tunnel { TUNNEL } else { &[] });
    for (name, wanted, why) in needed {
        let now = std::fs::read_to_string(format!("/proc/sys/{name}")).unwrap_or_default();
        let now = now.trim();
        // A higher value of both keeps even more silent.
        let is_good = if *wanted == "0" { now == "0" } else { now >= *wanted };
        if !is_good {
            let now = if now.is_empty() { "missing" } else { now };
            wrong.push(format!("{} is {now}; with {wanted} this machine {why}", name.replace('/', ".")));
        }
    }
    Ok(wrong)
}

fn up(name: &str) -> io::Result<()> {
    // The module makes its own interface.
    let _ = std::process::Command::new("modprobe").args(["-q", "ipip"]).status();
    let snapshot = Snapshot::read()?;
    let link = snapshot
        .link(name)
        .ok_or_else(|| io::Error::other(format!("there is no interface {name}; run: modprobe ipip")))?;
    let mut header = vec![0; 16];
    header[4..8].copy_from_slice(&link.index.to_ne_bytes());
    for at in [8, 12] {
        header[at..at + 4].copy_from_slice(&(libc::IFF_UP as u32).to_ne_bytes());
    }
    order(libc::RTM_NEWLINK, 0, &header, |_| {})
}

/// Adds one address to lo, or takes it away.
fn change(ip: IpAddr, add: bool) -> io::Result<()> {
    let snapshot = Snapshot::read()?;
    let lo = snapshot.link("lo").ok_or_else(|| io::Error::other("this host has no loopback interface (lo)"))?;
    let (family, length, bytes) = match ip {
        IpAddr::V4(ip) => (libc::AF_INET, 32, ip.octets().to_vec()),
        IpAddr::V6(ip) => (libc::AF_INET6, 128, ip.octets().to_vec()),
    };
    let mut header = vec![family as u8, length, 0, 0];
    header.extend_from_slice(&lo.index.to_ne_bytes());
    assert_eq!(header.len(), ADDRESS_HEADER);
    let (kind, flags) = if add { (libc::RTM_NEWADDR, CREATE | REPLACE) } else { (libc::RTM_DELADDR, 0) };
    order(kind, flags, &header, |out| {
        out.attribute(libc::IFA_LOCAL, &bytes);
        out.attribute(libc::IFA_ADDRESS, &bytes);
    })
}

fn order(kind: u16, flags: u16, header: &[u8], body: impl FnOnce(&mut Builder)) -> io::Result<()> {
    let netlink = Netlink::open(SockProtocol::NetlinkRoute, 0)?;
    let number = netlink.sequence();
    let mut builder = Builder::default();
    builder.message(kind, REQUEST | ACK | flags, number, header, body);
    netlink.commit(builder.bytes(), number, number).map_err(|refusal| refusal.error)
}
