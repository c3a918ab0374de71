//! Reads `--command-config`, a Kafka client properties file.

use std::fmt::Display;
use std::path::Path;

use security::Properties;
use security::client::Settings;

use super::error::{ToolError, failed};
use weir_config::java_properties;

/// The properties that the CLI uses. Others are ignored, because other clients may share the file.
#[derive(Debug, Default)]
pub(super) struct CommandConfig {
    /// `bootstrap.servers`.
    pub bootstrap: Option<String>,
    /// `security.protocol`, `ssl.*` and `sasl.*`.
    pub security: Settings,
}

impl CommandConfig {
    pub(super) fn read(path: &Path) -> Result<Self, ToolError> {
        let properties = read_properties(path)?;
        Ok(CommandConfig {
            bootstrap: properties.get("bootstrap.servers").map(str::to_owned),
            security: Settings::new(&properties).map_err(|problem| file_error(path, &problem))?,
        })
    }
}

pub(super) fn read_properties(path: &Path) -> Result<Properties, ToolError> {
    let bytes = std::fs::read(path).map_err(|problem| file_error(path, &client::in_words(&problem)))?;
    let entries =
        java_properties::parse(&bytes).map_err(|bad| file_error(path, &format!("line {}: {bad}", bad.line)))?;
    Ok(entries.into_iter().map(|entry| (entry.key, entry.value)).collect())
}

fn file_error(path: &Path, problem: &dyn Display) -> ToolError {
    failed!("{}: {problem}", path.display())
}
