//! Maps librdkafka's TLS properties to Java's, so that kcat and confluent-kafka config files work.

use std::fs;

use super::SettingsError;
use crate::Properties;

/// (librdkafka's file property, its inline PEM property, Java's inline PEM property)
const PEM_PROPERTY_NAMES: [(&str, &str, &str); 3] = [
    ("ssl.ca.location", "ssl.ca.pem", "ssl.truststore.certificates"),
    (
        "ssl.certificate.location",
        "ssl.certificate.pem",
        "ssl.keystore.certificate.chain",
    ),
    ("ssl.key.location", "ssl.key.pem", "ssl.keystore.key"),
];

/// Returns a copy with the Java equivalents added.
pub(super) fn to_java_names(properties: &Properties) -> Result<Properties, SettingsError> {
    if properties.get("enable.ssl.certificate.verification") == Some("false") {
        return Err(SettingsError::Unverified);
    }
    let mut mapped = properties.clone();
    for (name, pem_name, java_name) in PEM_PROPERTY_NAMES {
        // `probe` selects the system's CA certificates.
        if let Some(path) = properties.get(name).filter(|path| *path != "probe") {
            let path = path.to_owned();
            let text = fs::read_to_string(&path).map_err(|source| SettingsError::Unread { name, path, source })?;
            // The suffix keeps an empty file from counting as unset.
            mapped.set(java_name, format!("{text}\n#"));
        } else if let Some(text) = properties.get(pem_name) {
            mapped.set(java_name, text);
        }
    }
    Ok(mapped)
}
