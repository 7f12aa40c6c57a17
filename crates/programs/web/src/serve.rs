//! The HTTP server: accepts connections from untrusted clients and routes their requests.

use crate::body::ResponseBody;
use crate::clients::{ClientConnection, ConnectionLimiter, MAX_HTTP_CLIENTS};
use crate::daemon::{DaemonClient, DaemonError};
use crate::fleet::RemoteClusters;
use crate::live::{self, PagePublisher};
use crate::metrics::metrics;
use crate::page;
use hearth_api::{Health, RunState, Status};
use hearth_display::status::find_groups;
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

/// The maximum number of browsers that may receive live updates at the same time.
const MAX_LIVE_PAGES: usize = 192;
/// The time within which a client must send its request headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// The keepalive interval of an idle event stream. page.js treats a silent stream as a dead node.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(4);
/// The number of messages after which an event stream ends. The browser then reconnects by itself.
const MAX_STREAM_MESSAGES: usize = 10_000;

const CONTENT_TYPE_HTML: &str = "text/html; charset=utf-8";
const CONTENT_TYPE_TEXT: &str = "text/plain; charset=utf-8";
const CONTENT_TYPE_JSON: &str = "application/json";
/// The content security policy: the page may load only this server's files, and must not be embedded in a frame.
const CSP: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// The settings of the HTTP server.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// The addresses to listen on.
    pub addresses: Vec<SocketAddr>,
    /// The host names that are accepted on a loopback address, besides `localhost`.
    pub allowed_hosts: Vec<String>,
    /// The other clusters to show, each with its name and the URL of its server.
    pub clusters: Vec<(String, String)>,
}

/// The state that all connections share.
struct WebServer {
    socket: PathBuf,
    daemon: DaemonClient,
    allowed_hosts: Vec<String>,
    fleet: RemoteClusters,
    pages: PagePublisher,
    live_page_slots: Arc<Semaphore>,
}

/// Listens on all configured addresses, and serves requests forever.
///
/// # Errors
/// Fails if an address cannot be bound, or if the URL of a cluster is invalid.
pub async fn serve(socket: &Path, config: ServerConfig) -> io::Result<()> {
    let mut listeners = Vec::new();
    for address in &config.addresses {
        let listener = bind_listener(*address);
        listeners.push(listener.map_err(|error| io::Error::new(error.kind(), format!("{address}: {error}")))?);
    }

    let fleet = RemoteClusters::start_polling(config.clusters)?;
    for listener in &listeners {
        // Print the actual address, because the kernel chooses the port if port 0 was requested.
        eprintln!("hearth: http://{}/", listener.local_addr()?);
    }

    let daemon = DaemonClient::start(socket.to_owned());
    let server = Arc::new(WebServer {
        pages: PagePublisher::start(socket.to_owned(), daemon.clone(), fleet.clone()),
        socket: socket.to_owned(),
        fleet,
        daemon,
        allowed_hosts: config.allowed_hosts,
        live_page_slots: Arc::new(Semaphore::new(MAX_LIVE_PAGES)),
    });

    let clients = ConnectionLimiter::new()?;
    let accepting = listeners
        .into_iter()
        .map(|listener| tokio::spawn(accept_connections(listener, server.clone(), clients.clone())));
    for task in accepting.collect::<Vec<_>>() {
        task.await.map_err(io::Error::other)?;
    }
    Ok(())
}

/// Creates a TCP listener with a large backlog. If the backlog were full, a client would have to retransmit its SYN a
/// second later.
fn bind_listener(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(MAX_HTTP_CLIENTS)
}

async fn accept_connections(listener: TcpListener, server: Arc<WebServer>, clients: Arc<ConnectionLimiter>) {
    let on_loopback = listener.local_addr().is_ok_and(|address| address.ip().is_loopback());
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // The process has run out of file descriptors. Idle connections release theirs when the header timeout
            // expires.
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };

        let (server, client) = (server.clone(), clients.admit_connection().await);
        tokio::spawn(async move {
            tokio::select! {
                () = serve_connection(stream, &server, &client, on_loopback) => {}
                () = client.wait_for_eviction() => {}
            }
        });
    }
}

async fn serve_connection(stream: TcpStream, server: &WebServer, client: &ClientConnection, on_loopback: bool) {
    let service = hyper::service::service_fn(move |request: Request<Incoming>| async move {
        client.set_busy();
        let response = server.handle_request(&request, on_loopback).await;
        if !matches!(response.body(), ResponseBody::Stream(_)) {
            client.set_idle();
        }
        Ok::<_, Infallible>(response)
    });

    let mut http = hyper::server::conn::http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT).max_buf_size(16 << 10);
    // A health check may close its sending side right after the request.
    http.half_close(true);
    // A client that disconnects early is not worth reporting.
    let _ = http.serve_connection(TokioIo::new(stream), service).await;
}

