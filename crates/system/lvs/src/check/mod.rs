//! Health checks of real servers. Each check sends one request, and describes a failure in a few words.

mod agent;
mod dns;
mod greeting;
mod http;
mod mysql;
mod pattern;
mod ping;
mod simple_tcp;
mod udp;

use anyhow::{Result, anyhow, bail};
use hearth_agents::cancel::Cancel;
use hearth_agents::http::tls;
use hearth_agents::process::{self, Invocation, Termination};
use hearth_agents::runner::format_duration;
use hearth_director::balance::{CheckKind, HttpCheck, ServerCheck};
use nix::ifaddrs::getifaddrs;
use pattern::ResponsePattern;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

pub use pattern::pattern_error;

/// The maximum number of bytes of a response that are read.
const MAX_RESPONSE_LEN: usize = 64 * 1024;
/// The time that a check program is given to exit after it has been signalled.
const KILL_GRACE_PERIOD: Duration = Duration::from_secs(1);
/// The maximum number of redirects, which is the same as in ldirectord.
const REDIRECTS_MAX: usize = 7;
const PROGRAM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// A runner of health checks. Any number of checks may run concurrently. Needs a tokio runtime with timers and I/O.
#[derive(Default)]
pub struct HealthChecker {
    /// The virtual IPs, which must not be the source of a check. A real server has them too, and would send its
    /// response to itself.
    virtual_ips: Vec<IpAddr>,
}

impl HealthChecker {
    /// Creates a checker that never uses one of `virtual_ips` as its source address.
    pub fn new(virtual_ips: Vec<IpAddr>) -> HealthChecker {
        HealthChecker { virtual_ips }
    }

    /// Runs one check, which ends within the check's connect and response timeouts.
    pub async fn run(&self, check: &ServerCheck) -> Result<()> {
        let timing = check.timing;
        match &check.kind {
            CheckKind::AlwaysUp => Ok(()),
            CheckKind::AlwaysDown => bail!("disabled in the configuration"),
            CheckKind::Ping => ping::ping(check.ip, timing.connect_timeout).await,
            CheckKind::Datagram => self.check_udp_port(check).await,
            CheckKind::Dns { name, expect, over_tcp: false } => self.dns_over_udp(check, name, expect.as_deref()).await,
            CheckKind::Text { send, pattern, over_tcp: false } => {
                let pattern = ResponsePattern::new(pattern.as_deref().unwrap_or_default())?;
                let accept = |datagram: &[u8]| simple_tcp::check_datagram(datagram, &pattern);
                udp::request_with_retries(
                    &self.connect_udp(check).await?,
                    send.as_bytes(),
                    timing.response_timeout,
                    accept,
                )
                .await
                .map(drop)
            }
            CheckKind::Command { program, arguments } => {
                run_check_program(program, arguments, timing.connect_timeout.max(timing.response_timeout)).await
            }
            CheckKind::Http(page) => self.check_http(check, page).await,
            _ => {
                with_timeout(timing.response_timeout, run_tcp_exchange(self.connect(check, check.port).await?, check))
                    .await
            }
        }
    }

    /// Queries a name server over UDP, and again over TCP if the expected record may have been cut off.
    async fn dns_over_udp(&self, check: &ServerCheck, name: &str, expect: Option<&str>) -> Result<()> {
        let (socket, query) = (self.connect_udp(check).await?, dns::build_query(name, expect)?);
        let response =
            udp::request_with_retries(&socket, &query, check.timing.response_timeout, dns::check_header).await?;
        let result = dns::evaluate_response(&response, name, expect);
        if result.is_ok() || !dns::is_truncated(&response) {
            return result;
        }
        with_timeout(
            check.timing.response_timeout,
            dns::query_over_tcp(self.connect(check, check.port).await?, name, expect),
        )
        .await
    }

