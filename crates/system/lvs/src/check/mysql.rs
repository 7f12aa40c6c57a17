//! The MySQL and MariaDB check, which tests whether the server responds to a login. A client that only reads the
//! greeting counts as a connection error, and after a hundred of those the server blocks this node.

use super::describe_error;
use anyhow::{Result, anyhow, bail};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The user that logs in, without a password. A refusal of this user also shows that the server works.
const LOGIN_USER: &[u8] = b"hearth";
/// The client's capability flags: long passwords, protocol 4.1, and authentication in the style of 4.1.
const CLIENT_CAPABILITIES: u32 = 0x1 | 0x200 | 0x8000;
/// The character set latin1, which every server supports.
const CHARACTER_SET: u8 = 8;
const PACKET_MAX: usize = 64 * 1024;
/// The maximum number of round trips in a login. No authentication method needs this many.
const AUTH_STEPS_MAX: usize = 4;
/// The highest plausible sequence number. Packets are numbered from 0, so a higher one is the greeting of another
/// protocol.
const SEQUENCE_MAX: u8 = 2 * AUTH_STEPS_MAX as u8;
const ERROR_PACKET: u8 = 0xff;
const QUIT_PACKET: &[u8] = &[1, 0, 0, 0, 1];

/// The errors of a working server that rejects only this host: it is blocked after too many errors, or is not allowed
/// to connect.
const HOST_REJECTED_ERRORS: [u16; 2] = [1129, 1130];
/// The errors of a server that has reached its connection limit, overall or for this user.
const TOO_MANY_CONNECTIONS_ERRORS: [u16; 2] = [1040, 1203];

/// Logs in on an open connection.
pub(super) async fn log_in(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> Result<()> {
    let (greeting, mut sequence) = read_packet(&mut stream).await?;
    match greeting[..] {
        [ERROR_PACKET, ..] if HOST_REJECTED_ERRORS.contains(&error_code(&greeting)) => return Ok(()),
        [ERROR_PACKET, ..] => bail!(error_message(&greeting)),
        [9, ..] => return Ok(()),
        [10, ..] => {}
        _ => bail!("the server did not send the MySQL greeting"),
    }

    let mut request =
        [&CLIENT_CAPABILITIES.to_le_bytes()[..], &(PACKET_MAX as u32).to_le_bytes(), &[CHARACTER_SET], &[0; 23]]
            .concat();
    request.extend([LOGIN_USER, &[0, 0]].concat());
    for _ in 0..AUTH_STEPS_MAX {
        let header = [&(request.len() as u32).to_le_bytes()[..3], &[sequence.wrapping_add(1)]].concat();
        stream.write_all(&[header, request].concat()).await.map_err(describe_error)?;

        let response;
        (response, sequence) = read_packet(&mut stream).await?;
        match response.first() {
            Some(0) => {
                // The login counts even if the server has closed the connection since.
                let _ = stream.write_all(QUIT_PACKET).await;
                return Ok(());
            }
            Some(&ERROR_PACKET) if TOO_MANY_CONNECTIONS_ERRORS.contains(&error_code(&response)) => {
                bail!(error_message(&response));
            }
            Some(&ERROR_PACKET) => return Ok(()),
            // The server requests another authentication method. The password is empty in all of them.
            _ => request = Vec::new(),
        }
    }
    Ok(())
}

async fn read_packet(stream: &mut (impl AsyncRead + Unpin)) -> Result<(Vec<u8>, u8)> {
    let read = async {
        let mut header = [0; 4];
        stream.read_exact(&mut header).await?;
        let [a, b, c, sequence] = header;
        if sequence > SEQUENCE_MAX {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let mut body = vec![0; (u32::from_le_bytes([a, b, c, 0]) as usize).min(PACKET_MAX)];
        stream.read_exact(&mut body).await?;
        io::Result::Ok((body, sequence))
    };
    read.await.map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => anyhow!("the server did not send the MySQL greeting"),
        _ => describe_error(error),
    })
}

fn error_code(error: &[u8]) -> u16 {
    error.get(1..3).and_then(|code| code.try_into().ok()).map_or(0, u16::from_le_bytes)
}

fn error_message(error: &[u8]) -> String {
    String::from_utf8_lossy(error.get(3..).unwrap_or_default()).trim_start_matches("#08004").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the result of checking a server that sends these packets.
    fn check_against(packets: &[&[u8]]) -> Result<(), String> {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            let (client, mut server) = tokio::io::duplex(4096);
            for (sequence, body) in packets.iter().enumerate() {
                server.write_all(&[&[body.len() as u8, 0, 0, sequence as u8 * 2], *body].concat()).await.unwrap();
            }
            log_in(client).await.map_err(|error| format!("{error:#}"))
        })
    }

    #[test]
    fn a_server_that_responds_to_a_login_is_healthy() {
        let greeting: &[u8] = b"\x0a8.0.36\0and so on";
        for healthy in [
            &[greeting, b"\xff\x15\x04#28000Access denied for user 'hearth'"][..],
            &[greeting, b"\xfecaching_sha2_password\0salt", b"\0\0\0\x02\0\0\0"],
            &[b"\xff\x6a\x04Host '192.0.2.1' is not allowed to connect"],
            &[b"\xff\x69\x04Host '192.0.2.1' is blocked because of many connection errors"],
        ] {
            assert_eq!(check_against(healthy), Ok(()));
        }
        let full: &[u8] = b"\xff\x10\x04#08004Too many connections";
        assert_eq!(check_against(&[full]), Err("Too many connections".into()));
        assert_eq!(check_against(&[greeting, full]), Err("Too many connections".into()));
        assert!(check_against(&[b"SSH-2.0-OpenSSH"]).is_err());
    }
}
