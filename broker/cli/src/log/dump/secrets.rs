//! What a dump leaves out unless it is told otherwise: dumps are pasted into reports.

use std::path::Path;

use node::metadata::record::{Record, SnapshotPart};

use weir_config::is_secret;

pub(super) const HIDDEN: &str = "(hidden: --show-secrets prints it)";

/// Words in the names of files that may lie in a data directory, and are nobody's business.
const SECRET_NAMES: [&str; 5] = ["secret", "password", "key", ".pem", ".properties"];
/// Kafka's file of a directory's ids.
const HARMLESS: &str = "meta.properties";

/// What is said in the place of a record that has a secret. It goes by the bytes alone, since a file of the metadata may have been
/// copied to anywhere.
pub(super) fn stand_in(key: Option<&[u8]>, value: Option<&[u8]>) -> Option<String> {
    let value = value.filter(|_| key.is_none())?;
    if let Some(data @ SnapshotPart::Data(_)) = SnapshotPart::decode(value) {
        // Any piece of a snapshot may have some.
        return Some(format!("{data:?}"));
    }
    let mut record = Record::decode(value).ok()?;
    match &mut record {
        // Its `Debug` has neither salt nor keys.
        Record::UserScramCredential(_) => {}
        Record::Config(config) if is_secret(config) => *config.value.as_mut()? = HIDDEN.to_owned(),
        _ => return None,
    }
    Some(format!("{record:?}"))
}

/// Whether a file of text may hold a secret.
pub(super) fn is_secret_file(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    name != HARMLESS && SECRET_NAMES.iter().any(|word| name.contains(word))
}
