//! `weir topic describe`.

use std::collections::BTreeMap;
use std::sync::Arc;

use clap::Args;
use clap_complete::ArgValueCompleter;
use node::topic_id;
use serde::Serialize;
use weir_health::remote::{RemoteReport, Tiers};

use crate::cluster_args::{ClientArgs, existing_topic};
use crate::dynamic_completion;
use crate::error::ToolError;
use crate::output::{Cell, Page, Report, Table, human_bytes, id_list};
use crate::partitions::{available_offsets, warn_missing_sizes};
use crate::remote::report;
use crate::view::{ViewInfo, views_of};
use client::Cluster;
use client::admin::{Disks, IfDeleted, OffsetSpec, Resource, ResourceKind, TieBreakerState, TopicPartition};

#[derive(Debug, Args)]
pub(super) struct DescribeArgs {
    /// Topic names
    #[arg(required = true, value_name = "NAME", add = ArgValueCompleter::new(dynamic_completion::topics))]
    names: Vec<String>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Serialize)]
struct TopicDetails {
    name: String,
    id: Option<String>,
    internal: bool,
    replication_factor: usize,
    /// The topic's config overrides.
    configs: BTreeMap<String, Option<String>>,
    partitions: Vec<Partition>,
    /// The materialized views whose source is this topic.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    views: Vec<ViewInfo>,
}

#[derive(Debug, Serialize)]
struct Partition {
    partition: i32,
    leader: Option<i32>,
    leader_epoch: Option<i32>,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    /// The third copy of a partition with two replicas; only Weir has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    tie_breaker: Option<TieBreaker>,
    /// The log start offset.
    earliest: Option<i64>,
    /// The next offset to be written.
    latest: Option<i64>,
    bytes: Option<u64>,
    /// The local and remote parts of a tiered partition.
    #[serde(skip_serializing_if = "Option::is_none")]
    tiers: Option<Tiers>,
    /// The error, if the partition's uploads or remote reads are failing.
    #[serde(skip_serializing_if = "Option::is_none")]
    remote_error: Option<String>,
    /// Why the partition is fully or partly out of service. Only Weir reports this.
    #[serde(skip_serializing_if = "Option::is_none")]
    trouble: Option<String>,
}

#[derive(Debug, Serialize)]
struct TieBreaker {
    broker: i32,
    in_sync: bool,
}

impl Report for Vec<TopicDetails> {
    fn draw(&self, page: &mut Page) {
        for topic in self {
            page.heading(&format!("topic {}", topic.name));
            let mut facts = vec![
                ("id", Cell::or_dash(topic.id.as_ref())),
                ("partitions", Cell::plain(topic.partitions.len())),
                ("replication factor", Cell::plain(topic.replication_factor)),
            ];
            if topic.internal {
                facts.push(("internal", Cell::plain("yes")));
            }
            page.fields(facts);
            let config =
                |(name, value): (&String, &Option<String>)| vec![Cell::plain(name), Cell::or_dash(value.as_ref())];
            page.table(&["setting", "value"], topic.configs.iter().map(config).collect());
            let mut table = Table::of(&topic.partitions)
                .column(">partition", |it| Cell::strong(it.partition))
                .column(">leader", |it| it.leader.map_or_else(|| Cell::bad("none"), Cell::plain))
                .column(">epoch", |it| Cell::or_dash(it.leader_epoch))
                .column("replicas", |it| Cell::plain(id_list(&it.replicas)))
                .column("in sync", |it| match it.isr.len() < it.replicas.len() {
                    true => Cell::bad(id_list(&it.isr)),
                    false => Cell::plain(id_list(&it.isr)),
                });
            if topic.partitions.iter().any(|it| it.tie_breaker.is_some()) {
                table = table.column("tie-breaker", |it| match &it.tie_breaker {
                    Some(it) if it.in_sync => Cell::plain(it.broker),
                    Some(it) => Cell::bad(format!("{} (not in sync)", it.broker)),
                    None if it.replicas.len() == 2 => Cell::bad("none"),
                    None => Cell::plain("-"),
                });
            }
            table = table
                .column(">earliest", |it| Cell::or_dash(it.earliest))
                .column(">latest", |it| Cell::or_dash(it.latest))
                .column(">size", |it| Cell::or_dash(it.bytes.map(human_bytes)));
            if topic.partitions.iter().any(|it| it.tiers.is_some()) {
                table = table
                    .column(">local start", |it| {
                        Cell::or_dash(it.tiers.map(|it| it.local_start_offset))
                    })
                    .column(">remote", |it| {
                        Cell::or_dash(it.tiers.map(|it| human_bytes(it.remote_bytes)))
                    });
            }
            table
                .column("state", |it| match (&it.trouble, it.leader) {
                    (Some(trouble), _) => Cell::bad(trouble),
                    (None, None) => Cell::bad("no leader"),
                    (None, Some(_)) if it.latest.is_none() => Cell::bad("no response"),
                    (None, Some(_)) if it.remote_error.is_some() => Cell::bad("see `weir remote status`"),
                    (None, Some(_)) => Cell::good("ok"),
                })
                .draw(page);
            if !topic.views.is_empty() {
                topic.views.draw(page);
            }
        }
    }
}

