//! `weir.settings`: the static settings that protected the directory's data when a broker last started on it.
//!
//! The file has one `name=value` line per setting, and no secrets.

use std::collections::BTreeMap;
use std::path::Path;

use storage::disk::{Disk, replace_file};
use weir_settings::{Assignment, Origin, Settings};

use super::DataDirError;
use super::roster::read_text;

pub(super) const STORED_SETTINGS: &str = "weir.settings";

/// Setting values by name. No value contains a line break.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredSettings(pub BTreeMap<String, String>);

impl StoredSettings {
    /// Returns `None` if no broker has stored its settings in `dir`.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<Self>, DataDirError> {
        let path = dir.join(STORED_SETTINGS);
        let Some(text) = read_text(disk, &path).map_err(|source| DataDirError::Io { path, source })? else {
            return Ok(None);
        };
        let entry = |line: &str| {
            let (name, value) = line.split_once('=')?;
            Some((name.to_owned(), value.to_owned()))
        };
        let entries: Option<_> = text.lines().map(entry).collect();
        let entries = entries.ok_or_else(|| DataDirError::Unreadable(dir.join(STORED_SETTINGS)))?;
        Ok(Some(StoredSettings(entries)))
    }

    /// Replaces the file atomically. It is durable on return.
    pub fn write(&self, disk: &dyn Disk, dir: &Path) -> Result<(), DataDirError> {
        let lines = self.0.iter().map(|(name, value)| format!("{name}={value}\n"));
        let (path, text) = (dir.join(STORED_SETTINGS), lines.collect::<String>());
        replace_file(disk, &path, text.as_bytes()).map_err(|source| DataDirError::Io { path, source })
    }

    /// The typed values, over the defaults. A value that this release rejects counts as unset.
    pub fn settings(&self) -> Settings {
        let assignments = self.0.iter().map(|(name, value)| Assignment {
            name: name.clone(),
            value: value.clone(),
            origin: Origin::Preset(STORED_SETTINGS),
        });
        Settings::read(assignments).0
    }
}
