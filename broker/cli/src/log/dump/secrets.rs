//! Hides secrets in a dump unless `--show-secrets` is given, because dumps get pasted into bug reports.

use std::path::Path;

use node::metadata::record::{Record, SnapshotPart};

use weir_config::is_secret;

pub(super) const HIDDEN: &str = "(hidden: --show-secrets prints it)";

/// A file whose name contains one of these is treated as secret.
const SECRET_NAMES: [&str; 5] = ["secret", "password", "key", ".pem", ".properties"];
/// Exempt from `SECRET_NAMES`: it holds only ids.
const KAFKA_META_FILE: &str = "meta.properties";

/// Returns a redacted description if the record holds a secret. Decides by content, not by path, because a metadata
/// segment may have been copied anywhere.
pub(super) fn redact_record(key: Option<&[u8]>, value: Option<&[u8]>) -> Option<String> {
    let value = value.filter(|_| key.is_none())?;
    if let Some(data @ SnapshotPart::Data(_)) = SnapshotPart::decode(value) {
        // Any snapshot chunk may contain secrets.
        return Some(format!("{data:?}"));
    }
    let mut record = Record::decode(value).ok()?;
    match &mut record {
        // The `Debug` output omits the salt and keys.
        Record::UserScramCredential(_) => {}
        Record::Config(config) if is_secret(config) => *config.value.as_mut()? = HIDDEN.to_owned(),
        _ => return None,
    }
    Some(format!("{record:?}"))
}

pub(super) fn is_secret_file(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    name != KAFKA_META_FILE && SECRET_NAMES.iter().any(|word| name.contains(word))
}
