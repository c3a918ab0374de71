//! `weir restore`.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use backup::{Restore, Wanted};
use clap::Args;
use storage::disk::RealDisk;

use super::{PlaceArgs, open, with_progress};
use crate::cluster_args::block_on;
use crate::error::ToolError;
use crate::log::{KeyArgs, give_to_owner};
use crate::time::parse_time;
use weir_config::encryption;

/// Files that are open at once.
const MAX_DESCRIPTORS: usize = 128;

/// Arguments of `weir restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    at: PlaceArgs,
    /// The data directory to make: a new or an empty one
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// As of this moment: 2026-01-31T12:00, 2h (ago), or ms since 1970 [default: the newest backup]
    #[arg(long, value_name = "TIME", value_parser = parse_time, allow_hyphen_values = true)]
    until: Option<i64>,
    /// This backup, as it was taken; `weir backup list` names them
    #[arg(long, value_name = "ID", conflicts_with = "until")]
    backup: Option<String>,
    /// Only these topics
    #[arg(long = "topic", value_name = "NAME", value_delimiter = ',')]
    topics: Vec<String>,
    /// Where records from before that moment were compacted away, let the partition end there
    #[arg(long, requires = "until")]
    accept_loss: bool,
    /// The id of the node that will start on it
    #[arg(long, value_name = "ID", default_value_t = 1, value_parser = clap::value_parser!(i32).range(0..))]
    node_id: i32,
    #[command(flatten)]
    key: KeyArgs,
}

pub(crate) fn run(args: &RestoreArgs) -> Result<(), ToolError> {
    let (store, key) = (open(&args.at.place)?, args.key.source());
    let disk = |dir: &Path| {
        encryption::for_node(Arc::new(RealDisk::new(MAX_DESCRIPTORS)), dir, key.as_ref()).map_err(io::Error::other)
    };
    let restoring = with_progress(async |progress| {
        let restore = Restore {
            wanted: Wanted {
                backup: args.backup.clone(),
                until_ms: args.until,
                topics: args.topics.clone(),
                accepts_loss: args.accept_loss,
            },
            data_dir: &args.data_dir,
            node_id: args.node_id,
            disk: &disk,
            progress,
        };
        Ok(backup::restore(&store, restore).await?)
    });
    let restored = block_on(restoring)?;
    give_to_owner(&args.data_dir).map_err(|error| {
        let dir = args.data_dir.display();
        ToolError::Failed(format!("{dir} is restored, and its files are still root's: {error}"))
    })?;
    args.at.output.show(&restored)
}
