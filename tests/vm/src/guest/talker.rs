//! Both ends of the connections to virtual servers: `serve NAME PORT [ADDRESS:PORT of UDP]...` answers each line with its name,
//! `ask ADDRESS:PORT[/udp] TIMES [FROM]` counts who answers, `keep FILE ADDRESS:PORT COUNT [MS]` holds connections, opened so many
//! milliseconds after each other, and notes how many of them live; in FILE.each when each was opened, and whether it lives.
//! `announce SYNC_ID VIRTUAL REAL COUNT` fills the connection table of a standby director.

use super::ports::pause;
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{IpAddr, SocketAddr, SocketAddrV4, TcpListener, TcpStream, UdpSocket};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::Builder;
use std::time::{Duration, Instant};

/// How long an answer may take.
const PATIENCE: Duration = Duration::from_secs(3);
/// Between two lines on a connection that is held, and between two notes.
const PERIOD_MS: u16 = 500;
/// Who has heard nothing for so long does not count as living.
const FRESH_MS: u64 = 2500;
/// Hundreds of threads fit into a small guest.
const STACK: usize = 64 * 1024;

/// Does what its arguments say.
pub fn run(arguments: &[String]) -> ExitCode {
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let done = match words[..] {
        ["serve", name, port, ref datagrams @ ..] => serve(name, port, datagrams),
        ["ask", to, times] => ask(to, times, None),
        ["ask", to, times, from] => ask(to, times, Some(from)),
        ["keep", file, to, count] => keep(file, to, count, "0"),
        ["keep", file, to, count, between] => keep(file, to, count, between),
        ["announce", id, service, server, count] => announce(id, service, server, count),
        _ => Err(io::Error::other("serve, ask, keep or announce")),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("vm-talker: {error}");
            ExitCode::FAILURE
        }
    }
}

fn parsed<T: std::str::FromStr>(text: &str) -> io::Result<T> {
    text.parse().map_err(|_| io::Error::other(format!("`{text}` is not understood")))
}

fn serve(name: &str, port: &str, datagrams: &[&str]) -> io::Result<()> {
    let answer: Arc<str> = format!("{name}\n").into();
    for address in datagrams {
        // An answer must come from the address that was asked.
        let (socket, answer) = (UdpSocket::bind(parsed::<SocketAddr>(address)?)?, answer.clone());
        std::thread::spawn(move || {
            while let Ok((_, from)) = socket.recv_from(&mut [0; 64]) {
                // Whoever asked asks again.
                let _ = socket.send_to(answer.as_bytes(), from);
            }
        });
    }
    for stream in TcpListener::bind(SocketAddr::new(IpAddr::from([0; 16]), parsed(port)?))?.incoming() {
        let (mut stream, answer) = (stream?, answer.clone());
        Builder::new().stack_size(STACK).spawn(move || {
            let mut buffer = [0; 64];
            while matches!(stream.read(&mut buffer), Ok(1..)) && stream.write_all(answer.as_bytes()).is_ok() {}
        })?;
    }
    Ok(())
}

/// Prints who answered how often: `2 w1 2 w2`, or `none`.
fn ask(to: &str, times: &str, from: Option<&str>) -> io::Result<()> {
    let (address, is_udp) = to.strip_suffix("/udp").map_or((to, false), |address| (address, true));
    let to: SocketAddr = parsed(address)?;
    let from = from.map(parsed::<IpAddr>).transpose()?;
    let mut heard = BTreeMap::<String, u32>::new();
    for _ in 0..parsed(times)? {
        let name = if is_udp { datagram(to, from) } else { connection(to) };
        *heard.entry(name.unwrap_or_else(|_| "none".into())).or_default() += 1;
    }
    let words: Vec<String> = heard.iter().map(|(name, count)| format!("{count} {name}")).collect();
    println!("{}", words.join(" "));
    Ok(())
}

fn datagram(to: SocketAddr, from: Option<IpAddr>) -> io::Result<String> {
    let any = if to.is_ipv4() { IpAddr::from([0; 4]) } else { IpAddr::from([0; 16]) };
    let socket = UdpSocket::bind(SocketAddr::new(from.unwrap_or(any), 0))?;
    socket.connect(to)?;
    socket.set_read_timeout(Some(PATIENCE))?;
    socket.send(b"x\n")?;
    let mut buffer = [0; 64];
    let length = socket.recv(&mut buffer)?;
    Ok(String::from_utf8_lossy(&buffer[..length]).trim().to_owned())
}

