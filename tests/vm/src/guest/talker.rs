//! `vm-talker`: the client and server for connections to virtual servers.
//!
//! * `serve NAME PORT [UDP_ADDRESS:PORT]...` responds to each line with NAME.
//! * `ask ADDRESS:PORT[/udp] TIMES [FROM]` counts the responses of each server.
//! * `keep FILE ADDRESS:PORT COUNT [MS]` opens connections MS milliseconds apart, and keeps them open. FILE shows how
//!   many are alive, and FILE.each shows when each one was opened and whether it is alive.
//! * `announce SYNC_ID VIRTUAL REAL COUNT` fills the connection table of a standby director.

use super::ports::sleep_ms;
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{IpAddr, SocketAddr, SocketAddrV4, TcpListener, TcpStream, UdpSocket};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::Builder;
use std::time::{Duration, Instant};

/// The timeout for a connection or a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The interval between two lines on a kept connection, and between two updates of the report files.
const EXCHANGE_INTERVAL_MS: u16 = 500;
/// A connection that has received nothing for this long does not count as alive.
const ALIVE_WITHIN_MS: u64 = 2500;
/// A small stack size, so that hundreds of threads fit into a small guest.
const STACK_SIZE: usize = 64 * 1024;

/// Runs the subcommand that `arguments` name.
pub fn run(arguments: &[String]) -> ExitCode {
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let result = match words[..] {
        ["serve", name, port, ref udp_addresses @ ..] => run_name_responder(name, port, udp_addresses),
        ["ask", destination, times] => count_responses(destination, times, None),
        ["ask", destination, times, from] => count_responses(destination, times, Some(from)),
        ["keep", file, destination, count] => keep_connections(file, destination, count, "0"),
        ["keep", file, destination, count, interval_ms] => keep_connections(file, destination, count, interval_ms),
        ["announce", id, service, server, count] => send_ipvs_sync_entries(id, service, server, count),
        _ => Err(io::Error::other("expected serve, ask, keep or announce")),
    };

    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("vm-talker: {error}");
            ExitCode::FAILURE
        }
    }
}

fn parse_argument<T: std::str::FromStr>(text: &str) -> io::Result<T> {
    text.parse().map_err(|_| io::Error::other(format!("`{text}` is not a valid argument")))
}

fn run_name_responder(name: &str, port: &str, udp_addresses: &[&str]) -> io::Result<()> {
    let response: Arc<str> = format!("{name}\n").into();
    for address in udp_addresses {
        // The response must come from the address to which the request was sent.
        let (socket, response) = (UdpSocket::bind(parse_argument::<SocketAddr>(address)?)?, response.clone());
        std::thread::spawn(move || {
            while let Ok((_, from)) = socket.recv_from(&mut [0; 64]) {
                // If the response is lost, the client tries again.
                let _ = socket.send_to(response.as_bytes(), from);
            }
        });
    }

    for stream in TcpListener::bind(SocketAddr::new(IpAddr::from([0; 16]), parse_argument(port)?))?.incoming() {
        let (mut stream, response) = (stream?, response.clone());
        Builder::new().stack_size(STACK_SIZE).spawn(move || {
            let mut buffer = [0; 64];
            while matches!(stream.read(&mut buffer), Ok(1..)) && stream.write_all(response.as_bytes()).is_ok() {}
        })?;
    }
    Ok(())
}

/// Prints the number of responses from each server, such as `2 w1 2 w2`. Failed attempts are counted as `none`.
fn count_responses(destination: &str, times: &str, from: Option<&str>) -> io::Result<()> {
    let (address, is_udp) = destination.strip_suffix("/udp").map_or((destination, false), |address| (address, true));
    let destination: SocketAddr = parse_argument(address)?;
    let from = from.map(parse_argument::<IpAddr>).transpose()?;

    let mut counts = BTreeMap::<String, u32>::new();
    for _ in 0..parse_argument(times)? {
        let name = if is_udp { query_udp(destination, from) } else { query_tcp(destination) };
        *counts.entry(name.unwrap_or_else(|_| "none".into())).or_default() += 1;
    }

    let entries: Vec<String> = counts.iter().map(|(name, count)| format!("{count} {name}")).collect();
    println!("{}", entries.join(" "));
    Ok(())
}

fn query_udp(destination: SocketAddr, from: Option<IpAddr>) -> io::Result<String> {
    let unspecified = if destination.is_ipv4() { IpAddr::from([0; 4]) } else { IpAddr::from([0; 16]) };
    let socket = UdpSocket::bind(SocketAddr::new(from.unwrap_or(unspecified), 0))?;
    socket.connect(destination)?;
    socket.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    socket.send(b"x\n")?;

    let mut buffer = [0; 64];
    let length = socket.recv(&mut buffer)?;
    Ok(String::from_utf8_lossy(&buffer[..length]).trim().to_owned())
}

