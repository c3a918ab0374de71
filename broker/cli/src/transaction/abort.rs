//! `weir transaction abort`.

use clap::Args;
use clap_complete::ArgValueCompleter;

use super::hanging;
use crate::cluster_args::ClientArgs;
use crate::confirm::confirm;
use crate::dynamic_completion;
use crate::error::{ToolError, bail};
use crate::outcomes::Outcome;
use client::Cluster;
use client::admin::IfDeleted;

#[derive(Debug, Args)]
pub(super) struct AbortArgs {
    /// Transactional id
    #[arg(value_name = "ID", required_unless_present = "topic", conflicts_with = "topic")]
    id: Option<String>,
    /// Topic of a hanging transaction, as reported by find-hanging
    #[arg(long, value_name = "NAME", requires_all = ["partition", "start_offset"], add = ArgValueCompleter::new(dynamic_completion::topics))]
    topic: Option<String>,
    /// Partition of the hanging transaction
    #[arg(long, value_name = "N", requires = "topic")]
    partition: Option<i32>,
    /// First offset of the hanging transaction
    #[arg(long, value_name = "OFFSET", requires = "topic")]
    start_offset: Option<i64>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) async fn run(args: &AbortArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    match (&args.id, &args.topic, args.partition.zip(args.start_offset)) {
        (Some(id), ..) => abort_by_id(args, &cluster, id).await,
        (None, Some(topic), Some((index, offset))) => abort_hanging(args, &cluster, (topic, index), offset).await,
        _ => unreachable!("clap requires an id, or a topic, partition and offset"),
    }
}

async fn abort_by_id(args: &AbortArgs, cluster: &Cluster, id: &str) -> Result<(), ToolError> {
    let known = super::describe_id(cluster, id).await?;
    if known.state != "Ongoing" {
        bail!("{id} has no open transaction: its state is {}", known.state);
    }
    confirm(
        args.yes,
        &format!("Abort the transaction of {id} and fence its producer?"),
    )?;
    cluster.fence(id, known.timeout_ms).await?;
    Outcome::done(id).show("transaction", "aborted", &args.client.output)
}

/// Aborts only a hanging transaction. If a coordinator could still commit it, the commit would lack this partition's
/// records.
async fn abort_hanging(
    args: &AbortArgs,
    cluster: &Cluster,
    (topic, index): (&str, i32),
    offset: i64,
) -> Result<(), ToolError> {
    confirm(
        args.yes,
        &format!("Abort the transaction at offset {offset} of {topic}-{index}?"),
    )?;
    let mut found = hanging::find(cluster, &[(topic.to_owned(), index)], IfDeleted::Fail).await?;
    found.retain(|it| it.start_offset == offset);
    let Some(open) = found.first() else {
        bail!(
            "no hanging transaction at offset {offset} of {topic}-{index}\n  run `weir transaction find-hanging`; abort a transaction \
             that its coordinator knows by its id"
        );
    };
    cluster.abort_in_partition(open).await?;
    args.client.note("aborted");
    args.client.show(&hanging::report(&found))
}
