//! `weir.encryption.*`: where the key of the data directory comes from.

use std::fmt;
use std::path::PathBuf;

use super::ConfigError;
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
    /// `None`: nothing is encrypted. A value that is empty, as of a variable that nobody has set, is refused and does not mean that.
    pub(super) fn of(settings: &Settings) -> Result<Option<Self>, ConfigError> {
        let refused = |name: &str, problem: String| {
            let origin = settings.origin(name);
            Err(ConfigError::Conflict { origin, problem })
        };
        let empty = |name: &str| refused(name, format!("{name} is empty: set a value or remove it"));
        match (settings.value(FILE).to_text(), settings.value(COMMAND).to_text()) {
            (None, None) => Ok(None),
            (Some(_), Some(_)) => refused(FILE, format!("{FILE} and {COMMAND} are both set: keep one")),
            (Some(path), None) if path.is_empty() => empty(FILE),
            (Some(path), None) => Ok(Some(KeySource::File(path.into()))),
            (None, Some(command)) if command.is_empty() => empty(COMMAND),
            (None, Some(command)) => Ok(Some(KeySource::Command(command))),
        }
    }
}

/// A command may have a secret in it.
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
