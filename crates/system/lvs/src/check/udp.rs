//! A request and its response over UDP, with retransmission.

use super::{describe_error, no_response};
use anyhow::Result;
use std::io;
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::time::{interval, timeout};

/// The request is sent at least this many times before the timeout, and at least once a second.
const MIN_ATTEMPTS: u32 = 3;
const MAX_RESEND_INTERVAL: Duration = Duration::from_secs(1);
const MAX_DATAGRAM: usize = 65_535;

/// Sends `request` on a connected socket and returns the first datagram that `accept` approves. After `limit`, the error
/// is the reason for the last rejection, if there was one.
pub(super) async fn request_with_retries(
    socket: &UdpSocket,
    request: &[u8],
    limit: Duration,
    accept: impl Fn(&[u8]) -> Result<()>,
) -> Result<Vec<u8>> {
    let mut reason = no_response(limit);
    let mut resend = interval((limit / MIN_ATTEMPTS).clamp(Duration::from_millis(1), MAX_RESEND_INTERVAL));
    let receive = async {
        let mut buffer = vec![0; MAX_DATAGRAM];
        loop {
            let length = tokio::select! {
                received = socket.recv(&mut buffer) => received?,
                _ = resend.tick() => {
                    socket.send(request).await?;
                    continue;
                }
            };
            match accept(&buffer[..length]) {
                Ok(()) => return io::Result::Ok(buffer[..length].to_vec()),
                Err(rejection) => reason = rejection,
            }
        }
    };
    let result = timeout(limit, receive).await;
    result.map_err(|_| reason)?.map_err(describe_error)
}