fn connection(to: SocketAddr) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&to, PATIENCE)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.write_all(b"x\n")?;
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    Ok(line.trim().to_owned())
}

/// Notes twice a second how many connections live, and how many have ended. They are opened one after the other, so that a
/// scheduler counts them.
fn keep(file: &str, to: &str, count: &str, between: &str) -> io::Result<()> {
    let (to, began): (SocketAddr, _) = (parsed(to)?, Instant::now());
    let (mut all, between) = (Vec::new(), parsed(between)?);
    for _ in 0..parsed(count)? {
        pause(between);
        let heard = Arc::new(AtomicU64::new(u64::MAX));
        let uptime = std::fs::read_to_string("/proc/uptime")?;
        all.push((uptime.split(' ').next().unwrap_or_default().to_owned(), heard.clone()));
        let Ok(mut stream) = TcpStream::connect_timeout(&to, PATIENCE) else { continue };
        let now = move || began.elapsed().as_millis() as u64;
        if said(&mut stream).is_err() {
            continue;
        }
        heard.store(now(), Ordering::Relaxed);
        Builder::new().stack_size(STACK).spawn(move || {
            while said(&mut stream).is_ok() {
                heard.store(now(), Ordering::Relaxed);
                pause(PERIOD_MS);
            }
            heard.store(u64::MAX, Ordering::Relaxed);
        })?;
    }
    loop {
        let now = began.elapsed().as_millis() as u64;
        let heard = || all.iter().map(|(_, heard)| heard.load(Ordering::Relaxed));
        let ended = heard().filter(|at| *at == u64::MAX).count();
        let lives = |at: u64| at != u64::MAX && at + FRESH_MS > now;
        let live = heard().filter(|at| lives(*at)).count();
        let one = |(opened, heard): &(String, Arc<AtomicU64>)| {
            format!("{opened} {}\n", if lives(heard.load(Ordering::Relaxed)) { "lives" } else { "ended" })
        };
        let each: String = all.iter().map(one).collect();
        for (name, text) in [(format!("{file}.each"), each), (file.to_owned(), format!("{live} {ended}\n"))] {
            let fresh = format!("{name}.new");
            std::fs::write(&fresh, text)?;
            std::fs::rename(fresh, name)?;
        }
        pause(PERIOD_MS);
    }
}

/// Sends `count` established TCP connections with direct routing to the backup sync daemons, in version 1 of the kernel's
/// sync protocol. Opening that many real connections would take an emulated machine too long.
fn announce(id: &str, service: &str, server: &str, count: &str) -> io::Result<()> {
    const PER_DATAGRAM: u32 = 32;
    let (id, service, server, count): (u8, SocketAddrV4, SocketAddrV4, u32) =
        (parsed(id)?, parsed(service)?, parsed(server)?, parsed(count)?);
    // Family, protocol, length, flags, state and client port; other ports; mark and timeout; addresses.
    let mut entry = vec![0, 6, 0, 36, 0, 0, 0, 3, 0, 1, 0x80, 0];
    entry.extend([service.port().to_be_bytes(), server.port().to_be_bytes()].concat());
    entry.extend([[0; 4], 3600u32.to_be_bytes(), [0; 4], service.ip().octets(), server.ip().octets()].concat());
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    for first in (0..count).step_by(PER_DATAGRAM as usize) {
        let entries = PER_DATAGRAM.min(count - first);
        let mut datagram = [[0, id], (8 + 36 * entries as u16).to_be_bytes(), [entries as u8, 1], [0, 0]].concat();
        for client in first..first + entries {
            // An address in 100.64.0.0/10.
            entry[24..28].copy_from_slice(&(0x6440_0000 + client).to_be_bytes());
            datagram.extend_from_slice(&entry);
        }
        socket.send_to(&datagram, "224.0.0.81:8848")?;
        // Pausing keeps the receiver's socket buffer from overflowing.
        if first % (8 * PER_DATAGRAM) == 0 {
            pause(2);
        }
    }
    Ok(())
}

/// One line, and its answer.
fn said(stream: &mut TcpStream) -> io::Result<()> {
    stream.write_all(b"x\n")?;
    if stream.read(&mut [0; 64])? == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
}
