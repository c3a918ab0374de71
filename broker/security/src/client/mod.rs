//! How a client gets in, by the properties of Kafka's Java client, or those of librdkafka.
//!
//! Invariant: settings that say nothing of a protocol never lead to plain text where they name a store or a password.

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
pub use stream::Stream;

/// The property that says what is spoken.
pub const PROTOCOL: &str = "security.protocol";

/// What a client connects with. By default plain text, without a login.
#[derive(Clone, Default)]
pub struct Settings {
    tls: Option<Arc<ClientConfig>>,
    sasl: Option<sasl::Client>,
}

/// Why a client's settings cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// There is no such protocol.
    #[error("invalid {PROTOCOL} {0}: use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")]
    UnknownProtocol(String),
    /// This property would have no effect.
    #[error("{0} is set, but {PROTOCOL} is not: set it to SSL, SASL_SSL or SASL_PLAINTEXT to match the listener")]
    NoProtocol(String),
    /// A file that one of librdkafka's names stands for.
    #[error("{name} {path}: cannot be read: {source}")]
    Unread {
        /// The property.
        name: &'static str,
        /// The file.
        path: String,
        /// The system's answer.
        source: io::Error,
    },
    /// Anybody could pass for the server.
    #[error(
        "enable.ssl.certificate.verification=false is not supported: set ssl.ca.location to the certificate of the server or its issuer"
    )]
    Unverified,
    /// SCRAM never sends a password, and HTTP would.
    #[error(
        "this request uses HTTP, which would send the password unencrypted: use a SASL_SSL listener, or allow it with sasl.mechanism=PLAIN"
    )]
    Exposed,
    /// Those of TLS.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// Those of the login.
    #[error(transparent)]
    Sasl(#[from] SaslError),
}

impl Settings {
    /// Reads the stores that are named. Properties that are not about security are left alone.
    pub fn new(properties: &Properties) -> Result<Self, SettingsError> {
        let mut names = properties.iter().map(|(name, _)| name);
        let of_security = names.find(|name| name.starts_with("ssl.") || name.starts_with("sasl."));
        let protocol = match (properties.get(PROTOCOL), of_security) {
            (Some(name), _) => Protocol::named(name).ok_or_else(|| SettingsError::UnknownProtocol(name.to_owned()))?,
            (None, Some(name)) => return Err(SettingsError::NoProtocol(name.to_owned())),
            (None, None) => Protocol::Plaintext,
        };
        let mut settings = Settings::default();
        if protocol.has_tls() {
            settings.tls = Some(tls::client_config(&librdkafka::as_javas(properties)?)?);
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

    /// What it logs in with, if it does.
    pub fn sasl(&self) -> Option<&sasl::Client> {
        self.sasl.as_ref()
    }

    /// Begins TLS on a socket that was connected to `host`, if there is any. The error's text is for a person.
    pub async fn secure(&self, socket: TcpStream, host: &str) -> io::Result<Stream> {
        // Without it small requests may wait; where it is refused, they only wait.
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

    /// The value of HTTP's header `Authorization` for the server at this address, if it logs in.
    pub async fn authorization(&self, server: IpAddr) -> Result<Option<String>, SettingsError> {
        let Some(sasl) = &self.sasl else { return Ok(None) };
        if sasl.mechanism().starts_with("SCRAM") && !self.has_tls() && !server.to_canonical().is_loopback() {
            return Err(SettingsError::Exposed);
        }
        Ok(Some(sasl.authorization().await?))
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
