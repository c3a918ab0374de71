//! `weir transaction find-hanging`.

use std::collections::BTreeSet;

use clap::Args;
use clap_complete::ArgValueCompleter;
use serde::Serialize;

use crate::cluster_args::ClientArgs;
use crate::dynamic_completion;
use crate::error::{ToolError, bail, failed};
use crate::output::{Cell, Page, Report, Table};
use crate::partitions::partitions_of;
use client::Cluster;
use client::admin::{IfDeleted, OpenTransaction, TopicPartition};
use node::metadata::topic_name::TRANSACTION_STATE_TOPIC;

#[derive(Debug, Args)]
pub(super) struct HangingArgs {
    /// Search only this topic
    #[arg(long, value_name = "NAME", add = ArgValueCompleter::new(dynamic_completion::topics))]
    topic: Option<String>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Serialize)]
pub(super) struct HangingTransaction {
    topic: String,
    partition: i32,
    start_offset: i64,
    producer_id: i64,
    producer_epoch: i16,
}

pub(super) fn report(open: &[OpenTransaction]) -> Vec<HangingTransaction> {
    let shown = open.iter().map(|it| HangingTransaction {
        topic: it.partition.0.clone(),
        partition: it.partition.1,
        start_offset: it.start_offset,
        producer_id: it.producer_id,
        producer_epoch: it.producer_epoch,
    });
    shown.collect()
}

impl Report for Vec<HangingTransaction> {
    fn draw(&self, page: &mut Page) {
        Table::of(self)
            .column("topic", |it| Cell::strong(&it.topic))
            .column(">partition", |it| Cell::plain(it.partition))
            .column(">start offset", |it| Cell::plain(it.start_offset))
            .column(">producer", |it| Cell::plain(it.producer_id))
            .column(">epoch", |it| Cell::plain(it.producer_epoch))
            .draw(page);
    }
}

pub(super) async fn run(args: &HangingArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    let topics = match &args.topic {
        Some(name) => vec![cluster.topic(name).await?],
        None => cluster.topics().await?,
    };
    let partitions = topics.iter().flat_map(partitions_of);
    let if_deleted = IfDeleted::fail_if(args.topic.is_some());
    let hanging = find(&cluster, &partitions.collect::<Vec<_>>(), if_deleted).await?;
    args.client
        .output
        .show_list(&report(&hanging), "no hanging transactions")?;
    let Some(first) = hanging.first() else { return Ok(()) };
    let ((topic, index), start_offset) = (&first.partition, first.start_offset);
    Err(failed!(
        "read_committed consumers are blocked\n  abort each transaction, for example with `weir transaction abort --topic {topic} \
             --partition {index} --start-offset {start_offset}`"
    ))
}

/// Returns the open transactions that no coordinator knows. Checks again afterwards, to exclude those that completed
/// meanwhile.
pub(super) async fn find(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    if_deleted: IfDeleted,
) -> Result<Vec<OpenTransaction>, ToolError> {
    let mut open = cluster.open_transactions(partitions, if_deleted).await?;
    if open.is_empty() {
        return Ok(open);
    }
    let producers: BTreeSet<i64> = open.iter().map(|it| it.producer_id).collect();
    let leaders = coordinator_epochs(cluster).await?;
    for listed in cluster.transactions(&Vec::from_iter(producers)).await? {
        let known = cluster.transaction(&listed.id).await?;
        open.retain(|it| it.producer_id != listed.producer_id || !known.partitions.contains(&it.partition));
    }
    if coordinator_epochs(cluster).await? != leaders {
        bail!("transaction coordinators moved during the check: retry");
    }
    let suspects: BTreeSet<_> = open.iter().map(|it| it.partition.clone()).collect();
    let still = cluster.open_transactions(&Vec::from_iter(suspects), if_deleted).await?;
    open.retain(|it| still.contains(it));
    Ok(open)
}

/// Returns the leader and epoch of each `__transaction_state` partition. Fails if one has no leader, because its
/// transactions would not be listed.
async fn coordinator_epochs(cluster: &Cluster) -> Result<Vec<(i32, Option<i32>)>, ToolError> {
    let topics = cluster.topics().await?;
    let state = topics.iter().filter(|it| it.name == TRANSACTION_STATE_TOPIC);
    let leaders = state.flat_map(|it| &it.partitions).map(|it| {
        let leader = it.leader.ok_or_else(|| {
            failed!(
                "cannot find hanging transactions: {TRANSACTION_STATE_TOPIC}-{} has no leader\n  run `weir cluster health`",
                it.index
            )
        })?;
        Ok((leader, it.leader_epoch))
    });
    leaders.collect()
}
