//! Requests of strangers, and their answers.

use super::body::Answer;
use super::clients::{CLIENTS_MAX, Client, Clients};
use super::daemon::Daemon;
use super::fleet::Fleet;
use super::live::{self, Pages};
use super::metrics::metrics;
use super::{WebOptions, page};
use crate::view::named;
use hearth_control::{Health, RunState, Status};
use hearth_runtime::stop_marker;
use hyper::body::{Bytes, Incoming};
use hyper::header::{self, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{Semaphore, mpsc};

/// Browsers that may follow the page at once.
const WATCHERS: usize = 192;
/// A client has so long to say what it wants.
const PATIENCE: Duration = Duration::from_secs(10);
/// A silent stream says so often that it lives: page.js takes one that says nothing for a dead node. It ends after so many
/// pieces, and the browser comes back by itself.
const BEAT: Duration = Duration::from_secs(4);
const PIECES: usize = 10_000;

const HTML: &str = "text/html; charset=utf-8";
const TEXT: &str = "text/plain; charset=utf-8";
const JSON: &str = "application/json";
/// Nothing but this server's own files, and no frame around the page.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

struct Site {
    socket: PathBuf,
    daemon: Daemon,
    names: Vec<String>,
    fleet: Fleet,
    pages: Pages,
    watchers: Arc<Semaphore>,
}

/// Listens everywhere that it should, and answers for ever.
pub(crate) async fn serve(socket: &Path, options: WebOptions) -> io::Result<()> {
    let mut listeners = Vec::new();
    for address in &options.listen {
        let listener = listen(*address);
        listeners.push(listener.map_err(|error| io::Error::new(error.kind(), format!("{address}: {error}")))?);
    }
    let fleet = Fleet::follow(options.cluster)?;
    for listener in &listeners {
        // Port 0 means any.
        eprintln!("hearth: http://{}/", listener.local_addr()?);
    }
    let daemon = Daemon::start(socket.to_owned());
    let site = Arc::new(Site {
        pages: Pages::follow(socket.to_owned(), daemon.clone(), fleet.clone()),
        socket: socket.to_owned(),
        fleet,
        daemon,
        names: options.name,
        watchers: Arc::new(Semaphore::new(WATCHERS)),
    });
    let clients = Clients::new()?;
    let accepting = listeners.into_iter().map(|listener| tokio::spawn(accept(listener, site.clone(), clients.clone())));
    for task in accepting.collect::<Vec<_>>() {
        task.await.map_err(io::Error::other)?;
    }
    Ok(())
}

/// Listens with a long queue. A client that finds the queue full has to repeat its SYN a second later.
fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(CLIENTS_MAX)
}

async fn accept(listener: TcpListener, site: Arc<Site>, clients: Arc<Clients>) {
    let on_loopback = listener.local_addr().is_ok_and(|address| address.ip().is_loopback());
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // Out of descriptors: those that are here end within their patience.
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        let (site, client) = (site.clone(), clients.admit().await);
        tokio::spawn(async move {
            tokio::select! {
                () = talk(stream, &site, &client, on_loopback) => {}
                () = client.evicted() => {}
            }
        });
    }
}

async fn talk(stream: TcpStream, site: &Site, client: &Client, on_loopback: bool) {
    let service = hyper::service::service_fn(move |request: Request<Incoming>| async move {
        client.set_busy();
        let response = site.answer(&request, on_loopback).await;
        if !matches!(response.body(), Answer::Live(_)) {
            client.set_idle();
        }
        Ok::<_, Infallible>(response)
    });
    let mut http = hyper::server::conn::http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(PATIENCE).max_buf_size(16 << 10);
    // A health check may close its sending side right after the request.
    http.half_close(true);
    // A client that breaks off is no news.
    let _ = http.serve_connection(TokioIo::new(stream), service).await;
}

