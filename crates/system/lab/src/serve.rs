//! The lab's test service: a UDP echo and an HTTP page, both of which contain the host name.

use crate::options::option_value;
use anyhow::Context;
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrIn, SockaddrIn6, recvmsg, sendmsg, setsockopt,
    sockopt::{Ipv4PacketInfo, Ipv6RecvPacketInfo, Ipv6V6Only},
};
use std::ffi::OsString;
use std::io::{BufRead, BufReader, IoSlice, IoSliceMut, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

/// Runs the service forever. With `--daemon --pidfile FILE`, starts it in the background and returns when it is ready.
pub(crate) fn run(args: &[OsString]) -> anyhow::Result<()> {
    if args.iter().any(|arg| arg == "--daemon") {
        return start_daemon(args);
    }

    let name = nix::unistd::gethostname()?.to_string_lossy().into_owned();
    if let Some(port) = parse_port(args, "--http")? {
        let listener = TcpListener::bind(("::", port)).with_context(|| format!("TCP port {port}"))?;
        let name = name.clone();
        std::thread::spawn(move || serve_http(&listener, &name));
    }

    let port = parse_port(args, "--udp")?.context("--udp is missing")?;
    let socket = UdpSocket::bind(("0.0.0.0", port)).with_context(|| format!("UDP port {port}"))?;
    setsockopt(&socket, Ipv4PacketInfo, &true)?;
    // If the kernel has no IPv6, no client can use it either.
    if let Ok(socket) = bind_v6(port) {
        let name = name.clone();
        std::thread::spawn(move || echo_v6(&socket, &name));
    }

    println!("ready");
    std::io::stdout().flush()?;
    echo(&socket, &name)
}

fn parse_port(args: &[OsString], name: &str) -> anyhow::Result<Option<u16>> {
    let Some(arg) = option_value(args, name) else { return Ok(None) };
    arg.to_string_lossy().parse().map(Some).with_context(|| format!("{name} needs a port"))
}

fn start_daemon(args: &[OsString]) -> anyhow::Result<()> {
    let pidfile = PathBuf::from(option_value(args, "--pidfile").context("--pidfile is missing")?);
    let mut child = Command::new(std::env::current_exe()?);
    // Repeat the arguments that precede `serve`, such as the subcommand that selects the helper.
    let serve_arg_count = args.len() + 1;
    let all_args: Vec<OsString> = std::env::args_os().skip(1).collect();
    child.args(&all_args[..all_args.len() - serve_arg_count]).arg("serve");
    for name in ["--udp", "--http"] {
        if let Some(port) = option_value(args, name) {
            child.arg(name).arg(port);
        }
    }

    child.process_group(0).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = child.spawn()?;
    let mut line = String::new();
    BufReader::new(child.stdout.take().context("no pipe")?).read_line(&mut line)?;
    if line.trim() != "ready" {
        let output = child.wait_with_output()?;
        anyhow::bail!("the service did not start: {}", String::from_utf8_lossy(&output.stderr).trim());
    }

    std::fs::write(pidfile, format!("{}\n", child.id()))?;
    Ok(())
}

/// Answers each datagram with its payload followed by `name`. The response is sent from the address that received the
/// request, so none is sent if that address has been removed meanwhile.
fn echo(socket: &UdpSocket, name: &str) -> anyhow::Result<()> {
    loop {
        let mut buffer = [0; 512];
        let mut control_buffer = nix::cmsg_space!(nix::libc::in_pktinfo);
        let mut buffers = [IoSliceMut::new(&mut buffer)];
        let message =
            recvmsg::<SockaddrIn>(socket.as_raw_fd(), &mut buffers, Some(&mut control_buffer), MsgFlags::empty());
        // An error caused by an earlier undeliverable response must not stop the service.
        let Ok(message) = message else { continue };

        let (length, from) = (message.bytes, message.address);
        let packet_info = message.cmsgs()?.find_map(|control| match control {
            ControlMessageOwned::Ipv4PacketInfo(info) => Some(info),
            _ => None,
        });
        let (Some(from), Some(packet_info)) = (from, packet_info) else { continue };

        let mut response = buffer[..length].to_vec();
        response.extend_from_slice(name.as_bytes());
        let source = nix::libc::in_pktinfo {
            ipi_ifindex: 0,
            ipi_spec_dst: packet_info.ipi_addr,
            ipi_addr: packet_info.ipi_addr,
        };
        let controls = [ControlMessage::Ipv4PacketInfo(&source)];
        let _ = sendmsg(socket.as_raw_fd(), &[IoSlice::new(&response)], &controls, MsgFlags::empty(), Some(&from));
    }
}

fn bind_v6(port: u16) -> std::io::Result<UdpSocket> {
    let socket = socket2::Socket::new(socket2::Domain::IPV6, socket2::Type::DGRAM, None)?;
    setsockopt(&socket, Ipv6V6Only, &true)?;
    setsockopt(&socket, Ipv6RecvPacketInfo, &true)?;
    socket.bind(&std::net::SocketAddr::from((std::net::Ipv6Addr::UNSPECIFIED, port)).into())?;
    Ok(socket.into())
}

/// Answers IPv6 datagrams in the same way as [`echo`].
fn echo_v6(socket: &UdpSocket, name: &str) {
    loop {
        let mut buffer = [0; 512];
        let mut control_buffer = nix::cmsg_space!(nix::libc::in6_pktinfo);
        let mut buffers = [IoSliceMut::new(&mut buffer)];
        let message =
            recvmsg::<SockaddrIn6>(socket.as_raw_fd(), &mut buffers, Some(&mut control_buffer), MsgFlags::empty());
        let Ok(message) = message else { continue };

        let (length, from) = (message.bytes, message.address);
        let packet_info = message.cmsgs().ok().and_then(|mut controls| {
            controls.find_map(|control| match control {
                ControlMessageOwned::Ipv6PacketInfo(info) => Some(info),
                _ => None,
            })
        });
        let (Some(from), Some(packet_info)) = (from, packet_info) else { continue };

        let mut response = buffer[..length].to_vec();
        response.extend_from_slice(name.as_bytes());
        let source = nix::libc::in6_pktinfo { ipi6_addr: packet_info.ipi6_addr, ipi6_ifindex: 0 };
        let controls = [ControlMessage::Ipv6PacketInfo(&source)];
        let _ = sendmsg(socket.as_raw_fd(), &[IoSlice::new(&response)], &controls, MsgFlags::empty(), Some(&from));
    }
}

fn serve_http(listener: &TcpListener, name: &str) {
    for stream in listener.incoming().flatten() {
        // An error on one connection must not affect the next.
        let _ = send_page(stream, name);
    }
}

fn send_page(mut stream: TcpStream, name: &str) -> std::io::Result<()> {
    stream.set_read_timeout(Some(Duration::from_secs(1)))?;
    let mut line = String::new();
    BufReader::new(stream.try_clone()?).read_line(&mut line)?;
    let body = format!("This page comes from machine {name}.\n");
    let length = body.len();
    write!(stream, "HTTP/1.0 200 OK\r\nContent-Type: text/plain\r\nContent-Length: {length}\r\n\r\n{body}")
}
