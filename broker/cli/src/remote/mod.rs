//! `weir remote …`: tiered storage.

mod repair;
pub(crate) mod report;
mod status;
mod verify;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use storage::disk::encrypted::Entropy;
use tiered_storage::encryption::MasterKeys;
use weir_config::KeySource;
use weir_config::encryption::read_keys;

use crate::cluster_args::block_on;
use crate::error::ToolError;

/// Arguments of `weir remote`.
#[derive(Debug, Args)]
pub struct RemoteArgs {
    #[command(subcommand)]
    command: RemoteCommand,
}

#[derive(Debug, Subcommand)]
enum RemoteCommand {
    /// Show the local and remote size, upload lag and errors of tiered topics
    ///
    /// Sizes and offsets are those of each partition's leader. The brokers do not ask the store, so this also works during an outage.
    Status(status::Args),
    /// Check that the remote store has every object that its manifests name
    ///
    /// It reads the store directly, with the credentials of this shell, and changes nothing. The cluster may be running. The exit status
    /// is 1 if an object is missing or corrupt; orphans do not count.
    Verify(verify::VerifyArgs),
    /// Repair remote logs that have lost objects, or that do not match their partitions
    ///
    /// Each leader rebuilds its manifest, and uploads again what it still has. A repair that would lose records changes nothing
    /// without --accept-loss; the exit status is then 1.
    Repair(repair::RepairArgs),
}

pub(super) fn run(args: &RemoteArgs) -> Result<(), ToolError> {
    match &args.command {
        RemoteCommand::Status(args) => block_on(status::run(args)),
        RemoteCommand::Verify(args) => block_on(verify::run(args)),
        RemoteCommand::Repair(args) => block_on(repair::run(args)),
    }
}

/// Reads the keys of an encrypted store from a file or a command, if one is given.
pub(super) fn master_keys(file: &Option<PathBuf>, command: &Option<String>) -> Result<Option<MasterKeys>, ToolError> {
    let source = file.clone().map(KeySource::File);
    let source = source.or_else(|| command.clone().map(KeySource::Command));
    let keys = source.as_ref().map(read_keys).transpose().map_err(ToolError::failed)?;
    Ok(keys.map(|mut keys| MasterKeys::new(keys.remove(0), keys, Entropy::of_the_system())))
}
