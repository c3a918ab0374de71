//! librdkafka's names for certificates and keys, so that a file of kcat or of confluent-kafka does.

use std::fs;

use super::SettingsError;
use crate::Properties;

/// Its name for a file, its name for the text, and Java's for the text.
const NAMES: [(&str, &str, &str); 3] = [
    ("ssl.ca.location", "ssl.ca.pem", "ssl.truststore.certificates"),
    (
        "ssl.certificate.location",
        "ssl.certificate.pem",
        "ssl.keystore.certificate.chain",
    ),
    ("ssl.key.location", "ssl.key.pem", "ssl.keystore.key"),
];

/// The same properties under Java's names.
pub(super) fn as_javas(properties: &Properties) -> Result<Properties, SettingsError> {
    if properties.get("enable.ssl.certificate.verification") == Some("false") {
        return Err(SettingsError::Unverified);
    }
    let mut javas = properties.clone();
    for (name, of_text, of_java) in NAMES {
        // `probe` asks for the system's roots.
        if let Some(path) = properties.get(name).filter(|path| *path != "probe") {
            let path = path.to_owned();
            let text = fs::read_to_string(&path).map_err(|source| SettingsError::Unread { name, path, source })?;
            // Never empty, which would count as not set.
            javas.set(of_java, format!("{text}\n#"));
        } else if let Some(text) = properties.get(of_text) {
            javas.set(of_java, text);
        }
    }
    Ok(javas)
}
