//! Compares the broker's settings with those that [protect](weir_config::protection) its data directory, and stores them there.

use node::{Node, StartError, StoredSettings};
use storage::disk::RealDisk;
use weir_config::{BrokerConfig, protection};
use weir_kafka::live_config::LiveConfig;

use super::ServeError;

/// Fails if the start would weaken the directory's protection only because settings are missing.
pub(super) fn check(config: &BrokerConfig, node: &Node) -> Result<(), ServeError> {
    let image = node.image();
    let stored = read(config)?.unwrap_or_else(|| protection::infer(&image, config.node_id));
    Ok(protection::check(&LiveConfig::of(config, &image), &stored)?)
}

/// Makes the settings durable. Call after the registration, and before serving clients.
pub(super) fn store(config: &BrokerConfig, node: &Node) -> Result<(), ServeError> {
    // A new node has only now received the ACLs of its cluster.
    check(config, node)?;
    let settings = protection::to_store(config);
    if read(config)?.as_ref() != Some(&settings) {
        let written = settings.write(&RealDisk::new(1), &config.data_dir);
        written.map_err(StartError::from)?;
    }
    Ok(())
}

fn read(config: &BrokerConfig) -> Result<Option<StoredSettings>, StartError> {
    Ok(StoredSettings::read(&RealDisk::to_read(1), &config.data_dir)?)
}
