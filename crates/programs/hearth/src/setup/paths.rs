//! Finds the heartbeat paths of a new cluster by sending test packets between the nodes.
//!
//! Addresses prove nothing. Docker and libvirt give every host the same private network, a tunnel may lead elsewhere, and
//! most clouds deliver no broadcasts, although their interfaces claim to.

use super::survey::{Interface, SurveyedNode};
use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use anyhow::Context;
use hearth_display::shell_quote;
use socket2::{Domain, Socket, Type};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Duration;

/// The default port of heartbeats, so that a firewall treats the test packets like them.
const PORT: u16 = 694;
/// The time for which all nodes send. It allows for a repeated ARP request, and for the handshake of a tunnel.
const PROBE_DURATION: Duration = Duration::from_secs(2);
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

/// An IPv4 network in which every node has an address of its own.
pub(super) struct SharedNetwork<'a> {
    /// The interfaces, in the order of the nodes.
    pub(super) interfaces: Vec<&'a Interface>,
    /// True if every node has reached every other one at its address.
    pub(super) has_unicast: bool,
    /// True if every node has reached every other one by broadcast.
    pub(super) has_broadcast: bool,
}

/// Returns the networks in which every node has an address of its own. They are not probed yet.
pub(super) fn shared_networks(nodes: &[SurveyedNode]) -> Vec<SharedNetwork<'_>> {
    let mut seen = BTreeSet::new();
    let networks = nodes[0].interfaces.iter().map(Interface::network).filter(|network| seen.insert(*network));
    let find_interfaces = |network| {
        let interfaces = nodes.iter().map(|node| node.interfaces.iter().find(|own| own.network() == network));
        let interfaces: Vec<_> = interfaces.collect::<Option<_>>()?;
        let addresses: BTreeSet<_> = interfaces.iter().map(|interface| interface.address).collect();
        (addresses.len() == nodes.len()).then_some(SharedNetwork {
            interfaces,
            has_unicast: false,
            has_broadcast: false,
        })
    };
    networks.filter_map(find_interfaces).collect()
}

/// Runs `hearth probe-paths` on all nodes at once, and returns the shared networks with what has arrived on them.
///
/// # Errors
/// Fails if a node is not reachable, or cannot use the port.
pub(super) fn probe_networks(nodes: &[SurveyedNode]) -> Result<Vec<SharedNetwork<'_>>, CliError> {
    let (mut networks, token) = (shared_networks(nodes), super::generate_key()?);
    let mut probes = Vec::new();
    for (index, node) in nodes.iter().enumerate() {
        let mut script = format!("exec hearth probe-paths -- {token} {index}");
        for SharedNetwork { interfaces, .. } in &networks {
            let peers = interfaces.iter().map(|peer| peer.address).filter(|peer| *peer != interfaces[index].address);
            let name = shell_quote(interfaces[index].name.as_ref());
            script.extend(peers.chain([Ipv4Addr::BROADCAST]).map(|peer| format!(" {}/{peer}", name.display())));
        }
        let mut probe = node.host.start_script(&format!("{script}\n"))?;
        probe.wait_for_line();
        probes.push(probe);
    }

    std::thread::sleep(PROBE_DURATION);
    let outputs = probes.into_iter().map(|probe| probe.finish()).collect::<Result<Vec<_>, _>>();
    let outputs = outputs.map_err(|error| error.help("every node needs the same release of Hearth as this machine"))?;
    for SharedNetwork { interfaces, has_unicast, has_broadcast } in &mut networks {
        let has_all_arrived = |destination: fn(&Interface) -> Ipv4Addr| {
            interfaces.iter().zip(&outputs).all(|(local, output)| {
                interfaces.iter().enumerate().filter(|(_, sender)| *sender != local).all(|(index, sender)| {
                    let expected = format!("{} {index} {}/{}", local.name, sender.name, destination(local));
                    output.lines().any(|line| line == expected)
                })
            })
        };
        *has_unicast = has_all_arrived(|local| local.address);
        *has_broadcast = has_all_arrived(|_| Ipv4Addr::BROADCAST);
    }
    Ok(networks)
}

/// Runs `hearth probe-paths`, which sends `TOKEN SENDER TARGET` to each target until stdin is closed. A target is
/// `INTERFACE/ADDRESS`. Prints an empty line when it is listening, and at the end `INTERFACE SENDER TARGET` for each
/// distinct packet that has arrived with the token.
pub(crate) fn exchange_probes(token: &str, sender: &str, targets: &[String]) -> Result<Exit, CliError> {
    let (mut sockets, mut packets) = (BTreeMap::new(), Vec::new());
    for target in targets {
        let parts = target.split_once('/').and_then(|(name, ip)| Some((name, SocketAddr::new(ip.parse().ok()?, PORT))));
        let (interface, address) = parts.ok_or_else(|| CliError::new(Exit::Usage, "expected INTERFACE/ADDRESS"))?;
        if !sockets.contains_key(interface) {
            let socket = open_socket(interface).with_context(|| format!("cannot use UDP port {PORT} on {interface}"));
            sockets.insert(interface, socket.map_err(|error| CliError::from_error(Exit::Error, error))?);
        }
        packets.push((interface, address, format!("{token} {sender} {target}")));
    }
    write_stdout("\n")?;

    let input = std::thread::spawn(|| std::io::copy(&mut std::io::stdin(), &mut std::io::sink()));
    let (mut received, mut buffer) = (BTreeSet::new(), [0; 256]);
    while !input.is_finished() {
        for (interface, address, packet) in &packets {
            // A packet that cannot be sent does not arrive, which is the result.
            let _ = sockets[interface].send_to(packet.as_bytes(), address);
        }
        std::thread::sleep(PROBE_INTERVAL);
        for (interface, socket) in &sockets {
            while let Ok(length) = socket.recv(&mut buffer) {
                let packet = String::from_utf8_lossy(&buffer[..length]);
                received.extend(packet.strip_prefix(token).map(|text| format!("{interface}{text}\n")));
            }
        }
    }
    write_stdout(&received.into_iter().collect::<String>()).map(|_| Exit::Success)
}

/// Opens a socket that uses only `interface`, as a heartbeat path does.
fn open_socket(interface: &str) -> std::io::Result<UdpSocket> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM.nonblocking(), None)?;
    socket.bind_device(Some(interface.as_bytes()))?;
    socket.set_broadcast(true)?;
    socket.bind(&SocketAddr::from((Ipv4Addr::UNSPECIFIED, PORT)).into())?;
    Ok(socket.into())
}
