//! The file of `--command-config`: a Kafka client's properties.

use std::fmt::Display;
use std::path::Path;

use security::Properties;
use security::client::Settings;

use super::error::ToolError;
use weir_config::java_properties;

/// What the tools take of it. Other properties are for other clients that read the same file.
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
            security: Settings::new(&properties).map_err(|problem| failed(path, &problem))?,
        })
    }
}

/// All that such a file sets.
pub(super) fn read_properties(path: &Path) -> Result<Properties, ToolError> {
    let bytes = std::fs::read(path).map_err(|problem| failed(path, &client::in_words(&problem)))?;
    let entries = java_properties::parse(&bytes).map_err(|bad| failed(path, &format!("line {}: {bad}", bad.line)))?;
    Ok(entries.into_iter().map(|entry| (entry.key, entry.value)).collect())
}

fn failed(path: &Path, problem: &dyn Display) -> ToolError {
    ToolError::Failed(format!("{}: {problem}", path.display()))
}
