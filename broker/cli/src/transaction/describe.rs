//! `weir transaction describe`.

use clap::Args;
use serde::Serialize;

use crate::cluster_args::ClientArgs;
use crate::error::ToolError;
use crate::output::{Cell, Page, Report};
use crate::time::format_time;

#[derive(Debug, Args)]
pub(super) struct DescribeArgs {
    /// Transactional ids
    #[arg(required = true, value_name = "ID")]
    ids: Vec<String>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Serialize)]
struct TransactionDetails {
    id: String,
    state: String,
    producer_id: i64,
    producer_epoch: i16,
    timeout_ms: i32,
    /// Milliseconds since the epoch.
    started: Option<i64>,
    partitions: Vec<Partition>,
}

#[derive(Debug, Serialize)]
struct Partition {
    topic: String,
    partition: i32,
}

impl Report for Vec<TransactionDetails> {
    fn draw(&self, page: &mut Page) {
        for it in self {
            page.fields([
                ("transactional id", Cell::strong(&it.id)),
                ("state", Cell::plain(&it.state)),
                (
                    "producer",
                    Cell::plain(format!("{} in epoch {}", it.producer_id, it.producer_epoch)),
                ),
                ("time-out", Cell::plain(format!("{} ms", it.timeout_ms))),
                ("started", Cell::or_dash(it.started.map(format_time))),
            ]);
            if !it.partitions.is_empty() {
                page.heading("partitions");
                let row = |it: &Partition| vec![Cell::plain(&it.topic), Cell::plain(it.partition)];
                page.table(&["topic", ">partition"], it.partitions.iter().map(row).collect());
            }
        }
    }
}

pub(super) async fn run(args: &DescribeArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    let mut all = Vec::new();
    for id in &args.ids {
        let found = super::describe_id(&cluster, id).await?;
        let partitions = found
            .partitions
            .into_iter()
            .map(|(topic, partition)| Partition { topic, partition });
        all.push(TransactionDetails {
            id: id.clone(),
            state: found.state,
            producer_id: found.producer_id,
            producer_epoch: found.producer_epoch,
            timeout_ms: found.timeout_ms,
            started: found.started_ms,
            partitions: partitions.collect(),
        });
    }
    args.client.show(&all)
}
