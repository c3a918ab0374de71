//! `weir topic alter`.

use clap::Args;
use clap_complete::ArgValueCompleter;

use crate::cluster_args::{ClientArgs, existing_topic};
use crate::config::{ChangeArgs, apply_changes};
use crate::dynamic_completion;
use crate::error::ToolError;
use client::admin::Resource;

#[derive(Debug, Args)]
pub(super) struct AlterArgs {
    /// Topic name
    #[arg(value_name = "NAME", add = ArgValueCompleter::new(dynamic_completion::topics))]
    name: String,
    #[command(flatten)]
    changes: ChangeArgs,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) async fn run(args: &AlterArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    existing_topic(&cluster, &args.name).await?;
    apply_changes(&cluster, &args.client, &Resource::topic(&args.name), &[], &args.changes).await
}
