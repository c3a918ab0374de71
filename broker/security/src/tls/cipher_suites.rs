//! Selects the TLS versions and cipher suites to offer.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::version::{TLS12, TLS13};
use rustls::{ConfigBuilder, ConfigSide, SupportedCipherSuite, WantsVerifier, WantsVersions};

use super::TlsError;
use crate::Properties;

const PROTOCOLS: &str = "ssl.enabled.protocols";
const ENGINE_FACTORY_CLASS: &str = "ssl.engine.factory.class";
const SUITES: &str = "ssl.cipher.suites";

/// Starts a rustls configuration. Unsupported entries in lists written for Java, such as TLSv1.1 or CBC suites, are
/// ignored as long as one remains.
pub(super) fn config_builder<S: ConfigSide>(
    properties: &Properties,
    builder: fn(Arc<CryptoProvider>) -> ConfigBuilder<S, WantsVersions>,
) -> Result<ConfigBuilder<S, WantsVerifier>, TlsError> {
    if properties
        .get(ENGINE_FACTORY_CLASS)
        .is_some_and(|class| !class.starts_with("org.apache.kafka."))
    {
        let problem = "Java classes cannot be loaded, so the checks of this class would not run; remove the setting";
        return Err(TlsError::invalid_setting(ENGINE_FACTORY_CLASS, problem));
    }
    let named = properties.list(PROTOCOLS);
    let versions = [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)].into_iter();
    let versions = versions.filter(|(name, _)| named.is_empty() || named.contains(name));
    let versions: Vec<_> = versions.map(|(_, version)| version).collect();
    if versions.is_empty() {
        return Err(TlsError::invalid_setting(PROTOCOLS, "must include TLSv1.2 or TLSv1.3"));
    }

    let mut provider = aws_lc_rs::default_provider();
    let mut supported = provider.cipher_suites;
    supported.retain(|suite| versions.contains(&suite.version()));
    supported.sort_by_key(|suite| speed_rank(&iana_name(suite)));
    let find = |wanted: &str| supported.iter().find(|suite| iana_name(suite) == wanted).copied();
    provider.cipher_suites = match properties.list(SUITES) {
        named if named.is_empty() => supported.clone(),
        named => named.into_iter().filter_map(find).collect(),
    };
    // Do not offer a version without a cipher suite, because the peer could choose it.
    let has_suite = |version: &_| provider.cipher_suites.iter().any(|suite| suite.version() == *version);
    let versions: Vec<_> = versions.into_iter().filter(has_suite).collect();
    builder(Arc::new(provider))
        .with_protocol_versions(&versions)
        .map_err(|_| {
            let supported: Vec<_> = supported.iter().map(iana_name).collect();
            TlsError::invalid_setting(SUITES, format!("must include one of {}", supported.join(", ")))
        })
}

/// The suite's IANA name, as used by Java.
fn iana_name(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}

/// Orders suites by speed: AES-128-GCM first if the CPU has AES instructions, otherwise ChaCha20.
fn speed_rank(suite: &str) -> u8 {
    match suite {
        _ if suite.contains("AES_128") => 1,
        _ if suite.contains("AES_256") => 2,
        _ if has_hardware_aes() => 3,
        _ => 0,
    }
}

fn has_hardware_aes() -> bool {
    std::cfg_select! {
        target_arch = "x86_64" => std::arch::is_x86_feature_detected!("aes"),
        target_arch = "aarch64" => std::arch::is_aarch64_feature_detected!("aes"),
        _ => false,
    }
}