impl WebServer {
    async fn handle_request(&self, request: &Request<Incoming>, on_loopback: bool) -> Response<ResponseBody> {
        if on_loopback && !self.has_allowed_host(request) {
            let text = "Unknown host name. Start `hearth web` with --name NAME, or use the IP address.\n";
            return text_response(StatusCode::MISDIRECTED_REQUEST, CONTENT_TYPE_TEXT, text.to_owned());
        }
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            let mut refusal = text_response(
                StatusCode::METHOD_NOT_ALLOWED,
                CONTENT_TYPE_TEXT,
                "This server is read-only.\n".to_owned(),
            );
            refusal.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, HEAD"));
            return refusal;
        }

        let path = request.uri().path();
        match path {
            "/" => {
                let view = live::current_view(&self.daemon, &self.fleet).await;
                text_response(
                    StatusCode::OK,
                    CONTENT_TYPE_HTML,
                    page::html_document(page::main_content(&view).as_str()),
                )
            }
            "/events" => self.event_stream(),
            "/page.css" => text_response(StatusCode::OK, "text/css", include_str!("page.css").to_owned()),
            "/page.js" => text_response(StatusCode::OK, "text/javascript", include_str!("page.js").to_owned()),
            "/metrics" => {
                let status = self.daemon.status().await;
                let text = metrics(status.as_deref().ok(), stop_marker::is_stopped(&self.socket));
                text_response(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", text)
            }
            "/status.json" => match self.daemon.status().await {
                Ok(status) => text_response(
                    StatusCode::OK,
                    CONTENT_TYPE_JSON,
                    serde_json::to_string(&*status).unwrap_or_default(),
                ),
                Err(error) => text_response(StatusCode::SERVICE_UNAVAILABLE, CONTENT_TYPE_TEXT, format!("{error}\n")),
            },
            "/health" => check_response(self.daemon.status().await.map(|status| check_health(&status))),
            _ => match path.strip_prefix("/owner/").and_then(percent_decode) {
                Some(group) => check_response(self.daemon.status().await.map(|status| check_owner(&status, &group))),
                None => text_response(StatusCode::NOT_FOUND, CONTENT_TYPE_TEXT, NOT_FOUND_BODY.to_owned()),
            },
        }
    }

    /// Returns true if the `Host` header is absent or names this server.
    ///
    /// This prevents DNS rebinding, in which an attacker's page reads the status through a host name that resolves to
    /// 127.0.0.1.
    fn has_allowed_host(&self, request: &Request<Incoming>) -> bool {
        let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
        host.is_none_or(|host| is_allowed_host(host, &self.allowed_hosts))
    }

    /// Starts a stream of server-sent events, each of which carries a new version of the page.
    fn event_stream(&self) -> Response<ResponseBody> {
        let Ok(slot) = self.live_page_slots.clone().try_acquire_owned() else {
            return text_response(
                StatusCode::SERVICE_UNAVAILABLE,
                CONTENT_TYPE_TEXT,
                format!("The limit of {MAX_LIVE_PAGES} live pages has been reached.\n"),
            );
        };

        let (sender, chunks) = mpsc::channel(1);
        let mut pages = self.pages.subscribe();
        let (daemon, fleet) = (self.daemon.clone(), self.fleet.clone());
        tokio::spawn(async move {
            // A newline would end the event. In HTML, a space has the same meaning.
            let event = |page: &str| format!("data: {}\n\n", page.replace(['\n', '\r'], " "));
            let first = event(&live::render_main(&live::current_view(&daemon, &fleet).await));
            if sender.send(Bytes::from(first)).await.is_err() {
                return;
            }

            for _ in 0..MAX_STREAM_MESSAGES {
                let chunk = match tokio::time::timeout(KEEPALIVE_INTERVAL, pages.changed()).await {
                    Ok(Ok(())) => event(&pages.borrow_and_update()),
                    Ok(Err(_)) => break,
                    // An SSE comment would reach the browser but not the script, so send a named event.
                    Err(_) => "event: beat\ndata: 1\n\n".to_owned(),
                };
                if sender.send(Bytes::from(chunk)).await.is_err() {
                    break;
                }
            }
            drop(slot);
        });

        let mut stream = text_response(StatusCode::OK, "text/event-stream", String::new());
        *stream.body_mut() = ResponseBody::Stream(chunks);
        stream
    }
}

const NOT_FOUND_BODY: &str = "Not found. Available paths: / (page), /metrics, /health, /owner/GROUP, /status.json\n";

