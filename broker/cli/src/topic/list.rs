//! `weir topic list`.

use std::collections::BTreeMap;

use clap::Args;
use serde::Serialize;

use crate::cluster_args::ClusterArgs;
use crate::error::ToolError;
use crate::output::{Cell, OutputArgs, Page, Report, human_bytes};
use crate::partitions::tell_silent;

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Only topics whose name contains this text
    #[arg(value_name = "TEXT")]
    filter: Option<String>,
    /// Include internal topics
    #[arg(long, short)]
    all: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Serialize)]
struct TopicEntry {
    name: String,
    partitions: usize,
    replication_factor: usize,
    /// Partitions with replicas out of sync, without a leader, or out of service.
    impaired: usize,
    /// Partitions that a broker has and does not serve, or not whole; only Weir tells.
    out_of_service: usize,
    /// Bytes of one replica of each partition; absent where the brokers do not say.
    bytes: Option<u64>,
    internal: bool,
}

#[derive(Debug, Serialize)]
#[serde(transparent)]
struct TopicList(Vec<TopicEntry>);

impl Report for TopicList {
    fn draw(&self, page: &mut Page) {
        let row = |it: &TopicEntry| {
            vec![
                if it.internal {
                    Cell::dim(&it.name)
                } else {
                    Cell::strong(&it.name)
                },
                Cell::plain(it.partitions),
                Cell::plain(it.replication_factor),
                Cell::some(it.bytes.map(human_bytes)),
                match (it.out_of_service, it.impaired) {
                    (0, 0) => Cell::good("ok"),
                    (0, count) => Cell::bad(format!("{count} degraded")),
                    (count, _) => Cell::bad(format!("{count} out of service")),
                },
            ]
        };
        let columns = ["topic", ">partitions", ">replicas", ">size", "state"];
        page.table(&columns, self.0.iter().map(row).collect());
    }
}

pub(super) async fn run(args: &ListArgs) -> Result<(), ToolError> {
    let cluster = args.cluster.connect().await?;
    let topics = cluster.topics().await?;
    let disks = cluster.disks().await?;
    tell_silent(&disks, &args.output);
    let troubles = &disks.troubles;
    let by_topic = disks.sizes.as_ref().map(|sizes| {
        let mut by_topic: BTreeMap<String, u64> = BTreeMap::new();
        for ((topic, _), bytes) in sizes {
            *by_topic.entry(topic.clone()).or_default() += bytes;
        }
        by_topic
    });
    let is_wanted = |name: &str| args.filter.as_ref().is_none_or(|text| name.contains(text.as_str()));
    let listed = topics
        .into_iter()
        .filter(|topic| (args.all || !topic.is_internal) && is_wanted(&topic.name))
        .map(|topic| TopicEntry {
            bytes: by_topic
                .as_ref()
                .map(|sizes| sizes.get(&topic.name).copied().unwrap_or(0)),
            partitions: topic.partitions.len(),
            replication_factor: topic.partitions.iter().map(|it| it.replicas.len()).max().unwrap_or(0),
            impaired: (topic.partitions.iter())
                .filter(|it| {
                    it.leader.is_none()
                        || it.isr.len() < it.replicas.len()
                        || troubles.contains_key(&(topic.name.clone(), it.index))
                })
                .count(),
            out_of_service: troubles.keys().filter(|(name, _)| *name == topic.name).count(),
            internal: topic.is_internal,
            name: topic.name,
        });
    let all = TopicList(listed.collect());
    if all.0.is_empty() {
        args.output.tell(&match &args.filter {
            Some(text) => format!("no topic has {text:?} in its name"),
            None => "no topics; create one with `weir topic create NAME`".to_owned(),
        });
    }
    args.output.show(&all)?;
    if all.0.iter().any(|topic| topic.impaired > 0) {
        args.output.tell("the cluster has problems: run `weir cluster health`");
    }
    Ok(())
}
