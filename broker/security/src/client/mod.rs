//! Client-side TLS and SASL, configured with Java client or librdkafka properties.
//!
//! Invariant: `ssl.*` or `sasl.*` settings without `security.protocol` are an error; they never fall back to plaintext.

mod http;
mod librdkafka;
mod stream;
#[cfg(test)]
mod tests;

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use rustls::ClientConfig;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::sasl::{self, SaslError};
use crate::tls::{self, TlsError};
use crate::{Properties, Protocol};
pub use http::BrokerHttpClient;
pub use stream::Stream;

pub const PROTOCOL: &str = "security.protocol";

/// A client's security settings. The default is plaintext without authentication.
#[derive(Clone, Default)]
pub struct Settings {
    tls: Option<Arc<ClientConfig>>,
    sasl: Option<sasl::Client>,
}

/// Why a client's settings cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    #[error("invalid {PROTOCOL} {0}: use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")]
    UnknownProtocol(String),
    /// This property would have no effect without `security.protocol`.
    #[error("{0} is set, but {PROTOCOL} is not: set it to SSL, SASL_SSL or SASL_PLAINTEXT to match the listener")]
    NoProtocol(String),
    /// A certificate or key file named by a librdkafka property cannot be read.
    #[error("{name} {path}: cannot be read: {source}")]
    Unread {
        /// The property that names the file.
        name: &'static str,
        path: String,
        source: io::Error,
    },
    /// Without verification, anyone could impersonate the server.
    #[error(
        "enable.ssl.certificate.verification=false is not supported: set ssl.ca.location to the certificate of the server or its issuer"
    )]
    Unverified,
    /// SCRAM never sends the password, but HTTP Basic authentication would.
    #[error(
        "this request uses HTTP, which would send the password unencrypted: use a SASL_SSL listener, or allow it with sasl.mechanism=PLAIN"
    )]
    Exposed,
    /// Whoever observes the token could send it to another broker, or with another request.
    #[error("this request uses HTTP, whose Kerberos token could be replayed without TLS: use a SASL_SSL listener")]
    Replayable,
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Sasl(#[from] SaslError),
}

impl Settings {
    /// Loads the configured key and trust stores. Ignores properties unrelated to security.
    pub fn new(properties: &Properties) -> Result<Self, SettingsError> {
        let mut names = properties.iter().map(|(name, _)| name);
        let security_key = names.find(|name| name.starts_with("ssl.") || name.starts_with("sasl."));
        let protocol = match (properties.get(PROTOCOL), security_key) {
            (Some(name), _) => Protocol::named(name).ok_or_else(|| SettingsError::UnknownProtocol(name.to_owned()))?,
            (None, Some(name)) => return Err(SettingsError::NoProtocol(name.to_owned())),
            (None, None) => Protocol::Plaintext,
        };
        let mut settings = Settings::default();
        if protocol.has_tls() {
            settings.tls = Some(tls::client_config(&librdkafka::to_java_names(properties)?)?);
        }
        if protocol.has_sasl() {
            settings.sasl = Some(sasl::Client::new(properties)?);
        }
        Ok(settings)
    }

    /// Whether connections are encrypted.
    pub fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// The SASL client, if the protocol uses SASL.
    pub fn sasl(&self) -> Option<&sasl::Client> {
        self.sasl.as_ref()
    }

    /// A clone that logs in to the broker on `host`. GSSAPI works only with such a clone.
    pub fn for_host(&self, host: &str) -> Self {
        Settings {
            tls: self.tls.clone(),
            sasl: self.sasl.as_ref().map(|sasl| sasl.for_host(host)),
        }
    }

    /// Performs the TLS handshake with `host`, if TLS is enabled. Errors have user-facing messages.
    pub async fn secure(&self, socket: TcpStream, host: &str) -> io::Result<Stream> {
        // Best effort: without `TCP_NODELAY`, small requests are merely delayed.
        let _ = socket.set_nodelay(true);
        let Some(config) = self.tls.clone() else {
            return Ok(Stream::Plain(socket));
        };
        let name = tls::server_name(host)?;
        let handshake = TlsConnector::from(config).connect(name, Stream::below(socket));
        match tls::with_specific_alerts(handshake).await {
            Ok(tls) => Ok(Stream::Encrypted(Box::new(tls))),
            Err(error) => Err(io::Error::new(
                error.kind(),
                format!("TLS error: {}", tls::explain(&error)),
            )),
        }
    }

    /// The HTTP `Authorization` header for this server, or `None` without SASL.
    pub async fn authorization(&self, server: IpAddr) -> Result<Option<String>, SettingsError> {
        let Some(sasl) = &self.sasl else { return Ok(None) };
        let is_observable = !self.has_tls() && !server.to_canonical().is_loopback();
        match sasl.mechanism() {
            name if is_observable && name.starts_with("SCRAM") => Err(SettingsError::Exposed),
            sasl::kerberos::MECHANISM if is_observable => Err(SettingsError::Replayable),
            _ => Ok(Some(sasl.authorization().await?)),
        }
    }
}

impl std::fmt::Debug for Settings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut settings = f.debug_struct("Settings");
        settings
            .field("tls", &self.has_tls())
            .field("sasl", &self.sasl)
            .finish()
    }
}