fn text_response(code: StatusCode, content_type: &'static str, text: String) -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::from(text));
    *response.status_mut() = code;
    for (name, value) in [
        (header::CONTENT_TYPE, content_type),
        (header::CACHE_CONTROL, "no-store"),
        (header::CONTENT_SECURITY_POLICY, CSP),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Converts the result of a health or owner check to a plain-text response. The code is 503 if the status is not
/// available.
fn check_response(result: Result<(StatusCode, String), DaemonError>) -> Response<ResponseBody> {
    let (code, text) = result.unwrap_or_else(|error| (StatusCode::SERVICE_UNAVAILABLE, error.to_string()));
    text_response(code, CONTENT_TYPE_TEXT, text + "\n")
}

/// Returns 200 if every group that should be running is running, and otherwise 503.
fn check_health(status: &Status) -> (StatusCode, String) {
    // A group that is starting or stopping has not failed, but it is not serving clients either.
    let is_moving = status.groups.iter().any(|group| matches!(group.state, RunState::Starting | RunState::Stopping));
    let is_serving = matches!(status.health, Health::Ok | Health::Degraded) && !is_moving;
    let code = if is_serving { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (code, format!("{}: {}", status.health, status.summary))
}

/// Returns 200 if the group is running on this node, 503 if it is not or may have been taken over, and 404 if `name` does
/// not identify exactly one group.
fn check_owner(status: &Status, name: &str) -> (StatusCode, String) {
    let found = find_groups(status, name);
    let [group] = found[..] else {
        let text = if found.is_empty() { "there is no group" } else { "there are several groups" };
        return (StatusCode::NOT_FOUND, format!("{text} {name}"));
    };

    let location = group.node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
    let is_local_owner = group.state == RunState::Started && group.node.as_ref() == Some(&status.local);
    if is_local_owner && status.may_be_replaced {
        let text = format!("{} is still running here, but another node may have taken it over", group.id);
        return (StatusCode::SERVICE_UNAVAILABLE, text);
    }
    let code = if is_local_owner { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (code, format!("{} is {}{location}", group.id, group.state))
}

/// Returns true if `host` is `localhost`, an IP address or one of `allowed_hosts`, with or without a port.
fn is_allowed_host(host: &str, allowed_hosts: &[String]) -> bool {
    let (name, port) = host.rsplit_once(':').unwrap_or((host, ""));
    let name = if port.bytes().all(|byte| byte.is_ascii_digit()) { name } else { host };
    let name = name.trim_matches(['[', ']']);
    name.eq_ignore_ascii_case("localhost")
        || [name, host].iter().any(|text| text.parse::<IpAddr>().is_ok())
        || allowed_hosts.iter().any(|allowed| allowed.eq_ignore_ascii_case(name))
}

/// Decodes the percent escapes in a path. Returns `None` for an invalid escape, invalid UTF-8 or an empty result.
fn percent_decode(path: &str) -> Option<String> {
    let (mut bytes, mut input) = (Vec::new(), path.bytes());
    while let Some(byte) = input.next() {
        let mut digit = || input.next().and_then(|digit| (digit as char).to_digit(16));
        bytes.push(if byte == b'%' { (digit()? * 16 + digit()?) as u8 } else { byte });
    }
    String::from_utf8(bytes).ok().filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_api::GroupView;

    #[test]
    fn unknown_host_name_is_refused_on_loopback() {
        let allowed_hosts = ["status.example.org".to_owned()];
        for allowed in ["localhost", "LOCALHOST:6694", "127.0.0.1:6694", "[::1]:6694", "::1", "status.example.org:80"] {
            assert!(is_allowed_host(allowed, &allowed_hosts), "{allowed}");
        }
        for foreign in ["evil.example", "localhost.evil.example:6694", "status.example.org.evil.example", ""] {
            assert!(!is_allowed_host(foreign, &allowed_hosts), "{foreign}");
        }
    }

    #[test]
    fn owner_check_succeeds_only_where_the_group_has_started() {
        let group = |id: &str, state: &str, node: &str| GroupView {
            id: id.into(),
            state: state.into(),
            node: Some(node.into()),
            preferred: Vec::new(),
            resources: vec![id.into(), "apache2".into()],
            reason: String::new(),
            requested_nodes: Vec::new(),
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

        let matching = [("10.0.0.5/24", 200), ("10.0.0.5", 200), ("10.0.0.50", 503), ("db", 503), ("d", 503)];
        // An address must not match by substring, and `apache2` is ambiguous because several groups contain it.
        let not_matching = [("10.0.0.", 404), ("10.0.0.0", 404), ("0.0.0.5", 404), ("apache2", 404), ("ldap", 404)];
        for (name, code) in matching.into_iter().chain(not_matching) {
            assert_eq!(check_owner(&status, name).0.as_u16(), code, "{name}");
        }

        assert_eq!(percent_decode("10.0.0.5%2F24").as_deref(), Some("10.0.0.5/24"));
        assert_eq!(percent_decode("%f"), None);
    }
}
