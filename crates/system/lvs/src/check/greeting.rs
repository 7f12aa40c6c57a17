//! Checks of servers that can be recognised by their first message.

use super::{describe_error, mysql, read_until};
use anyhow::{Result, bail};
use hearth_director::balance::GreetingProtocol;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

/// The bytes to send first, the prefixes of a healthy response, and the bytes to send before closing.
struct Handshake {
    request: &'static [u8],
    accepted_prefixes: &'static [&'static [u8]],
    quit_message: &'static [u8],
}

/// Returns the handshake of a protocol, or `None` for MySQL, which needs a longer exchange.
fn handshake_for(protocol: GreetingProtocol) -> Option<Handshake> {
    let (request, accepted_prefixes, quit_message): (&[u8], &[&[u8]], &[u8]) = match protocol {
        GreetingProtocol::Smtp | GreetingProtocol::Ftp | GreetingProtocol::Nntp => (b"", &[b"2"], b"QUIT\r\n"),
        GreetingProtocol::Pop => (b"", &[b"+OK"], b"QUIT\r\n"),
        GreetingProtocol::Imap => (b"", &[b"* OK", b"* PREAUTH"], b"a LOGOUT\r\n"),
        GreetingProtocol::Ssh => (b"", &[b"SSH-"], b""),
        // Request Kerberos encryption (protocol 3, GSSENCRequest). The server accepts or declines with one character
        // and logs nothing, whereas it would log a disconnect after a TLS request. Before PostgreSQL 12 the response is
        // an error.
        GreetingProtocol::Postgres => (b"\0\0\0\x08\x04\xd2\x16\x30", &[b"G", b"N", b"E\0"], b""),
        GreetingProtocol::Mysql => return None,
        GreetingProtocol::Redis => (b"PING\r\n", &[b"+PONG", b"-NOAUTH"], b""),
        // Send an anonymous bind (RFC 4511, section 4.2). Any LDAP message passes, whatever its result code.
        GreetingProtocol::Ldap => (b"\x30\x0c\x02\x01\x01\x60\x07\x02\x01\x03\x04\x00\x80\x00", &[b"\x30"], b""),
    };
    Some(Handshake { request, accepted_prefixes, quit_message })
}

/// Checks that the server's first message is that of `protocol`.
pub(super) async fn check_greeting(mut stream: TcpStream, protocol: GreetingProtocol) -> Result<()> {
    let Some(Handshake { request, accepted_prefixes, quit_message }) = handshake_for(protocol) else {
        return mysql::log_in(stream).await;
    };
    stream.write_all(request).await.map_err(describe_error)?;

    let longest = accepted_prefixes.iter().map(|prefix| prefix.len()).max().unwrap_or_default();
    let is_accepted = |response: &[u8]| {
        accepted_prefixes
            .iter()
            .any(|prefix| response.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix)))
    };
    let response = read_until(&mut stream, |received| is_accepted(received) || received.len() >= longest);
    let response = response.await.map_err(describe_error)?;

    if is_accepted(&response) {
        // The greeting counts even if the server has closed the connection since.
        let _ = stream.write_all(quit_message).await;
        return Ok(());
    }

    if response.is_empty() {
        bail!("the server closed the connection");
    }
    let excerpt = String::from_utf8_lossy(&response).into_owned();
    let excerpt: String = excerpt.chars().filter(|character| !character.is_control()).take(60).collect();
    bail!("the server did not send the {protocol} greeting: {excerpt}")
}
