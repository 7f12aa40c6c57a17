//! The HTTP/1.1 client of health checks: one request on one connection, optionally over TLS.
//!
//! The caller opens the connection and sets the timeout. Dropping a future or a [`Response`] closes the connection.

mod lenient;
pub mod tls;

use hyper::body::{Body, Bytes, Incoming};
use hyper::client::conn::http1::Builder;
use hyper::{Method, StatusCode, header};
use hyper_util::rt::TokioIo;
use lenient::LenientStream;
use std::error::Error;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// Maximum number of response headers. hyper's default of 100 is too low for some applications.
const MAX_HEADERS: usize = 1000;
/// Delay before an unfinished body is first searched. It doubles after each search, up to the maximum.
const FIRST_SEARCH_DELAY: Duration = Duration::from_millis(50);
const MAX_SEARCH_DELAY: Duration = Duration::from_secs(1);
/// The largest excerpt, in bytes, that is searched on the async thread. Larger excerpts are searched on another thread,
/// so that a large page does not delay other checks.
const MAX_INLINE_SEARCH: usize = 16 << 10;

/// A request without a body.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// Whether to use TLS. The server's certificate is not verified.
    pub tls: bool,
    /// Whether the method is `HEAD` instead of `GET`.
    pub is_head: bool,
    /// The `Host` header, with an optional port. Also the TLS server name.
    pub host: &'a str,
    /// A path with an optional query, or an absolute URL for a proxy.
    pub target: &'a str,
}

/// The final response to a request; informational (1xx) responses are skipped.
pub struct Response {
    /// The status code.
    pub status: StatusCode,
    /// The `Location` header.
    pub location: Option<String>,
    body: Incoming,
    /// The task that drives the connection; it is aborted on drop.
    _connection: JoinSet<hyper::Result<()>>,
}

/// A contiguous part of a response body.
#[derive(Clone, Debug)]
pub struct BodyExcerpt {
    /// The bytes of this part of the body.
    pub bytes: Vec<u8>,
    /// True if the excerpt begins at the start of the body.
    pub is_start: bool,
    /// True if the excerpt reaches the end of the body.
    pub is_end: bool,
}

/// Sends `request` and waits for the response headers.
///
/// # Errors
/// The TLS handshake or the connection fails, or the response is not HTTP.
pub async fn send(stream: TcpStream, request: Request<'_>) -> io::Result<Response> {
    match request.tls {
        true => send_over_stream(tls::connect(stream, split_port(request.host).0).await?, request).await,
        false => send_over_stream(stream, request).await,
    }
}

async fn send_over_stream<S>(stream: S, request: Request<'_>) -> io::Result<Response>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let message = hyper::Request::builder()
        .method(if request.is_head { Method::HEAD } else { Method::GET })
        .uri(encode_target(request.target))
        .header(header::HOST, request.host.chars().filter(char::is_ascii_graphic).collect::<String>())
        .header(header::USER_AGENT, "hearth")
        .header(header::ACCEPT, "*/*")
        .header(header::CONNECTION, "close")
        .body(String::new())
        .map_err(|error| io::Error::new(ErrorKind::InvalidInput, format!("invalid request: {error}")))?;

    let (mut sender, connection) = Builder::new()
        .title_case_headers(true)
        .allow_spaces_after_header_name_in_responses(true)
        .allow_obsolete_multiline_headers_in_responses(true)
        .ignore_invalid_headers_in_responses(true)
        .max_headers(MAX_HEADERS)
        .handshake(TokioIo::new(LenientStream::new(stream)))
        .await
        .map_err(to_io_error)?;

    let mut task = JoinSet::new();
    task.spawn(connection);
    let (head, body) = sender.send_request(message).await.map_err(to_io_error)?.into_parts();
    let location = head.headers.get(header::LOCATION).map(|value| String::from_utf8_lossy(value.as_bytes()).into());
    Ok(Response { status: head.status, location, body, _connection: task })
}

impl Response {
    /// Returns the next part of the body, or `None` at its end. Cancel safe.
    ///
    /// # Errors
    /// The connection fails or closes before the announced end of the body.
    pub async fn next_chunk(&mut self) -> io::Result<Option<Bytes>> {
        let frame = poll_fn(|context| Pin::new(&mut self.body).poll_frame(context)).await;
        Ok(frame.transpose().map_err(to_io_error)?.map(|frame| frame.into_data().unwrap_or_default()))
    }

    /// Returns true as soon as `is_match` accepts an excerpt of the body, and false at the end of the body.
    ///
    /// The body may have any length. About `window` bytes are held in memory, and consecutive excerpts overlap by an
    /// eighth of that. A read error counts as the end of the body, because simple servers often reset the connection or
    /// announce a wrong length.
    pub async fn search_body(
        mut self,
        window: usize,
        is_match: impl Fn(&BodyExcerpt) -> bool + Send + Sync + 'static,
    ) -> bool {
        let is_match = Arc::new(is_match);
        let mut excerpt = BodyExcerpt { bytes: Vec::new(), is_start: true, is_end: false };
        let mut delay = FIRST_SEARCH_DELAY;
        loop {
            self.extend_excerpt(&mut excerpt, window, delay).await;
            let found;
            if excerpt.bytes.len() <= MAX_INLINE_SEARCH {
                found = is_match(&excerpt);
            } else {
                let is_match = is_match.clone();
                let Ok(result) = tokio::task::spawn_blocking(move || (is_match(&excerpt), excerpt)).await else {
                    return false;
                };
                (found, excerpt) = result;
            }

            if found || excerpt.is_end {
                return found;
            }
            if excerpt.bytes.len() >= window {
                excerpt.bytes.drain(..excerpt.bytes.len() - window / 8);
                excerpt.is_start = false;
            }
            delay = (delay * 2).min(MAX_SEARCH_DELAY);
        }
    }

    /// Appends to `excerpt` until the body ends, the window is full, or `delay` has passed since the first new bytes.
    async fn extend_excerpt(&mut self, excerpt: &mut BodyExcerpt, window: usize, delay: Duration) {
        let mut next = self.next_chunk().await;
        let deadline = Instant::now() + delay;
        while let Ok(Some(chunk)) = next {
            excerpt.bytes.extend_from_slice(&chunk);
            if excerpt.bytes.len() >= window {
                return;
            }
            let Ok(more) = timeout_at(deadline, self.next_chunk()).await else { return };
            next = more;
        }
        excerpt.is_end = true;
    }
}

/// Splits `HOST[:PORT]` or `[IPV6][:PORT]`. The host keeps its brackets.
pub fn split_port(authority: &str) -> (&str, Option<u16>) {
    let split = authority.rsplit_once(':').and_then(|(host, port)| Some((host, Some(port.parse().ok()?))));
    split.unwrap_or((authority, None))
}

/// Percent-encodes the bytes that a request line cannot contain, so that configured text cannot add headers.
fn encode_target(target: &str) -> String {
    let encode = |byte: u8| match byte.is_ascii_graphic() && !b"\"<>`".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    target.bytes().map(encode).collect()
}

fn to_io_error(error: hyper::Error) -> io::Error {
    if let Some(cause) = error.source().and_then(|cause| cause.downcast_ref::<io::Error>()) {
        return io::Error::new(cause.kind(), cause.to_string());
    }
    if error.is_parse() {
        return io::Error::new(ErrorKind::InvalidData, format!("the response is not valid HTTP ({error})"));
    }
    if error.is_incomplete_message() {
        return io::Error::new(ErrorKind::UnexpectedEof, "the server closed the connection without a response");
    }
    io::Error::other(error)
}