    /// Fetches and checks a page, following redirects if necessary.
    async fn check_http(&self, check: &ServerCheck, first_page: &HttpCheck) -> Result<()> {
        let (mut page, mut port) = (first_page.clone(), check.port);
        for _ in 0..=REDIRECTS_MAX {
            let (stream, to) = (self.connect(check, port).await?, SocketAddr::new(check.ip, port));
            match with_timeout(check.timing.response_timeout, http::fetch_page(stream, &page, to)).await? {
                None => return Ok(()),
                Some(next) => (page, port) = next,
            }
        }
        bail!("more than {REDIRECTS_MAX} redirects")
    }

    async fn connect(&self, check: &ServerCheck, port: u16) -> Result<TcpStream> {
        let to = SocketAddr::new(check.ip, port);
        let open = || -> io::Result<TcpSocket> {
            let socket = if to.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
            if let Some(source) = self.source_address(check.ip) {
                socket.bind(SocketAddr::new(source, 0))?;
            }
            Ok(socket)
        };

        let socket = open().map_err(describe_error)?;
        with_timeout(check.timing.connect_timeout, async { socket.connect(to).await.map_err(describe_error) }).await
    }

    /// Returns a source address for reaching `to` if the kernel would choose a virtual IP. `None` leaves the choice to
    /// the kernel.
    fn source_address(&self, to: IpAddr) -> Option<IpAddr> {
        if self.virtual_ips.is_empty() || to.is_loopback() {
            return None;
        }

        let wildcard = if to.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
        let socket = UdpSocket::bind(wildcard).ok()?;
        // Connecting a UDP socket sends nothing, and only looks up the route.
        socket.connect((to, 9)).ok()?;
        let kernel_choice = socket.local_addr().ok()?.ip();
        if !self.virtual_ips.contains(&kernel_choice) {
            return None;
        }

        let addresses: Vec<_> = getifaddrs()
            .ok()?
            .filter_map(|entry| Some((entry.interface_name.clone(), interface_ip(&entry)?)))
            .collect();
        let (interface, _) = addresses.iter().find(|(_, ip)| *ip == kernel_choice)?;
        let is_permanent =
            |ip: &IpAddr| ip.is_ipv4() == to.is_ipv4() && !self.virtual_ips.contains(ip) && !is_link_local(*ip);
        addresses.iter().find(|(name, ip)| name == interface && is_permanent(ip)).map(|(_, ip)| *ip)
    }

    async fn connect_udp(&self, check: &ServerCheck) -> Result<tokio::net::UdpSocket> {
        let source =
            self.source_address(check.ip).map_or_else(|| wildcard_address(check.ip), |ip| SocketAddr::new(ip, 0));
        let socket = tokio::net::UdpSocket::bind(source).await.map_err(describe_error)?;
        socket.connect((check.ip, check.port)).await.map_err(describe_error)?;
        Ok(socket)
    }

    /// Checks a UDP port. UDP has no connections, so a host that answers a ping and does not refuse the port counts as
    /// healthy.
    async fn check_udp_port(&self, check: &ServerCheck) -> Result<()> {
        let socket = self.connect_udp(check).await?;
        socket.send(&[]).await.map_err(describe_error)?;
        ping::ping(check.ip, check.timing.connect_timeout).await?;
        // Any ICMP error for the datagram has arrived before the reply to the ping.
        match socket.take_error() {
            Ok(Some(error)) if error.kind() == ErrorKind::ConnectionRefused => Err(describe_error(error)),
            _ => Ok(()),
        }
    }
}

/// Fails if `exchange` takes longer than `limit`.
async fn with_timeout<T>(limit: Duration, exchange: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(limit, exchange).await.map_err(|_| no_response(limit))?
}

fn wildcard_address(ip: IpAddr) -> SocketAddr {
    let wildcard = if ip.is_ipv4() { IpAddr::from([0; 4]) } else { IpAddr::from([0; 16]) };
    SocketAddr::new(wildcard, 0)
}

fn is_link_local(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
}

fn interface_ip(entry: &nix::ifaddrs::InterfaceAddress) -> Option<IpAddr> {
    let address = entry.address.as_ref()?;
    let v4 = address.as_sockaddr_in().map(|v4| IpAddr::V4(v4.ip()));
    v4.or_else(|| address.as_sockaddr_in6().map(|v6| IpAddr::V6(v6.ip())))
}

