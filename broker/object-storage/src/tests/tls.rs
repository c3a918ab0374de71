//! Stores with a self-signed certificate.

use std::sync::Arc;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::mock::{LENIENT, Mock, Reply, open};
use super::put;
use crate::Options;

/// Serves a mock over TLS, with a certificate like those of `openssl req -x509`. Returns the URL and the certificate.
async fn serve(mock: &Mock, host: &str) -> (String, String) {
    let (key, mut params) = (
        KeyPair::generate().unwrap(),
        CertificateParams::new([host.to_owned()]).unwrap(),
    );
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let certificate = params.self_signed(&key).unwrap();
    let config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], key.serialize_der().try_into().unwrap());
    let (acceptor, plain) = (
        TlsAcceptor::from(Arc::new(config.unwrap())),
        mock.url.replace("http://", ""),
    );
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            if let Ok(mut stream) = acceptor.accept(stream).await {
                let _ =
                    tokio::io::copy_bidirectional(&mut stream, &mut TcpStream::connect(&plain).await.unwrap()).await;
            }
        }
    });
    (url, certificate.pem())
}

#[tokio::test]
async fn trusts_bundled_certificate_only_for_its_host() {
    let (mock, bundle) = (Mock::start(|_, _| Reply::ok()), tempfile::NamedTempFile::new().unwrap());
    let listed = serve(&mock, "127.0.0.1").await;
    let (misnamed, unlisted) = (serve(&mock, "127.0.0.2").await, serve(&mock, "127.0.0.1").await);
    std::fs::write(&bundle, format!("# A comment\n{}{}", misnamed.1, listed.1)).unwrap();
    let options = Options {
        retry_for: Duration::ZERO,
        ..LENIENT
    };
    for (name, variable) in [
        ("s3://b", "AWS_CA_BUNDLE"),
        ("s3://b", "SSL_CERT_FILE"),
        ("gs://b", "SSL_CERT_FILE"),
    ] {
        for url in [&listed.0, &misnamed.0, &unlisted.0] {
            let variables = [
                ("AWS_ACCESS_KEY_ID", "id"),
                ("AWS_SECRET_ACCESS_KEY", "secret"),
                ("AWS_ENDPOINT_URL", url),
                ("GOOGLE_BEARER_TOKEN", "t"),
                ("GOOGLE_BASE_URL", url),
                (variable, bundle.path().to_str().unwrap()),
            ];
            match put(&open(name, options, &variables), "x").await {
                Ok(()) => assert_eq!(*url, listed.0),
                Err(error) => assert!(
                    *url != listed.0 && error.contains("invalid peer certificate"),
                    "{error}"
                ),
            }
        }
    }
}
