//! Finds the listeners on a TCP port, without binding it.

use crate::process::procfs;
use crate::script::{Scripts, main_processes};
use hearth_types::ResourceSpec;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::IpAddr;
use std::path::PathBuf;

/// Returns true if a socket would keep a service from listening on this address and port.
pub fn is_port_taken(ip: IpAddr, port: u16) -> bool {
    listeners(port).any(|(bound, _)| bound == ip || (bound.is_unspecified() && (bound.is_ipv6() || ip.is_ipv4())))
}

/// Returns true if a process of a running resource is listening on `port`. Some servers, such as HAProxy, listen only in a worker.
pub async fn owns_port(scripts: &Scripts, spec: &ResourceSpec, port: u16) -> bool {
    let sockets: Vec<PathBuf> = listeners(port).map(|(_, inode)| format!("socket:[{inode}]").into()).collect();
    let leaders = main_processes(scripts, spec).await.unwrap_or_default();
    let processes = leaders.iter().flat_map(|leader| procfs::descendants(leader.pid)).flatten();
    let descriptors = processes.flat_map(|process| fs::read_dir(format!("/proc/{}/fd", process.pid)));
    descriptors
        .flatten()
        .flatten()
        .any(|entry| fs::read_link(entry.path()).is_ok_and(|target| sockets.contains(&target)))
}

/// Returns the address and the inode of each listener. The kernel lists them first, so the connections are not read.
fn listeners(port: u16) -> impl Iterator<Item = (IpAddr, u64)> {
    let tables = ["tcp", "tcp6"].into_iter().flat_map(|name| File::open(format!("/proc/thread-self/net/{name}")));
    let all =
        tables.flat_map(|table| BufReader::new(table).lines().skip(1).map_while(|line| parse_listener(&line.ok()?)));
    all.filter(move |(_, bound, _)| *bound == port).map(|(ip, _, inode)| (ip, inode))
}

/// Parses a line of /proc/net/tcp. An address consists of 32-bit words in the byte order of the host.
fn parse_listener(line: &str) -> Option<(IpAddr, u16, u64)> {
    let [_, local, _, "0A", _, _, _, _, _, inode, ..] = line.split_whitespace().collect::<Vec<_>>()[..] else {
        return None;
    };
    let (address, port) = local.split_once(':')?;
    let word = |start: usize| Some(u32::from_str_radix(address.get(start..start + 8)?, 16).ok()?.to_ne_bytes());
    let bytes: Vec<u8> = (0..address.len()).step_by(8).filter_map(word).flatten().collect();
    let ip = <[u8; 4]>::try_from(&bytes[..])
        .map(IpAddr::from)
        .or_else(|_| <[u8; 16]>::try_from(&bytes[..]).map(IpAddr::from));
    Some((ip.ok()?.to_canonical(), u16::from_str_radix(port, 16).ok()?, inode.parse().ok()?))
}