impl Site {
    async fn answer(&self, request: &Request<Incoming>, on_loopback: bool) -> Response<Answer> {
        if on_loopback && !self.is_own_name(request) {
            let text = "Unknown host name. Start `hearth web` with --name NAME, or use the IP address.\n";
            return answer(StatusCode::MISDIRECTED_REQUEST, TEXT, text.to_owned());
        }
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            let mut refusal = answer(StatusCode::METHOD_NOT_ALLOWED, TEXT, "This server is read-only.\n".to_owned());
            refusal.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, HEAD"));
            return refusal;
        }
        let path = request.uri().path();
        match path {
            "/" => {
                let view = live::current(&self.daemon, &self.fleet).await;
                answer(StatusCode::OK, HTML, page::document(page::main(&view).as_str()))
            }
            "/events" => self.events(),
            "/page.css" => answer(StatusCode::OK, "text/css", include_str!("page.css").to_owned()),
            "/page.js" => answer(StatusCode::OK, "text/javascript", include_str!("page.js").to_owned()),
            "/metrics" => {
                let status = self.daemon.status().await;
                let text = metrics(status.as_deref().ok(), stop_marker::is_stopped(&self.socket));
                answer(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", text)
            }
            "/status.json" => match self.daemon.status().await {
                Ok(status) => answer(StatusCode::OK, JSON, serde_json::to_string(&*status).unwrap_or_default()),
                Err(trouble) => answer(StatusCode::SERVICE_UNAVAILABLE, TEXT, trouble + "\n"),
            },
            "/health" => verdict(self.daemon.status().await.map(|status| health(&status))),
            _ => match path.strip_prefix("/owner/").and_then(decoded) {
                Some(group) => verdict(self.daemon.status().await.map(|status| owner(&status, &group))),
                None => answer(StatusCode::NOT_FOUND, TEXT, NOT_FOUND.to_owned()),
            },
        }
    }

    /// Whether the browser means this server. A page of a stranger whose name leads to 127.0.0.1 could read it otherwise.
    fn is_own_name(&self, request: &Request<Incoming>) -> bool {
        let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
        host.is_none_or(|host| is_own_name(host, &self.names))
    }

    fn events(&self) -> Response<Answer> {
        let Ok(seat) = self.watchers.clone().try_acquire_owned() else {
            return answer(
                StatusCode::SERVICE_UNAVAILABLE,
                TEXT,
                format!("The limit of {WATCHERS} live pages has been reached.\n"),
            );
        };
        let (sender, pieces) = mpsc::channel(1);
        let mut pages = self.pages.subscribe();
        let (daemon, fleet) = (self.daemon.clone(), self.fleet.clone());
        tokio::spawn(async move {
            // Newlines would end the event; between elements and words a space means the same.
            let event = |page: &str| format!("data: {}\n\n", page.replace(['\n', '\r'], " "));
            let first = event(&live::rendered(&live::current(&daemon, &fleet).await));
            if sender.send(Bytes::from(first)).await.is_err() {
                return;
            }
            for _ in 0..PIECES {
                let piece = match tokio::time::timeout(BEAT, pages.changed()).await {
                    Ok(Ok(())) => event(&pages.borrow_and_update()),
                    Ok(Err(_)) => break,
                    // A comment would reach the browser, but not its script.
                    Err(_) => "event: beat\ndata: 1\n\n".to_owned(),
                };
                if sender.send(Bytes::from(piece)).await.is_err() {
                    break;
                }
            }
            drop(seat);
        });
        let mut stream = answer(StatusCode::OK, "text/event-stream", String::new());
        *stream.body_mut() = Answer::Live(pieces);
        stream
    }
}

const NOT_FOUND: &str = "Not found. Available paths: / (page), /metrics, /health, /owner/GROUP, /status.json\n";

