//! MySQL and MariaDB: whether the server answers to a login. One that is only greeted counts an error, and after a hundred of
//! them it lets nobody in from this machine.

use super::{Verdict, plain};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Who logs in, without a password. That nobody is called so is an answer, too.
const USER: &[u8] = b"hearth";
/// Long passwords, protocol 4.1, and answers of its kind.
const ABILITIES: u32 = 0x1 | 0x200 | 0x8000;
/// latin1: every server knows it.
const LETTERS: u8 = 8;
const PACKET_MAX: usize = 64 * 1024;
/// More than any way to log in asks back.
const STEPS_MAX: usize = 4;
/// Packets are counted from 0: a higher number is the greeting of something else.
const NUMBER_MAX: u8 = 2 * STEPS_MAX as u8;
const ERROR: u8 = 0xff;
const QUIT: &[u8] = &[1, 0, 0, 0, 1];

/// Errors of a server that works, and has something against this machine alone: too many errors before, or not on its list.
const STRANGER: [u16; 2] = [1129, 1130];
/// Errors of one that has no room: for anybody, or for this user.
const FULL: [u16; 2] = [1040, 1203];

/// Logs in on an open connection.
pub(super) async fn log_in(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> Verdict {
    let (greeting, mut number) = packet(&mut stream).await?;
    match greeting[..] {
        [ERROR, ..] if STRANGER.contains(&code(&greeting)) => return Ok(()),
        [ERROR, ..] => return Err(text(&greeting)),
        [9, ..] => return Ok(()),
        [10, ..] => {}
        _ => return Err("the server did not send the MySQL greeting".into()),
    }
    let mut answer = [&ABILITIES.to_le_bytes()[..], &(PACKET_MAX as u32).to_le_bytes(), &[LETTERS], &[0; 23]].concat();
    answer.extend([USER, &[0, 0]].concat());
    for _ in 0..STEPS_MAX {
        let header = [&(answer.len() as u32).to_le_bytes()[..3], &[number.wrapping_add(1)]].concat();
        stream.write_all(&[header, answer].concat()).await.map_err(|error| plain(&error))?;
        let said;
        (said, number) = packet(&mut stream).await?;
        match said.first() {
            Some(0) => {
                // A server that has gone meanwhile has let us in all the same.
                let _ = stream.write_all(QUIT).await;
                return Ok(());
            }
            Some(&ERROR) if FULL.contains(&code(&said)) => return Err(text(&said)),
            Some(&ERROR) => return Ok(()),
            // Asks for the password in another way: it is empty in all of them.
            _ => answer = Vec::new(),
        }
    }
    Ok(())
}

async fn packet(stream: &mut (impl AsyncRead + Unpin)) -> Result<(Vec<u8>, u8), String> {
    let read = async {
        let mut header = [0; 4];
        stream.read_exact(&mut header).await?;
        let [a, b, c, number] = header;
        if number > NUMBER_MAX {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let mut body = vec![0; (u32::from_le_bytes([a, b, c, 0]) as usize).min(PACKET_MAX)];
        stream.read_exact(&mut body).await?;
        io::Result::Ok((body, number))
    };
    read.await.map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => "the server did not send the MySQL greeting".into(),
        _ => plain(&error),
    })
}

fn code(error: &[u8]) -> u16 {
    error.get(1..3).and_then(|code| code.try_into().ok()).map_or(0, u16::from_le_bytes)
}

fn text(error: &[u8]) -> String {
    String::from_utf8_lossy(error.get(3..).unwrap_or_default()).trim_start_matches("#08004").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What comes of a server that says these packets.
    fn verdict(packets: &[&[u8]]) -> Verdict {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            let (client, mut server) = tokio::io::duplex(4096);
            for (number, body) in packets.iter().enumerate() {
                server.write_all(&[&[body.len() as u8, 0, 0, number as u8 * 2], *body].concat()).await.unwrap();
            }
            log_in(client).await
        })
    }

    #[test]
    fn a_server_is_good_that_answers_to_a_login() {
        let greeting: &[u8] = b"\x0a8.0.36\0and so on";
        for good in [
            &[greeting, b"\xff\x15\x04#28000Access denied for user 'hearth'"][..],
            &[greeting, b"\xfecaching_sha2_password\0salt", b"\0\0\0\x02\0\0\0"],
            &[b"\xff\x6a\x04Host '192.0.2.1' is not allowed to connect"],
            &[b"\xff\x69\x04Host '192.0.2.1' is blocked because of many connection errors"],
        ] {
            assert_eq!(verdict(good), Ok(()));
        }
        let full: &[u8] = b"\xff\x10\x04#08004Too many connections";
        assert_eq!(verdict(&[full]), Err("Too many connections".into()));
        assert_eq!(verdict(&[greeting, full]), Err("Too many connections".into()));
        assert!(verdict(&[b"SSH-2.0-OpenSSH"]).is_err());
    }
}
