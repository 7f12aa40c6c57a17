//! Servers that are known by their first words.

use super::{Verdict, mysql, plain, read_until};
use hearth_director::balance::Protocol;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

/// What is said first, how good answers begin, and what is said in the end.
struct Talk {
    hello: &'static [u8],
    good: &'static [&'static [u8]],
    bye: &'static [u8],
}

/// None: there is more to say.
fn talk(protocol: Protocol) -> Option<Talk> {
    let (hello, good, bye): (&[u8], &[&[u8]], &[u8]) = match protocol {
        Protocol::Smtp | Protocol::Ftp | Protocol::Nntp => (b"", &[b"2"], b"QUIT\r\n"),
        Protocol::Pop => (b"", &[b"+OK"], b"QUIT\r\n"),
        Protocol::Imap => (b"", &[b"* OK", b"* PREAUTH"], b"a LOGOUT\r\n"),
        Protocol::Ssh => (b"", &[b"SSH-"], b""),
        // Asks for encryption by Kerberos (protocol 3, GSSENCRequest): one letter says yes or no, and nothing is logged, as of
        // an end after an offer of TLS. Before release 12 it is an error.
        Protocol::Postgres => (b"\0\0\0\x08\x04\xd2\x16\x30", &[b"G", b"N", b"E\0"], b""),
        Protocol::Mysql => return None,
        Protocol::Redis => (b"PING\r\n", &[b"+PONG", b"-NOAUTH"], b""),
        // A bind without a name (RFC 4511, 4.2): the answer is a message with result 0 or another one.
        Protocol::Ldap => (b"\x30\x0c\x02\x01\x01\x60\x07\x02\x01\x03\x04\x00\x80\x00", &[b"\x30"], b""),
    };
    Some(Talk { hello, good, bye })
}

/// Hears what the server says first.
pub(super) async fn listen(mut stream: TcpStream, protocol: Protocol) -> Verdict {
    let Some(Talk { hello, good, bye }) = talk(protocol) else { return mysql::log_in(stream).await };
    stream.write_all(hello).await.map_err(|error| plain(&error))?;
    let longest = good.iter().map(|word| word.len()).max().unwrap_or_default();
    let is_good = |answer: &[u8]| {
        good.iter().any(|word| answer.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word)))
    };
    let answer = read_until(&mut stream, |so_far| is_good(so_far) || so_far.len() >= longest);
    let answer = answer.await.map_err(|error| plain(&error))?;
    if is_good(&answer) {
        // A server that has gone meanwhile has greeted all the same.
        let _ = stream.write_all(bye).await;
        return Ok(());
    }
    if answer.is_empty() {
        return Err("the server closed the connection".into());
    }
    let said = String::from_utf8_lossy(&answer).into_owned();
    let said: String = said.chars().filter(|letter| !letter.is_control()).take(60).collect();
    Err(format!("the server did not send the {protocol} greeting: {said}"))
}
