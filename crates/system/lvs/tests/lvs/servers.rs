//! Small real servers. Each handles one connection at a time.

use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ServerConfig, ServerConnection, StreamOwned, SupportedProtocolVersion};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::sync::Arc;

/// Starts a TCP server and returns its port.
pub fn start_tcp(handle: impl Fn(TcpStream) -> io::Result<()> + Send + 'static) -> u16 {
    serve(TcpListener::bind("127.0.0.1:0").unwrap(), handle)
}

pub fn serve(listener: TcpListener, handle: impl Fn(TcpStream) -> io::Result<()> + Send + 'static) -> u16 {
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || listener.incoming().for_each(|stream| drop(stream.and_then(&handle))));
    port
}

/// Starts a UDP server that sends the datagrams that `respond` returns.
pub fn start_udp(socket: UdpSocket, mut respond: impl FnMut(&[u8]) -> Vec<Vec<u8>> + Send + 'static) -> u16 {
    let port = socket.local_addr().unwrap().port();
    std::thread::spawn(move || {
        let mut request = [0; 1500];
        while let Ok((length, from)) = socket.recv_from(&mut request) {
            respond(&request[..length]).iter().for_each(|datagram| drop(socket.send_to(datagram, from)));
        }
    });
    port
}

/// Reads the head of an HTTP request.
pub fn read_request(stream: &mut impl Read) -> io::Result<String> {
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        stream.read_exact(&mut byte)?;
        request.extend(byte);
    }
    Ok(String::from_utf8_lossy(&request).into_owned())
}

/// Starts a web server that computes each response from the request and then closes the connection.
pub fn start_http(respond: impl Fn(&str) -> String + Send + 'static) -> u16 {
    start_tcp(move |mut stream| {
        let request = read_request(&mut stream)?;
        stream.write_all(respond(&request).as_bytes())
    })
}

/// Starts an HTTPS server whose page is the requested server name. Its certificate cannot be parsed, and it closes
/// connections without `close_notify`.
pub fn start_https(version: &'static SupportedProtocolVersion) -> u16 {
    // The PKCS #8 header of an Ed25519 key (RFC 8410, section 7).
    let header = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];
    let key = PrivatePkcs8KeyDer::from([&header[..], &[7; 32]].concat());
    let key = rustls::crypto::ring::sign::any_eddsa_type(&key).unwrap();
    let certificate = SingleCertAndKey::from(CertifiedKey::new(vec![CertificateDer::from(vec![0x30, 0])], key));

    #[allow(deprecated, reason = "the test needs no post-quantum key exchange")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ServerConfig::builder_with_provider(provider).with_protocol_versions(&[version]).unwrap();
    let config = config.with_no_client_auth();
    let config = Arc::new(config.with_cert_resolver(Arc::new(certificate)));

    start_tcp(move |stream| {
        let mut stream = StreamOwned::new(ServerConnection::new(config.clone()).unwrap(), stream);
        read_request(&mut stream)?;
        let name = stream.conn.server_name().unwrap_or("anonymous").to_owned();
        stream.write_all(format!("HTTP/1.1 200 OK\r\n\r\n{name}").as_bytes())?;
        stream.flush()
    })
}
