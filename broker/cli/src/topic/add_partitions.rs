//! `weir topic add-partitions`.

use clap::{ArgGroup, Args};
use clap_complete::ArgValueCompleter;
use client::Cluster;
use client::admin::Topic;
use serde::Serialize;

use crate::cluster_args::{ClientArgs, existing_topic, topic_setting};
use crate::config::confirm_loss;
use crate::config::impact::{check_failed_warning, record_count};
use crate::dynamic_completion;
use crate::error::{ToolError, bail};
use crate::output::{Cell, Page, Report};

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("how_many").required(true).args(["add", "total"])))]
pub(super) struct AddPartitionsArgs {
    /// Topic name
    #[arg(value_name = "NAME", add = ArgValueCompleter::new(dynamic_completion::topics))]
    name: String,
    /// Number of partitions to add
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    add: Option<i32>,
    /// New total number of partitions
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    total: Option<i32>,
    /// Only validate the change
    #[arg(long)]
    dry_run: bool,
    /// Confirm the change for a compacted topic that has records
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Serialize)]
struct AddPartitionsReport {
    name: String,
    partitions_before: usize,
    partitions: i32,
    dry_run: bool,
}

impl Report for AddPartitionsReport {
    fn draw(&self, page: &mut Page) {
        let verb = if self.dry_run { "would grow" } else { "grew" };
        page.line(Cell::good(format!(
            "topic {} {verb} from {} to {} partitions",
            self.name, self.partitions_before, self.partitions
        )));
    }
}

pub(super) async fn run(args: &AddPartitionsArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    let topic = existing_topic(&cluster, &args.name).await?;
    let before = topic.partitions.len();
    let now = i32::try_from(before).unwrap_or(i32::MAX);
    let total = args.total.unwrap_or_else(|| now.saturating_add(args.add.unwrap_or(0)));
    if total <= now {
        bail!(
            "topic {} already has {now} partitions, and the count can only be increased: pass a larger --total",
            args.name
        );
    }
    let warning = compaction_warning(&cluster, &topic).await;
    if let Some(warning) = warning.unwrap_or_else(|problem| Some(check_failed_warning(&args.name, problem))) {
        // Validate before prompting, because the broker may reject the change, as it does for a table.
        cluster.create_partitions(&args.name, total, true).await?;
        confirm_loss(&[warning], "Add the partitions?", args.yes, args.dry_run)?;
    }
    cluster.create_partitions(&args.name, total, args.dry_run).await?;
    if !args.dry_run {
        // Ignore a timeout: the partitions exist, and clients will wait for their leaders.
        let _ = cluster.await_leaders(&args.name, total.unsigned_abs() as usize).await;
        args.client.note("existing keys may now map to different partitions");
    }
    args.client.show(&AddPartitionsReport {
        name: args.name.clone(),
        partitions_before: before,
        partitions: total,
        dry_run: args.dry_run,
    })
}

/// Compaction works within a partition, so a key that moves leaves its old record behind.
async fn compaction_warning(cluster: &Cluster, topic: &Topic) -> Result<Option<String>, ToolError> {
    let policy = topic_setting(cluster, &topic.name, "cleanup.policy").await?;
    let is_compacted = policy.is_some_and(|policy| policy.contains("compact"));
    Ok((is_compacted && record_count(cluster, topic).await? > 0).then(|| {
        format!(
            "{} is compacted and has records. Most keys will move to another partition, and their existing records stay behind: \
             updates and tombstones no longer replace them, consumers can read stale values, and a table hides them",
            topic.name
        )
    }))
}
