//! `weir restore`.

use std::path::{Path, PathBuf};

use backup::{Restore, UnsealUsers, Wanted};
use clap::Args;
use weir_config::encryption::users;

use super::from_remote::FromRemoteArgs;
use super::{LocationArgs, open_store, with_progress};
use crate::cluster_args::block_on;
use crate::error::{ToolError, failed};
use crate::log::{KeyArgs, fix_ownership};
use crate::seed_nodes::SeedNodesArgs;
use crate::time::parse_time;

/// Arguments of `weir restore`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("may_lose").args(["until", "from_remote"]))]
pub struct RestoreArgs {
    #[command(flatten)]
    at: LocationArgs,
    /// Data directory to create; must be new or empty
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Restore to this point in time: 2026-01-31T12:00, 2h (ago), or ms since 1970 [default: the newest backup]
    #[arg(long, value_name = "TIME", value_parser = parse_time, allow_hyphen_values = true)]
    until: Option<i64>,
    /// Restore this backup (see `weir backup list`)
    #[arg(long, value_name = "ID", conflicts_with = "until")]
    backup: Option<String>,
    /// Restore only these topics
    #[arg(long = "topic", value_name = "NAME", value_delimiter = ',')]
    topics: Vec<String>,
    /// With --until, succeed even if the backups lack records from before that time; with --from-remote, skip damaged objects
    #[arg(long, requires = "may_lose")]
    accept_loss: bool,
    /// Id of the node that will use the directory
    #[arg(long, value_name = "ID", default_value_t = 1, value_parser = clap::value_parser!(i32).range(0..))]
    node_id: i32,
    /// Restore the SCRAM users with this copy of the old brokers' weir.backup.users.key.file
    #[arg(long, value_name = "FILE")]
    users_key_file: Option<PathBuf>,
    #[command(flatten)]
    remote: FromRemoteArgs,
    #[command(flatten)]
    nodes: SeedNodesArgs,
    #[command(flatten)]
    key: KeyArgs,
}

pub(crate) fn run(args: &RestoreArgs) -> Result<(), ToolError> {
    let store = open_store(&args.at.place)?;
    let disk = |dir: &Path| args.key.new_disk(dir);
    let unseal = (args.users_key_file.as_deref())
        .map(|key_file| move |sealed: &[u8]| users::unseal(sealed, key_file).map_err(|error| error.to_string()));
    let restore = Restore {
        wanted: Wanted {
            backup: args.backup.clone(),
            until_ms: args.until,
            topics: args.topics.clone(),
            accepts_loss: args.accept_loss,
        },
        data_dir: &args.data_dir,
        node_id: args.node_id,
        nodes: args.nodes.nodes(),
        unseal_users: unseal.as_ref().map(|unseal| unseal as UnsealUsers<'_>),
        disk: &disk,
        progress: &|_, _| (),
    };
    if !args.remote.from_remote {
        let restoring =
            with_progress(async |progress| Ok(backup::restore(&store, Restore { progress, ..restore }).await?));
        let restored = block_on(restoring)?;
        chown_data_dir(&args.data_dir)?;
        return args.at.output.show(&restored);
    }
    let location = &args.at.place;
    args.remote.confirm_takeover(location)?;
    let restored = block_on(with_progress(async |progress| {
        args.remote.restore(location, Restore { progress, ..restore }).await
    }))?;
    if !restored.dry_run {
        chown_data_dir(&args.data_dir)?;
    }
    args.at.output.show(&restored)
}

fn chown_data_dir(data_dir: &Path) -> Result<(), ToolError> {
    fix_ownership(data_dir).map_err(|error| {
        let dir = data_dir.display();
        failed!("restored {dir}, but its files are still owned by root: {error}")
    })
}