pub(super) async fn run(args: &DescribeArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    let disks = cluster.disks().await?;
    warn_missing_sizes(&disks, &args.client.output);
    let tie_breakers = cluster.tie_breakers().await?;
    // A user without permission to describe log directories cannot get the tiered storage status either.
    let names: Vec<&str> = args
        .names
        .iter()
        .filter(|_| !disks.dirs.is_empty())
        .map(String::as_str)
        .collect();
    let remote = report::fetch_if_tiered(&cluster, &args.client.cluster, &names, &args.client.output).await;
    let mut all = Vec::with_capacity(args.names.len());
    for name in &args.names {
        all.push(describe(&cluster, name, &disks, &tie_breakers, &remote, args).await?);
    }
    args.client.show(&all)
}

async fn describe(
    cluster: &Arc<Cluster>,
    name: &str,
    disks: &Disks,
    tie_breakers: &BTreeMap<TopicPartition, TieBreakerState>,
    remote: &RemoteReport,
    args: &DescribeArgs,
) -> Result<TopicDetails, ToolError> {
    let topic = existing_topic(cluster, name).await?;
    let configs = cluster.configs(&Resource::topic(name), false).await?;
    let (output, mut views) = (&args.client.output, Vec::new());
    // Only Weir has `kv.enable`. Check for it first, because views are listed over HTTP, which Kafka does not speak.
    if configs.iter().any(|it| it.name == "kv.enable") {
        match views_of(&args.client.cluster, name, &topic_id::encode(topic.id)).await {
            Ok(found) => views = found,
            Err(error) => output.note(&format!(
                "weir: cannot list the views of {name} over HTTP: {}",
                error.reason()
            )),
        }
    }
    let with_leader = topic.partitions.iter().filter(|partition| partition.leader.is_some());
    let partitions: Vec<_> = with_leader.map(|it| (name.to_owned(), it.index)).collect();
    let earliest = available_offsets(cluster, &partitions, OffsetSpec::Earliest, IfDeleted::Fail, output).await?;
    // Skip the partitions that just failed, whose errors are already printed.
    let with_offsets: Vec<_> = earliest.keys().cloned().collect();
    let latest = available_offsets(cluster, &with_offsets, OffsetSpec::Latest, IfDeleted::Fail, output).await?;
    let partitions = topic.partitions.iter().map(|it| {
        let key = (name.to_owned(), it.index);
        let state = tie_breakers.get(&key);
        Partition {
            tie_breaker: state.and_then(|it| {
                Some(TieBreaker {
                    broker: it.broker?,
                    in_sync: it.is_in_sync,
                })
            }),
            partition: it.index,
            leader: it.leader,
            leader_epoch: it.leader_epoch,
            replicas: it.replicas.clone(),
            isr: it.isr.clone(),
            earliest: earliest.get(&key).copied(),
            latest: latest.get(&key).copied(),
            bytes: disks.sizes.as_ref().and_then(|sizes| sizes.get(&key).copied()),
            tiers: remote.tiers(name, it.index).copied(),
            remote_error: remote.fault_of(name, it.index).map(|it| it.message.clone()),
            trouble: disks.faults.get(&key).map(|it| format!("{}: {}", it.kind, it.reason)),
        }
    });
    Ok(TopicDetails {
        name: name.to_owned(),
        id: Some(topic.id).filter(|id| !id.is_nil()).map(topic_id::encode),
        internal: topic.is_internal,
        replication_factor: topic.partitions.iter().map(|it| it.replicas.len()).max().unwrap_or(0),
        configs: (configs.into_iter())
            .filter(|entry| entry.source.is_set(ResourceKind::Topic))
            .map(|entry| (entry.name, entry.value))
            .collect(),
        partitions: partitions.collect(),
        views,
    })
}