fn query_tcp(destination: SocketAddr) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&destination, RESPONSE_TIMEOUT)?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    stream.write_all(b"x\n")?;
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    Ok(line.trim().to_owned())
}

/// Opens `count` connections, and writes twice a second how many are alive and how many have ended. The connections are
/// opened one after the other, so that the IPVS scheduler counts each of them.
fn keep_connections(file: &str, destination: &str, count: &str, interval_ms: &str) -> io::Result<()> {
    let (destination, began): (SocketAddr, _) = (parse_argument(destination)?, Instant::now());
    let (mut connections, interval_ms) = (Vec::new(), parse_argument(interval_ms)?);
    for _ in 0..parse_argument(count)? {
        sleep_ms(interval_ms);
        // `u64::MAX` marks a connection that has ended or was never established.
        let last_response_ms = Arc::new(AtomicU64::new(u64::MAX));
        let uptime = std::fs::read_to_string("/proc/uptime")?;
        connections.push((uptime.split(' ').next().unwrap_or_default().to_owned(), last_response_ms.clone()));

        let Ok(mut stream) = TcpStream::connect_timeout(&destination, RESPONSE_TIMEOUT) else { continue };
        let now = move || began.elapsed().as_millis() as u64;
        if exchange_line(&mut stream).is_err() {
            continue;
        }
        last_response_ms.store(now(), Ordering::Relaxed);
        Builder::new().stack_size(STACK_SIZE).spawn(move || {
            while exchange_line(&mut stream).is_ok() {
                last_response_ms.store(now(), Ordering::Relaxed);
                sleep_ms(EXCHANGE_INTERVAL_MS);
            }
            last_response_ms.store(u64::MAX, Ordering::Relaxed);
        })?;
    }

    loop {
        let now = began.elapsed().as_millis() as u64;
        let response_times =
            || connections.iter().map(|(_, last_response_ms)| last_response_ms.load(Ordering::Relaxed));
        let ended = response_times().filter(|response_ms| *response_ms == u64::MAX).count();
        let is_alive = |response_ms: u64| response_ms != u64::MAX && response_ms + ALIVE_WITHIN_MS > now;
        let alive = response_times().filter(|response_ms| is_alive(*response_ms)).count();

        let describe = |(opened, last_response_ms): &(String, Arc<AtomicU64>)| {
            format!("{opened} {}\n", if is_alive(last_response_ms.load(Ordering::Relaxed)) { "lives" } else { "ended" })
        };
        let details: String = connections.iter().map(describe).collect();

        for (name, text) in [(format!("{file}.each"), details), (file.to_owned(), format!("{alive} {ended}\n"))] {
            let temporary = format!("{name}.new");
            std::fs::write(&temporary, text)?;
            std::fs::rename(temporary, name)?;
        }
        sleep_ms(EXCHANGE_INTERVAL_MS);
    }
}

/// Announces `count` fake established TCP connections (direct routing) to the IPVS backup sync daemons, using version 1
/// of the kernel's sync protocol. Opening that many real connections would take too long on an emulated machine.
fn send_ipvs_sync_entries(id: &str, service: &str, server: &str, count: &str) -> io::Result<()> {
    const ENTRIES_PER_DATAGRAM: u32 = 32;
    let (id, service, server, count): (u8, SocketAddrV4, SocketAddrV4, u32) =
        (parse_argument(id)?, parse_argument(service)?, parse_argument(server)?, parse_argument(count)?);
    // Family, protocol, length, flags, state and client port; other ports; mark and timeout; addresses.
    let mut entry = vec![0, 6, 0, 36, 0, 0, 0, 3, 0, 1, 0x80, 0];
    entry.extend([service.port().to_be_bytes(), server.port().to_be_bytes()].concat());
    entry.extend([[0; 4], 3600u32.to_be_bytes(), [0; 4], service.ip().octets(), server.ip().octets()].concat());

    let socket = UdpSocket::bind("0.0.0.0:0")?;
    for first in (0..count).step_by(ENTRIES_PER_DATAGRAM as usize) {
        let entries = ENTRIES_PER_DATAGRAM.min(count - first);
        let mut datagram = [[0, id], (8 + 36 * entries as u16).to_be_bytes(), [entries as u8, 1], [0, 0]].concat();
        for client in first..first + entries {
            // An address in 100.64.0.0/10.
            entry[24..28].copy_from_slice(&(0x6440_0000 + client).to_be_bytes());
            datagram.extend_from_slice(&entry);
        }
        socket.send_to(&datagram, "224.0.0.81:8848")?;
        // Pausing keeps the receiver's socket buffer from overflowing.
        if first % (8 * ENTRIES_PER_DATAGRAM) == 0 {
            sleep_ms(2);
        }
    }
    Ok(())
}

/// Sends one line and waits for the response.
fn exchange_line(stream: &mut TcpStream) -> io::Result<()> {
    stream.write_all(b"x\n")?;
    if stream.read(&mut [0; 64])? == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
}
