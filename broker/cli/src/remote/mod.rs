//! `weir remote …`: tiered storage.

pub(crate) mod report;
mod status;

use clap::{Args, Subcommand};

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
}

/// Runs `weir remote …`.
pub(super) fn run(args: &RemoteArgs) -> Result<(), ToolError> {
    match &args.command {
        RemoteCommand::Status(args) => block_on(status::run(args)),
    }
}
