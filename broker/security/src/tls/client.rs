//! Client-side TLS configuration.

use std::io;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;

use super::crl::RevokedCertificates;
use super::stores::{LocalIdentity, Stores, TRUST_STORE};
use super::trust::Trust;
use super::{TlsError, cipher_suites};
use crate::Properties;

const ENDPOINT_IDENTIFICATION: &str = "ssl.endpoint.identification.algorithm";

/// Builds a client configuration from Kafka's properties. Without a trust store, the system's roots are used.
pub fn client_config(properties: &Properties) -> Result<Arc<ClientConfig>, TlsError> {
    let stores = Stores::read(properties)?;
    let no_roots = || {
        let problem = "not set, and this system has no root certificates; set it to a trust store";
        TlsError::invalid_setting(TRUST_STORE, problem)
    };
    let mut trust = stores.trust()?.or_else(Trust::from_system).ok_or_else(no_roots)?;
    trust.revoked = RevokedCertificates::read(properties)?;
    configure(properties, stores.local_identity()?.as_ref(), trust)
}

/// Converts a host name or IP address to the name that the server's certificate must match.
pub fn server_name(host: &str) -> io::Result<ServerName<'static>> {
    let invalid = |_| io::Error::new(io::ErrorKind::InvalidInput, format!("{host} is not a valid host name"));
    ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(invalid)
}

pub(super) fn configure(
    properties: &Properties,
    own: Option<&LocalIdentity>,
    mut trust: Trust,
) -> Result<Arc<ClientConfig>, TlsError> {
    let algorithm = properties.exact(ENDPOINT_IDENTIFICATION).unwrap_or("https");
    trust.checks_host = match algorithm.trim().to_ascii_lowercase().as_str() {
        "https" => true,
        // Java disables verification with "", librdkafka with "none".
        "" | "none" => false,
        _ => {
            let problem = "must be https, or empty to disable host name verification";
            return Err(TlsError::invalid_setting(ENDPOINT_IDENTIFICATION, problem));
        }
    };
    let builder = cipher_suites::config_builder(properties, ClientConfig::builder_with_provider)?;
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(trust));
    let mut config = match own {
        Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&own.key)))),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}
