//! Where the key of the data directory, or of the remote store, comes from.

use std::fmt;
use std::path::PathBuf;

use super::ConfigError;
use super::error::conflict;
use super::settings::Settings;

const FILE: &str = "weir.encryption.key.file";
const COMMAND: &str = "weir.encryption.key.command";

/// Where the key of an encrypted data directory comes from.
#[derive(Clone, PartialEq, Eq)]
pub enum KeySource {
    /// `weir.encryption.key.file`.
    File(PathBuf),
    /// `weir.encryption.key.command`.
    Command(String),
}

impl KeySource {
    /// Returns `None` if encryption is not configured. An empty value, as from an unset variable, is an error and does
    /// not disable encryption.
    pub(super) fn for_data_dir(settings: &Settings) -> Result<Option<Self>, ConfigError> {
        Self::from_settings(settings, FILE, COMMAND)
    }

    /// Reads a key source from the mutually exclusive settings named `file` and `command`.
    pub(super) fn from_settings(settings: &Settings, file: &str, command: &str) -> Result<Option<Self>, ConfigError> {
        let refused = |name: &str, problem: String| Err(conflict(settings, name, problem));
        let empty = |name: &str| refused(name, format!("{name} is empty: set a value or remove it"));
        match (settings.value(file).to_text(), settings.value(command).to_text()) {
            (None, None) => Ok(None),
            (Some(_), Some(_)) => refused(file, format!("{file} and {command} are both set: keep one")),
            (Some(path), None) if path.is_empty() => empty(file),
            (Some(path), None) => Ok(Some(KeySource::File(path.into()))),
            (None, Some(text)) if text.is_empty() => empty(command),
            (None, Some(text)) => Ok(Some(KeySource::Command(text))),
        }
    }
}

/// Omits the command's text, which may contain a secret.
impl fmt::Display for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            KeySource::File(path) => write!(f, "the key file {}", path.display()),
            KeySource::Command(_) => f.write_str("the key command"),
        }
    }
}

impl fmt::Debug for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