fn answer(code: StatusCode, kind: &'static str, text: String) -> Response<Answer> {
    let mut answer = Response::new(Answer::from(text));
    *answer.status_mut() = code;
    for (name, value) in [
        (header::CONTENT_TYPE, kind),
        (header::CACHE_CONTROL, "no-store"),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
    ] {
        answer.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    answer
}

/// 200 for yes, 404 for what does not exist, 503 for no, and where nobody knows.
fn verdict(answered: Result<(StatusCode, String), String>) -> Response<Answer> {
    let (code, text) = answered.unwrap_or_else(|trouble| (StatusCode::SERVICE_UNAVAILABLE, trouble));
    answer(code, TEXT, text + "\n")
}

/// Whether all that should run does.
fn health(status: &Status) -> (StatusCode, String) {
    // A group on its way is no failure yet, and does not run.
    let moves = status.groups.iter().any(|group| matches!(group.state, RunState::Starting | RunState::Stopping));
    let serves = matches!(status.health, Health::Ok | Health::Degraded) && !moves;
    let code = if serves { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (code, format!("{}: {}", status.health, status.summary))
}

/// Whether a group runs on this node.
fn owner(status: &Status, name: &str) -> (StatusCode, String) {
    let found = named(status, name);
    let [group] = found[..] else {
        let text = if found.is_empty() { "there is no group" } else { "there are several groups" };
        return (StatusCode::NOT_FOUND, format!("{text} {name}"));
    };
    let place = group.node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
    let is_here = group.state == RunState::Started && group.node.as_ref() == Some(&status.local);
    let code = if is_here { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (code, format!("{} is {}{place}", group.id, group.state))
}

fn is_own_name(host: &str, names: &[String]) -> bool {
    let (name, port) = host.rsplit_once(':').unwrap_or((host, ""));
    let name = if port.bytes().all(|byte| byte.is_ascii_digit()) { name } else { host };
    let name = name.trim_matches(['[', ']']);
    name.eq_ignore_ascii_case("localhost")
        || [name, host].iter().any(|text| text.parse::<IpAddr>().is_ok())
        || names.iter().any(|own| own.eq_ignore_ascii_case(name))
}

/// A path with its %-signs read; none for one that is no text.
fn decoded(path: &str) -> Option<String> {
    let (mut bytes, mut rest) = (Vec::new(), path.bytes());
    while let Some(byte) = rest.next() {
        let mut digit = || rest.next().and_then(|digit| (digit as char).to_digit(16));
        bytes.push(if byte == b'%' { (digit()? * 16 + digit()?) as u8 } else { byte });
    }
    String::from_utf8(bytes).ok().filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_control::GroupView;

    #[test]
    fn a_stranger_s_name_for_loopback_is_refused() {
        let names = ["status.example.org".to_owned()];
        for own in ["localhost", "LOCALHOST:6694", "127.0.0.1:6694", "[::1]:6694", "::1", "status.example.org:80"] {
            assert!(is_own_name(own, &names), "{own}");
        }
        for strange in ["evil.example", "localhost.evil.example:6694", "status.example.org.evil.example", ""] {
            assert!(!is_own_name(strange, &names), "{strange}");
        }
    }

    #[test]
    fn a_group_is_served_by_the_node_on_which_it_has_started() {
        let group = |id: &str, state: &str, node: &str| GroupView {
            id: id.into(),
            state: state.into(),
            node: Some(node.into()),
            preferred: Vec::new(),
            resources: vec![id.into(), "apache2".into()],
            reason: String::new(),
            asked: Vec::new(),
            health: None,
            name: None,
            standbys: None,
            losses: Vec::new(),
        };
        let groups = vec![
            group("10.0.0.5/24", "started", "a"),
            group("10.0.0.50/24", "started", "b"),
            group("db", "starting", "a"),
        ];
        let status = Status { local: "a".into(), groups, ..Status::default() };
        let known = [("10.0.0.5/24", 200), ("10.0.0.5", 200), ("10.0.0.50", 503), ("db", 503), ("d", 503)];
        // An address without a group is not served, and two groups have apache2.
        let unknown = [("10.0.0.", 404), ("10.0.0.0", 404), ("0.0.0.5", 404), ("apache2", 404), ("ldap", 404)];
        for (name, code) in known.into_iter().chain(unknown) {
            assert_eq!(owner(&status, name).0.as_u16(), code, "{name}");
        }
        assert_eq!(decoded("10.0.0.5%2F24").as_deref(), Some("10.0.0.5/24"));
        assert_eq!(decoded("%f"), None);
    }
}
