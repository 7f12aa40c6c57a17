//! TLS 1.2 and 1.3 for health checks. Servers are not authenticated: a check tests availability and sends no secrets.

use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{AlertDescription, ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use std::io;
use std::sync::Arc;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Checks that the peer is a TLS server. A server that rejects the offered versions or ciphers, or that requires a client
/// certificate, passes.
///
/// # Errors
/// The connection fails, or the peer does not use TLS.
pub async fn probe(stream: TcpStream) -> io::Result<()> {
    match handshake(stream, "").await {
        Ok(mut stream) => {
            // The handshake has succeeded, even if the server has closed the connection since.
            let _ = stream.shutdown().await;
            Ok(())
        }
        Err(error) if matches!(tls_error(&error), Some(Error::AlertReceived(_) | Error::PeerIncompatible(_))) => Ok(()),
        Err(error) => Err(explain_handshake_error(error)),
    }
}

/// Performs the handshake. `host` is sent as the server name if it is a DNS name.
pub(super) async fn connect(stream: TcpStream, host: &str) -> io::Result<TlsStream<TcpStream>> {
    handshake(stream, host).await.map_err(explain_handshake_error)
}

async fn handshake(stream: TcpStream, host: &str) -> io::Result<TlsStream<TcpStream>> {
    let name = match ServerName::try_from(host) {
        Ok(name) => name.to_owned(),
        Err(_) => stream.peer_addr()?.ip().into(),
    };

    #[allow(deprecated, reason = "ring lacks post-quantum key exchange, which a check without secrets does not need")]
    let provider = rustls::crypto::ring::default_provider();
    let mut config = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AcceptAnyServer))
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    TlsConnector::from(Arc::new(config)).connect(name, stream).await
}

fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

fn explain_handshake_error(error: io::Error) -> io::Error {
    let reason = match tls_error(&error) {
        Some(Error::InvalidMessage(_)) => "the server does not use TLS on this port".to_owned(),
        Some(
            Error::PeerIncompatible(_)
            | Error::AlertReceived(AlertDescription::ProtocolVersion | AlertDescription::HandshakeFailure),
        ) => format!("{error}; the server must offer TLS 1.3, or TLS 1.2 with ECDHE and AES-GCM or ChaCha20"),
        _ => error.to_string(),
    };
    io::Error::other(format!("TLS handshake failed: {reason}"))
}

/// A verifier that accepts every certificate and signature. Verifying only the signature would prove nothing without a
/// trusted certificate, and would reject working servers that have X.509 version 1 certificates or short keys.
#[derive(Debug)]
struct AcceptAnyServer;

impl ServerCertVerifier for AcceptAnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![
            SignatureScheme::ECDSA_NISTP256_SHA256,
            SignatureScheme::ECDSA_NISTP384_SHA384,
            SignatureScheme::ECDSA_NISTP521_SHA512,
            SignatureScheme::ED25519,
            SignatureScheme::ED448,
            SignatureScheme::RSA_PSS_SHA256,
            SignatureScheme::RSA_PSS_SHA384,
            SignatureScheme::RSA_PSS_SHA512,
            SignatureScheme::RSA_PKCS1_SHA256,
            SignatureScheme::RSA_PKCS1_SHA384,
            SignatureScheme::RSA_PKCS1_SHA512,
        ]
    }
}
