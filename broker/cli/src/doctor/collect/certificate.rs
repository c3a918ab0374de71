//! When the certificates end that a listener shows now, which may be older than those in its files.
//!
//! Invariant: nothing is sent but the handshake. That is why any certificate is taken here, also one that has ended.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{self, CryptoProvider};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use weir_config::HostPort;

const PATIENCE: Duration = Duration::from_secs(5);

/// Accepts any certificate chain and records its expiry.
#[derive(Debug)]
struct ExpiryRecorder {
    provider: Arc<CryptoProvider>,
    ends_at: Mutex<Option<i64>>,
}

/// The earliest end in the chain, in milliseconds since 1970.
pub(super) async fn ends_at(address: &HostPort) -> io::Result<i64> {
    let provider = Arc::new(crypto::aws_lc_rs::default_provider());
    let reader = Arc::new(ExpiryRecorder {
        provider: provider.clone(),
        ends_at: Mutex::new(None),
    });
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(io::Error::other)?.dangerous();
    let config = builder
        .with_custom_certificate_verifier(reader.clone())
        .with_no_client_auth();
    let name = ServerName::try_from(address.host.clone()).map_err(io::Error::other)?;
    let greeting = async {
        let stream = TcpStream::connect((address.host.as_str(), address.port)).await?;
        let mut stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
        stream.shutdown().await
    };
    let greeted = tokio::time::timeout(PATIENCE, greeting).await;
    // A listener that wants a client's certificate has shown its own before it refuses.
    if let Some(end) = *reader.ends_at.lock() {
        return Ok(end);
    }
    greeted??;
    Err(io::Error::other("cannot parse the certificate"))
}

impl ServerCertVerifier for ExpiryRecorder {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let end = |der: &[u8]| {
            let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
            Some(certificate.validity().not_after.timestamp().saturating_mul(1000))
        };
        let others = intermediates.iter().filter_map(|der| end(der));
        *self.ends_at.lock() = others.chain(end(own)).min();
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(
            message,
            certificate,
            signed,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(
            message,
            certificate,
            signed,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
