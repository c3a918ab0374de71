//! `weir kv drop-index`.

use clap::Args;
use model::Index;

use super::{TableArgs, indexes};
use crate::cluster_args::ClusterArgs;
use crate::error::{ToolError, bail};

#[derive(Debug, Args)]
pub(super) struct DropIndexArgs {
    #[command(flatten)]
    table: TableArgs,
    /// The index as `weir kv list` shows it, such as city+age, email:unique or body:text
    index: Index,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) async fn run(args: &DropIndexArgs) -> Result<(), ToolError> {
    let (table, cluster) = (&args.table.table, args.cluster.connect().await?);
    let mut list = indexes::read(&cluster, table).await?;
    // The kind has to match too, so that `email` never removes the constraint `email:unique`.
    if !list.contains(&args.index) {
        bail!(
            "table {table} has no index {}\n  {}",
            args.index,
            indexes::summary(table, &list)
        );
    }
    list.retain(|index| *index != args.index);
    indexes::write(&cluster, table, &list).await?;
    eprintln!("{}", indexes::summary(table, &list));
    Ok(())
}
