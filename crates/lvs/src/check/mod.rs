//! Looks at real servers: one question, one answer, and in a few words what is wrong.

mod agent;
mod dns;
mod greeting;
mod http;
mod mysql;
mod pattern;
mod ping;
mod text;
mod udp;

use hearth_agents::cancel::Cancel;
use hearth_agents::http::tls;
use hearth_agents::process::{self, Ending, Invocation};
use hearth_director::balance::{Check, Http, Question};
use nix::ifaddrs::getifaddrs;
use pattern::Pattern;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

pub use pattern::pattern_fault;

/// Most of an answer that is read.
const ANSWER_MAX: usize = 64 * 1024;
/// How long a program may take to end when it was told to.
const GRACE: Duration = Duration::from_secs(1);
/// As often as ldirectord follows.
const REDIRECTS_MAX: usize = 7;
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// What is wrong, in a few words; `Ok`: nothing.
pub type Verdict = Result<(), String>;

/// Asks real servers. Any number of questions may be open side by side. Needs a tokio runtime with time and I/O.
#[derive(Default)]
pub struct Checker {
    /// Virtual addresses: whoever asks from one of them is answered by the real server to itself.
    virtuals: Vec<IpAddr>,
}

impl Checker {
    /// One that never asks from any of those addresses.
    pub fn new(virtuals: Vec<IpAddr>) -> Checker {
        Checker { virtuals }
    }

    /// Makes one check. It ends within the times of its pace.
    pub async fn look(&self, check: &Check) -> Verdict {
        let pace = check.pace;
        match &check.question {
            Question::Nothing => Ok(()),
            Question::Off => Err("disabled in the configuration".into()),
            Question::Ping => ping::ask(check.ip, pace.connect).await,
            Question::Datagram => self.datagram(check).await,
            Question::Dns { name, expect, over_tcp: false } => self.dns_over_udp(check, name, expect.as_deref()).await,
            Question::Text { send, pattern, over_tcp: false } => {
                let pattern = Pattern::new(pattern.as_deref().unwrap_or_default())?;
                let accept = |datagram: &[u8]| text::check_datagram(datagram, &pattern);
                udp::exchange(&self.connect_udp(check).await?, send.as_bytes(), pace.answer, accept).await.map(drop)
            }
            Question::Command { program, arguments } => {
                command(program, arguments, pace.connect.max(pace.answer)).await
            }
            Question::Http(page) => self.page(check, page).await,
            _ => within(pace.answer, talk(self.connect(check, check.port).await?, check)).await,
        }
    }

    /// Queries a name server over UDP, and again over TCP if the expected record may have been cut off.
    async fn dns_over_udp(&self, check: &Check, name: &str, expect: Option<&str>) -> Verdict {
        let (socket, query) = (self.connect_udp(check).await?, dns::build_query(name, expect)?);
        let response = udp::exchange(&socket, &query, check.pace.answer, dns::check_header).await?;
        let verdict = dns::evaluate(&response, name, expect);
        if verdict.is_ok() || !dns::is_truncated(&response) {
            return verdict;
        }
        within(check.pace.answer, dns::over_tcp(self.connect(check, check.port).await?, name, expect)).await
    }

    /// A page, also where the first answers only say where it is.
    async fn page(&self, check: &Check, page: &Http) -> Verdict {
        let (mut page, mut port) = (page.clone(), check.port);
        for _ in 0..=REDIRECTS_MAX {
            let (stream, to) = (self.connect(check, port).await?, SocketAddr::new(check.ip, port));
            match within(check.pace.answer, http::fetch(stream, &page, to)).await? {
                None => return Ok(()),
                Some(next) => (page, port) = next,
            }
        }
        Err(format!("more than {REDIRECTS_MAX} redirects"))
    }

    async fn connect(&self, check: &Check, port: u16) -> Result<TcpStream, String> {
        let to = SocketAddr::new(check.ip, port);
        let open = || -> io::Result<TcpSocket> {
            let socket = if to.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
            if let Some(source) = self.source(check.ip) {
                socket.bind(SocketAddr::new(source, 0))?;
            }
            Ok(socket)
        };
        let socket = open().map_err(|error| plain(&error))?;
        match timeout(check.pace.connect, socket.connect(to)).await {
            Ok(done) => done.map_err(|error| plain(&error)),
            Err(_) => Err(format!("no response within {}", span(check.pace.connect))),
        }
    }

    /// The address to ask from, where the kernel would take a virtual one.
    fn source(&self, to: IpAddr) -> Option<IpAddr> {
        if self.virtuals.is_empty() || to.is_loopback() {
            return None;
        }
        let any = if to.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
        let socket = UdpSocket::bind(any).ok()?;
        // Sends nothing: it asks the kernel for a route.
        socket.connect((to, 9)).ok()?;
        let usual = socket.local_addr().ok()?.ip();
        if !self.virtuals.contains(&usual) {
            return None;
        }
        let all: Vec<_> = getifaddrs().ok()?.filter_map(|one| Some((one.interface_name.clone(), ip(&one)?))).collect();
        let (interface, _) = all.iter().find(|(_, ip)| *ip == usual)?;
        let own = |ip: &IpAddr| ip.is_ipv4() == to.is_ipv4() && !self.virtuals.contains(ip) && !is_link_local(*ip);
        all.iter().find(|(name, ip)| name == interface && own(ip)).map(|(_, ip)| *ip)
    }

