//! ldirectord's `simpletcp` check: sends a text over TCP or UDP and searches the response line by line.

use super::pattern::ResponsePattern;
use super::{MAX_RESPONSE_LEN, describe_error};
use anyhow::{Result, bail};
use hearth_agents::http::BodyExcerpt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The maximum length of a response line in bytes. A longer line is split, which limits the time of one search.
const MAX_LINE_BYTES: usize = 1 << 20;

/// Sends `request`, closes the sending side of the connection, and reads until a line matches. Without a pattern, any
/// response passes.
pub(super) async fn check_over_tcp(mut stream: TcpStream, request: &str, pattern: Option<&str>) -> Result<()> {
    let pattern = ResponsePattern::new(pattern.unwrap_or_default())?;
    // A server may respond and close without reading the request, so only the response counts.
    let _ = stream.write_all(request.as_bytes()).await;
    let _ = stream.shutdown().await;

    // The start of the response is also searched as a whole: a pattern may span lines, or match a prompt.
    let mut start = BodyExcerpt { bytes: Vec::new(), is_start: true, is_end: false };
    let (mut line, mut buffer) = (Vec::new(), vec![0; 16 << 10]);
    loop {
        let received = match stream.read(&mut buffer).await {
            Ok(length @ 1..) => &buffer[..length],
            Ok(0) if start.bytes.is_empty() => bail!("the server closed the connection without a response"),
            Err(error) if start.bytes.is_empty() => return Err(describe_error(error)),
            _ if !line.is_empty() && pattern.matches_response(&line) => return Ok(()),
            _ => return pattern.require_match(&start.bytes),
        };

        if start.bytes.len() < MAX_RESPONSE_LEN {
            start.bytes.extend_from_slice(received);
            if pattern.matches_excerpt(&start) {
                return Ok(());
            }
        }
        for part in received.split_inclusive(|byte| *byte == b'\n') {
            line.extend_from_slice(part);
            if (line.ends_with(b"\n") || line.len() >= MAX_LINE_BYTES)
                && pattern.matches_response(&std::mem::take(&mut line))
            {
                return Ok(());
            }
        }
    }
}

/// Fails unless the datagram, or one of its lines, matches.
pub(super) fn check_datagram(datagram: &[u8], pattern: &ResponsePattern) -> Result<()> {
    match datagram.split_inclusive(|byte| *byte == b'\n').any(|line| pattern.matches_response(line)) {
        true => Ok(()),
        false => pattern.require_match(datagram),
    }
}
