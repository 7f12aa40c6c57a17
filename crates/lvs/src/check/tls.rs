//! Whether a server speaks TLS: a greeting of ours, and the first bytes of its answer. Nothing is encrypted or verified.

use super::{Verdict, plain, read_until};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

const HANDSHAKE: u8 = 22;
const ALERT: u8 = 21;

/// Greets, and looks at what comes. A server that refuses what it is offered speaks TLS all the same.
pub(super) async fn greet(mut stream: TcpStream) -> Verdict {
    stream.write_all(&hello()).await.map_err(|error| plain(&error))?;
    let answer = read_until(&mut stream, |so_far| so_far.len() >= 3).await.map_err(|error| plain(&error))?;
    match answer[..] {
        [HANDSHAKE | ALERT, 3, ..] => Ok(()),
        [] => Err("it ended the connection".into()),
        _ => Err("its answer is no TLS".into()),
    }
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u16).to_be_bytes(), bytes].concat()
}

fn extension(kind: u16, body: &[u8]) -> Vec<u8> {
    [&kind.to_be_bytes()[..], &with_length(body)].concat()
}

/// A ClientHello for TLS 1.2 and 1.3 (RFC 8446, 4.1.2). Nothing is agreed on, so its random parts need not be secret.
fn hello() -> Vec<u8> {
    let some = [0x5a; 32];
    let ciphers = [0x1301u16, 0x1302, 0x1303, 0xc02b, 0xc02f, 0xc02c, 0xc030, 0xcca9, 0xcca8, 0x009c, 0x002f];
    let groups = [0x001du16, 0x0017, 0x0018];
    let signatures = [0x0403u16, 0x0804, 0x0401, 0x0503, 0x0805, 0x0501, 0x0806, 0x0601, 0x0807];
    let list = |values: &[u16]| with_length(&values.iter().flat_map(|value| value.to_be_bytes()).collect::<Vec<u8>>());
    let key = [&groups[0].to_be_bytes()[..], &with_length(&some)].concat();
    let extensions = [
        extension(10, &list(&groups)),
        extension(11, &[1, 0]),
        extension(13, &list(&signatures)),
        extension(43, &[4, 3, 4, 3, 3]),
        extension(51, &with_length(&key)),
    ]
    .concat();
    let body = [&[3, 3][..], &some, &[0], &list(&ciphers), &[1, 0], &with_length(&extensions)].concat();
    let message = [&[1, 0][..], &with_length(&body)].concat();
    [&[HANDSHAKE, 3, 1][..], &with_length(&message)].concat()
}
