//! `weir topic list`.

use clap::Args;
use serde::Serialize;

use crate::cluster_args::ClientArgs;
use crate::error::ToolError;
use crate::output::{Cell, Page, Report, Table, human_bytes};
use crate::partitions::warn_missing_sizes;
use crate::remote::report;

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Only topics whose name contains this text
    #[arg(value_name = "TEXT")]
    filter: Option<String>,
    /// Include internal topics
    #[arg(long, short)]
    all: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Serialize)]
struct TopicEntry {
    name: String,
    partitions: usize,
    replication_factor: usize,
    /// Partitions with replicas out of sync, without a leader, or out of service.
    impaired: usize,
    /// Partitions that a broker hosts but cannot fully serve. Only Weir reports these.
    out_of_service: usize,
    /// The size, counting one replica per partition; `None` if the brokers do not report it.
    bytes: Option<u64>,
    /// Bytes in the remote store, if the topic is tiered and its leaders report them.
    #[serde(skip_serializing_if = "Option::is_none")]
    remote_bytes: Option<u64>,
    internal: bool,
}

impl Report for Vec<TopicEntry> {
    fn draw(&self, page: &mut Page) {
        let mut table = Table::of(self)
            .column("topic", |it| match it.internal {
                true => Cell::dim(&it.name),
                false => Cell::strong(&it.name),
            })
            .column(">partitions", |it| Cell::plain(it.partitions))
            .column(">replicas", |it| Cell::plain(it.replication_factor))
            .column(">size", |it| Cell::or_dash(it.bytes.map(human_bytes)));
        if self.iter().any(|it| it.remote_bytes.is_some()) {
            table = table.column(">remote", |it| Cell::or_dash(it.remote_bytes.map(human_bytes)));
        }
        table
            .column("state", |it| match (it.out_of_service, it.impaired) {
                (0, 0) => Cell::good("ok"),
                (0, count) => Cell::bad(format!("{count} degraded")),
                (count, _) => Cell::bad(format!("{count} out of service")),
            })
            .draw(page);
    }
}

pub(super) async fn run(args: &ListArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    let mut topics = cluster.topics().await?;
    let disks = cluster.disks().await?;
    cluster.retain_existing(&mut topics).await?;
    warn_missing_sizes(&disks, &args.client.output);
    let faults = &disks.faults;
    let is_wanted = |name: &str| args.filter.as_ref().is_none_or(|text| name.contains(text.as_str()));
    topics.retain(|topic| (args.all || !topic.is_internal) && is_wanted(&topic.name));
    // A user without permission to describe log directories cannot get the tiered storage status either.
    let names = topics.iter().filter(|_| !disks.dirs.is_empty());
    let names: Vec<&str> = names.map(|it| it.name.as_str()).collect();
    let remote = report::fetch_if_tiered(&cluster, &args.client.cluster, &names, &args.client.output).await;
    let listed = topics.into_iter().map(|topic| TopicEntry {
        remote_bytes: remote.remote_bytes(&topic.name),
        bytes: disks.sizes.as_ref().and_then(|sizes| {
            let each = topic.partitions.iter().map(|it| {
                // A partition that no broker lists is new if it has a leader. Otherwise its size is unknown.
                let listed = sizes.get(&(topic.name.clone(), it.index));
                listed.copied().or(it.leader.map(|_| 0))
            });
            each.sum()
        }),
        partitions: topic.partitions.len(),
        replication_factor: topic.partitions.iter().map(|it| it.replicas.len()).max().unwrap_or(0),
        impaired: (topic.partitions.iter())
            .filter(|it| {
                it.leader.is_none()
                    || it.isr.len() < it.replicas.len()
                    || faults.contains_key(&(topic.name.clone(), it.index))
            })
            .count(),
        out_of_service: faults.keys().filter(|(name, _)| *name == topic.name).count(),
        internal: topic.is_internal,
        name: topic.name,
    });
    let all: Vec<_> = listed.collect();
    let if_empty = &match &args.filter {
        Some(text) => format!("no topic has {text:?} in its name"),
        None => "no topics; create one with `weir topic create NAME`".to_owned(),
    };
    args.client.output.show_list(&all, if_empty)?;
    if all.iter().any(|topic| topic.impaired > 0) {
        args.client.note("the cluster has problems: run `weir cluster health`");
    }
    Ok(())
}