    async fn connect_udp(&self, check: &Check) -> Result<tokio::net::UdpSocket, String> {
        let source = self.source(check.ip).map_or_else(|| any(check.ip), |ip| SocketAddr::new(ip, 0));
        let socket = tokio::net::UdpSocket::bind(source).await.map_err(|error| plain(&error))?;
        socket.connect((check.ip, check.port)).await.map_err(|error| plain(&error))?;
        Ok(socket)
    }

    /// UDP has no connection: a machine that lives and does not refuse the port is taken for good.
    async fn datagram(&self, check: &Check) -> Verdict {
        let socket = self.connect_udp(check).await?;
        socket.send(&[]).await.map_err(|error| plain(&error))?;
        ping::ask(check.ip, check.pace.connect).await?;
        // What the machine said to the datagram came before its answer to the ping.
        match socket.take_error() {
            Ok(Some(error)) if error.kind() == ErrorKind::ConnectionRefused => Err(plain(&error)),
            _ => Ok(()),
        }
    }
}

/// Fails if `exchange` takes longer than `limit`.
async fn within<T>(limit: Duration, exchange: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    timeout(limit, exchange).await.unwrap_or_else(|_| Err(format!("no response within {}", span(limit))))
}

fn any(like: IpAddr) -> SocketAddr {
    let any = if like.is_ipv4() { IpAddr::from([0; 4]) } else { IpAddr::from([0; 16]) };
    SocketAddr::new(any, 0)
}

fn is_link_local(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
}

fn ip(entry: &nix::ifaddrs::InterfaceAddress) -> Option<IpAddr> {
    let address = entry.address.as_ref()?;
    let four = address.as_sockaddr_in().map(|four| IpAddr::V4(four.ip()));
    four.or_else(|| address.as_sockaddr_in6().map(|six| IpAddr::V6(six.ip())))
}

async fn talk(stream: TcpStream, check: &Check) -> Verdict {
    match &check.question {
        Question::Tls => tls::probe(stream).await.map_err(|error| plain(&error)),
        Question::Dns { name, expect, .. } => dns::over_tcp(stream, name, expect.as_deref()).await,
        Question::Greeting(protocol) => greeting::listen(stream, *protocol).await,
        Question::Text { send, pattern, .. } => text::over_tcp(stream, send, pattern.as_deref()).await,
        _ => Ok(()),
    }
}

/// Runs a program: 0 is good.
pub async fn command(program: &str, arguments: &[String], limit: Duration) -> Verdict {
    let invocation = Invocation {
        program: program.into(),
        args: arguments.iter().map(Into::into).collect(),
        env: vec![("PATH".into(), PATH.into())],
        stdin: None,
        timeout: limit,
        grace: GRACE,
    };
    let finished = process::run(&invocation, Cancel::never()).await.map_err(|error| error.to_string())?;
    let said = finished.said.lines().last().map(|line| format!(": {line}")).unwrap_or_default();
    match finished.ending {
        Ending::Exited(0) => Ok(()),
        Ending::Exited(code) => Err(format!("the check program exited with {code}{said}")),
        Ending::Signalled(signal) => Err(format!("the check program was killed by signal {signal}")),
        Ending::TimedOut { .. } | Ending::Cancelled => {
            Err(format!("the check program took longer than {}", span(limit)))
        }
    }
}

/// Reads until `is_whole` says so, the end, or the most that is read.
async fn read_until(
    stream: &mut (impl AsyncRead + Unpin),
    mut is_whole: impl FnMut(&[u8]) -> bool,
) -> io::Result<Vec<u8>> {
    let mut answer = Vec::new();
    while answer.len() < ANSWER_MAX && !is_whole(&answer) {
        let mut buffer = [0; 4096];
        let count = stream.read(&mut buffer).await?;
        if count == 0 {
            break;
        }
        answer.extend_from_slice(&buffer[..count]);
    }
    Ok(answer)
}

fn plain(error: &io::Error) -> String {
    match error.kind() {
        ErrorKind::ConnectionRefused => "connection refused".into(),
        ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => "the server closed the connection".into(),
        ErrorKind::HostUnreachable => "host unreachable (no route, or no ARP reply)".into(),
        ErrorKind::NetworkUnreachable => "network unreachable".into(),
        ErrorKind::TimedOut => "silent".into(),
        _ => error.to_string(),
    }
}

fn span(span: Duration) -> String {
    hearth_agents::runner::span(span)
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_director::balance::Pace;

    /// Harm: a service of UDP that had ended went on getting its share of the clients.
    #[test]
    #[ignore = "needs root: ./run test"]
    fn a_port_of_udp_that_is_refused_is_out() {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let (ip, port, long) =
            (IpAddr::from([127, 0, 0, 1]), socket.local_addr().unwrap().port(), Duration::from_secs(60));
        let pace = Pace { every: long, connect: long, answer: long, fall: 1, rise: 1 };
        let check = Check { ip, port, question: Question::Datagram, pace };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let look = || runtime.block_on(Checker::default().look(&check));
        assert_eq!(look(), Ok(()));
        drop(socket);
        assert_eq!(look(), Err("connection refused".into()));
    }
}
