//! Reads the expiry of the certificates that a listener presents, which may be older than those on disk.
//!
//! Invariant: only the handshake is sent, so it is safe to accept any certificate, even an expired one.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use weir_config::HostPort;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Accepts any certificate chain and records its expiry.
#[derive(Debug)]
struct ExpiryRecorder {
    algorithms: WebPkiSupportedAlgorithms,
    expiry_ms: Mutex<Option<i64>>,
}

/// Returns the earliest expiry in the chain, in ms since the epoch.
pub(super) async fn fetch_expiry(address: &HostPort) -> io::Result<i64> {
    let provider = Arc::new(crypto::aws_lc_rs::default_provider());
    let recorder = Arc::new(ExpiryRecorder {
        algorithms: provider.signature_verification_algorithms,
        expiry_ms: Mutex::new(None),
    });
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(io::Error::other)?.dangerous();
    let config = builder
        .with_custom_certificate_verifier(recorder.clone())
        .with_no_client_auth();
    let name = ServerName::try_from(address.host.clone()).map_err(io::Error::other)?;
    let handshake = async {
        let stream = TcpStream::connect((address.host.as_str(), address.port)).await?;
        let mut stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
        stream.shutdown().await
    };
    let result = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await;
    // A listener that requires a client certificate presents its own before the handshake fails.
    if let Some(expiry) = *recorder.expiry_ms.lock() {
        return Ok(expiry);
    }
    result??;
    Err(io::Error::other("cannot parse the certificate"))
}

impl ServerCertVerifier for ExpiryRecorder {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let expiry = |der: &[u8]| {
            let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
            Some(certificate.validity().not_after.timestamp().saturating_mul(1000))
        };
        let others = intermediates.iter().filter_map(|der| expiry(der));
        *self.expiry_ms.lock() = others.chain(expiry(end_entity)).min();
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