async fn run_tcp_exchange(stream: TcpStream, check: &ServerCheck) -> Result<()> {
    match &check.kind {
        CheckKind::Tls => tls::probe(stream).await.map_err(describe_error),
        CheckKind::Dns { name, expect, .. } => dns::query_over_tcp(stream, name, expect.as_deref()).await,
        CheckKind::Greeting(protocol) => greeting::check_greeting(stream, *protocol).await,
        CheckKind::Text { send, pattern, .. } => simple_tcp::check_over_tcp(stream, send, pattern.as_deref()).await,
        _ => Ok(()),
    }
}

/// Runs a check program, which passes if it exits with 0 within `limit`.
pub async fn run_check_program(program: &str, arguments: &[String], limit: Duration) -> Result<()> {
    let invocation = Invocation {
        program: program.into(),
        args: arguments.iter().map(Into::into).collect(),
        env: vec![("PATH".into(), PROGRAM_PATH.into())],
        stdin: None,
        timeout: limit,
        grace: KILL_GRACE_PERIOD,
    };

    let finished = process::run(&invocation, Cancel::never()).await?;
    let last_line = finished.output.lines().last().map(|line| format!(": {line}")).unwrap_or_default();
    match finished.termination {
        Termination::Exited(0) => Ok(()),
        Termination::Exited(code) => bail!("the check program exited with {code}{last_line}"),
        Termination::Signalled(signal) => bail!("the check program was killed by signal {signal}"),
        Termination::TimedOut { .. } | Termination::Cancelled => {
            bail!("the check program took longer than {}", format_duration(limit))
        }
    }
}

/// Reads until `is_complete` returns true, the stream ends, or [`MAX_RESPONSE_LEN`] is reached.
async fn read_until(
    stream: &mut (impl AsyncRead + Unpin),
    mut is_complete: impl FnMut(&[u8]) -> bool,
) -> io::Result<Vec<u8>> {
    let mut response = Vec::new();
    while response.len() < MAX_RESPONSE_LEN && !is_complete(&response) {
        let mut buffer = [0; 4096];
        let count = stream.read(&mut buffer).await?;
        if count == 0 {
            break;
        }
        response.extend_from_slice(&buffer[..count]);
    }
    Ok(response)
}

/// Converts a socket error to the short text that the status shows for a real server.
fn describe_error(error: io::Error) -> anyhow::Error {
    match error.kind() {
        ErrorKind::ConnectionRefused => anyhow!("connection refused"),
        ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => anyhow!("the server closed the connection"),
        ErrorKind::HostUnreachable => anyhow!("host unreachable (no route, or no ARP reply)"),
        ErrorKind::NetworkUnreachable => anyhow!("network unreachable"),
        ErrorKind::TimedOut => anyhow!("silent"),
        _ => anyhow!("{error}"),
    }
}

fn no_response(limit: Duration) -> anyhow::Error {
    anyhow!("no response within {}", format_duration(limit))
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_director::balance::CheckTiming;

    /// Harm: a UDP service that has exited keeps receiving its share of the clients.
    #[test]
    #[ignore = "needs root: ./run test"]
    fn a_udp_server_whose_port_is_closed_fails_its_check() {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let (ip, port, timeout) =
            (IpAddr::from([127, 0, 0, 1]), socket.local_addr().unwrap().port(), Duration::from_secs(60));
        let timing =
            CheckTiming { interval: timeout, connect_timeout: timeout, response_timeout: timeout, fall: 1, rise: 1 };
        let check = ServerCheck { ip, port, kind: CheckKind::Datagram, timing };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let run_check = || runtime.block_on(HealthChecker::default().run(&check)).map_err(|error| format!("{error:#}"));
        assert_eq!(run_check(), Ok(()));
        drop(socket);
        assert_eq!(run_check(), Err("connection refused".into()));
    }
}
