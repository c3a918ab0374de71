//! The connection to a server whose certificate is verified.
//!
//! A user-supplied CA must be the only trusted one, but the driver adds it to the system's roots and accepts no custom
//! TLS configuration. So the driver connects to a Unix socket in a private directory, and a relay makes the TLS
//! connection to the server.
//!
//! Invariant: nothing but the request for TLS reaches the server before its certificate is verified.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::crypto::aws_lc_rs;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ServerConfig};
use security::{Properties, tls};
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixListener};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::Verification;
use crate::dialect::Dialect;
use crate::{Error, Result};

/// Under a longer `TMPDIR` the socket's path would exceed the 104 bytes that every system allows.
const MAX_TMPDIR_BYTES: usize = 64;
const POSTGRES_SSL_REQUEST_BYTES: usize = 8;
const MYSQL_HEADER_BYTES: usize = 4;

/// Relays one connection of the driver.
pub(crate) struct Relay<'r> {
    server: &'r Verification,
    dialect: Dialect,
    config: Arc<ClientConfig>,
    listener: UnixListener,
    directory: TempDir,
}

impl<'r> Relay<'r> {
    pub(crate) fn listen(server: &'r Verification, dialect: Dialect) -> Result<Self> {
        let config = server.config(dialect)?;
        let parent = Some(std::env::temp_dir()).filter(|it| it.as_os_str().len() <= MAX_TMPDIR_BYTES);
        let parent = parent.unwrap_or_else(|| "/tmp".into());
        let failed = |error| Error::Wrong(format!("cannot create a socket in {}: {error}", parent.display()));
        let mut builder = tempfile::Builder::new();
        let directory = builder.permissions(Permissions::from_mode(0o700)).tempdir_in(&parent);
        let directory = directory.map_err(failed)?;
        Ok(Relay {
            server,
            dialect,
            config,
            listener: UnixListener::bind(socket_in(directory.path(), server.port)).map_err(failed)?,
            directory,
        })
    }

    /// The `socket` option for the driver.
    pub(crate) fn socket(&self) -> PathBuf {
        match self.dialect {
            Dialect::Postgres => self.directory.path().to_owned(),
            _ => socket_in(self.directory.path(), self.server.port),
        }
    }

    /// Returns after the handshakes. A task then copies bytes until either end closes.
    pub(crate) async fn connect(self) -> Result<()> {
        self.relay().await.map_err(|error| {
            Error::Unreachable(match tls::refusal(&error) {
                Some(refusal) => with_url_param_names(&refusal, self.dialect),
                None => format!("connection failed: {error}"),
            })
        })
    }

    async fn relay(&self) -> io::Result<()> {
        let (mut driver, _) = self.listener.accept().await?;
        let host = self.server.host_address.as_ref().unwrap_or(&self.server.host);
        let mut server = TcpStream::connect((host.trim_matches(['[', ']']), self.server.port)).await?;
        server.set_nodelay(true)?;
        if self.dialect == Dialect::Postgres {
            forward(&mut driver, &mut server, POSTGRES_SSL_REQUEST_BYTES).await?;
            if forward(&mut server, &mut driver, 1).await? != b"S" {
                // The driver reports that the server has no TLS.
                return Ok(());
            }
        } else {
            // The server's greeting, then the driver's SSLRequest.
            forward_packet(&mut server, &mut driver).await?;
            forward_packet(&mut driver, &mut server).await?;
        }
        let name = tls::server_name(&self.server.host)?;
        let mut server = TlsConnector::from(self.config.clone()).connect(name, server).await?;
        let mut driver = local_acceptor().map_err(io::Error::other)?.accept(driver).await?;
        // The driver sees a failure as a closed connection.
        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut driver, &mut server).await });
        Ok(())
    }
}

impl Verification {
    fn config(&self, dialect: Dialect) -> Result<Arc<ClientConfig>> {
        let mut properties = Properties::default();
        for (name, given) in [
            ("ssl.truststore.certificates", &self.roots),
            ("ssl.keystore.certificate.chain", &self.certificate),
            ("ssl.keystore.key", &self.key),
        ] {
            let Some(given) = given else { continue };
            let text = match given.contains("-----BEGIN") {
                true => given.clone(),
                false => fs::read_to_string(given).map_err(|it| Error::Wrong(format!("cannot read {given}: {it}")))?,
            };
            // Append a comment line, so that an empty file does not count as an unset property.
            properties.set(name, format!("{text}\n#"));
        }
        if !self.checks_host {
            properties.set("ssl.endpoint.identification.algorithm", "none");
        }
        tls::client_config(&properties).map_err(|error| Error::Wrong(with_url_param_names(&error.to_string(), dialect)))
    }
}

/// Replaces Kafka property names in a message with the equivalent URL parameters.
fn with_url_param_names(message: &str, dialect: Dialect) -> String {
    let roots = match dialect {
        Dialect::Postgres => "sslrootcert",
        _ => "ssl-ca",
    };
    let names = [
        ("ssl.truststore.certificates", roots),
        ("ssl.truststore.location", roots),
        ("ssl.keystore.certificate.chain", "sslcert"),
        ("ssl.keystore.location", "sslcert"),
        ("ssl.keystore.key", "sslkey"),
    ];
    let replace = |message: String, (property, option)| message.replace(property, option);
    names.into_iter().fold(message.to_owned(), replace)
}

/// The socket's path in `directory`, with the file name that PostgreSQL's driver expects.
fn socket_in(directory: &Path, port: u16) -> PathBuf {
    directory.join(format!(".s.PGSQL.{port}"))
}

async fn forward(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    count: usize,
) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; count];
    from.read_exact(&mut bytes).await?;
    to.write_all(&bytes).await.map(|()| bytes)
}

/// Forwards one MySQL packet, which has 16 MiB at most.
async fn forward_packet(from: &mut (impl AsyncRead + Unpin), to: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
    let header = forward(from, to, MYSQL_HEADER_BYTES).await?;
    let length = u32::from_le_bytes([header[0], header[1], header[2], 0]);
    forward(from, to, length as usize).await.map(drop)
}

/// Terminates TLS for the driver, which requires it for MySQL's `caching_sha2_password`. The directory's permissions
/// protect this hop, so the key is a constant and the certificate is minimal.
fn local_acceptor() -> Result<TlsAcceptor, rustls::Error> {
    const ED25519: &[u8] = b"\x30\x05\x06\x03\x2b\x65\x70";
    let sequence = |parts: &[&[u8]]| {
        let content = parts.concat();
        [&[0x30, content.len() as u8][..], &content].concat()
    };
    let key = sequence(&[b"\x02\x01\x00", ED25519, b"\x04\x22\x04\x20", &[1; 32]]);
    let key = aws_lc_rs::sign::any_eddsa_type(&PrivatePkcs8KeyDer::from(key))?;
    let public_key = key.public_key().expect("an Ed25519 key has a public key").to_vec();
    // Version 3, serial number 1, the algorithm, and an empty issuer, validity and subject.
    let (version_and_serial, empty) = (b"\xa0\x03\x02\x01\x02\x02\x01\x01", b"\x30\x00");
    let signed = sequence(&[version_and_serial, ED25519, empty, empty, empty, &public_key]);
    let certificate = sequence(&[&signed, ED25519, b"\x03\x01\x00"]);
    let resolver = SingleCertAndKey::from(CertifiedKey::new(vec![certificate.into()], key));
    let mut config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(resolver));
    config.send_tls13_tickets = 0;
    Ok(TlsAcceptor::from(Arc::new(config)))
}
