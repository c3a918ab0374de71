//! The file of `--command-config`: a Kafka client's properties.

use std::fmt::Display;
use std::path::Path;

use security::Properties;
use security::client::Settings;

use super::error::ToolError;
use crate::config::java_properties;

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
        let failed = |problem: &dyn Display| ToolError::Failed(format!("{}: {problem}", path.display()));
        let bytes = std::fs::read(path).map_err(|problem| failed(&client::in_words(&problem)))?;
        let entries = java_properties::parse(&bytes).map_err(|bad| failed(&format!("line {}: {bad}", bad.line)))?;
        let properties: Properties = entries.into_iter().map(|entry| (entry.key, entry.value)).collect();
        Ok(CommandConfig {
            bootstrap: properties.get("bootstrap.servers").map(str::to_owned),
            security: Settings::new(&properties).map_err(|problem| failed(&problem))?,
        })
    }
}
