//! `weir remote status`.

use std::collections::{BTreeMap, BTreeSet};

use clap_complete::ArgValueCompleter;
use client::Cluster;
use client::admin::{IfDeleted, OffsetSpec};
use serde::Serialize;
use weir_health::Finding;
use weir_health::remote::{RemoteFault, RemoteReport, TieredTopic, Tiers, remote_findings};

use super::report;
use crate::cluster::health::draw_findings;
use crate::cluster_args::{ClusterArgs, existing_topic};
use crate::dynamic_completion;
use crate::error::{ToolError, bail};
use crate::output::{Cell, OutputArgs, Page, Report, Table, human_bytes, plural};

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Only this topic, with its partitions
    #[arg(add = ArgValueCompleter::new(dynamic_completion::topics))]
    topic: Option<String>,
    /// Show the partitions of all topics
    #[arg(long)]
    partitions: bool,
    /// Short for --output json
    #[arg(long, help_heading = "Output")]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Serialize)]
struct Status {
    topics: Vec<Topic>,
    /// As in `weir cluster health`.
    findings: Vec<Finding>,
}

/// The totals are `None` unless the leaders of all partitions have reported.
#[derive(Debug, Serialize)]
struct Topic {
    name: String,
    partition_count: usize,
    local_bytes: Option<u64>,
    remote_bytes: Option<u64>,
    upload_lag_bytes: Option<u64>,
    upload_lag_seconds: Option<u64>,
    /// The bytes that are only on local disks, whether or not they are due for upload. A restore from the store would
    /// lose them.
    not_uploaded_bytes: Option<u64>,
    not_uploaded_offsets: Option<u64>,
    /// Partitions with an error on any node.
    failing: usize,
    /// Tiering is turned off, but the remote log stays until every replica has its records.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    disabling: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    partitions: Vec<Partition>,
}

#[derive(Debug, Serialize)]
struct Partition {
    partition: i32,
    /// `None` if no leader has reported.
    #[serde(flatten)]
    tiers: Option<Tiers>,
    not_uploaded_bytes: Option<u64>,
    not_uploaded_offsets: Option<u64>,
    errors: Vec<String>,
}

pub(super) async fn run(args: &Args) -> Result<(), ToolError> {
    let cluster = args.cluster.connect().await?;
    if let Some(name) = &args.topic {
        existing_topic(&cluster, name).await?;
    }
    let report = report::fetch(&cluster, &args.cluster).await?;
    let mut report = report.ok_or_else(|| ToolError::failed("this command needs a Weir broker, not Apache Kafka"))?;
    if let Some(name) = &args.topic {
        report.topics.retain(|it, _| it == name);
        report.faults.retain(|it| it.topic.as_ref().is_none_or(|it| it == name));
        report.unknown_topic_ids.clear();
        if report.topics.is_empty() {
            bail!(
                "topic {name} is not tiered\n  enable it with `weir topic alter {name} --set {}=true`",
                report::TIERING_SETTING
            );
        }
    }
    let output = args.output.json_if(args.json);
    if report.topics.is_empty() {
        output.note("no tiered topics; create one with `weir topic create NAME --config remote.storage.enable=true`");
    }
    let with_partitions = args.partitions || args.topic.is_some();
    let offsets = not_uploaded_offsets(&cluster, &report).await;
    let names: Vec<_> = report.topics.keys().map(String::as_str).collect();
    let enabled = cluster
        .setting_of_topics(&names, report::TIERING_SETTING)
        .await
        .unwrap_or_default();
    let topics = report.topics.iter().map(|(name, it)| Topic {
        disabling: enabled
            .get(name)
            .is_some_and(|it| it.trim().eq_ignore_ascii_case("false")),
        ..topic_status(&report, name, it, &offsets, with_partitions)
    });
    let mut findings = remote_findings(&report);
    findings.sort();
    output.show(&Status {
        topics: topics.collect(),
        findings,
    })
}

/// Counts each partition's offsets that are not uploaded yet. Omits leaderless partitions, and topics that the user may
/// not describe.
async fn not_uploaded_offsets(cluster: &Cluster, report: &RemoteReport) -> BTreeMap<(String, i32), u64> {
    let partitions =
        (report.topics.iter()).flat_map(|(name, it)| it.reported.keys().map(|index| (name.clone(), *index)));
    let specs: Vec<_> = partitions.map(|it| (it, OffsetSpec::Latest)).collect();
    let ends = cluster
        .offsets_by_partition(&specs, IfDeleted::Skip)
        .await
        .unwrap_or_default();
    let counts = ends.into_iter().filter_map(|(partition, end)| {
        let tiers = report.tiers(&partition.0, partition.1)?;
        let from = tiers.remote_end_offset.unwrap_or(0).max(tiers.log_start_offset);
        Some((partition, (end.ok()?? - from).max(0) as u64))
    });
    counts.collect()
}

fn not_uploaded_bytes(tiers: &Tiers) -> u64 {
    tiers.total_bytes.saturating_sub(tiers.remote_bytes)
}

fn topic_status(
    report: &RemoteReport,
    name: &str,
    topic: &TieredTopic,
    offsets: &BTreeMap<(String, i32), u64>,
    with_partitions: bool,
) -> Topic {
    let offsets = |index| offsets.get(&(name.to_owned(), index)).copied();
    let faults: Vec<&RemoteFault> = report.faults_of(name).collect();
    let failing: BTreeSet<_> = faults.iter().flat_map(|it| &it.partitions).collect();
    let partition = |index: i32| Partition {
        partition: index,
        tiers: topic.reported.get(&index).copied(),
        not_uploaded_bytes: topic.reported.get(&index).map(not_uploaded_bytes),
        not_uploaded_offsets: offsets(index),
        errors: (faults.iter().filter(|it| it.partitions.contains(&index)))
            .map(|it| format!("broker {}: {}", it.node, it.message))
            .collect(),
    };
    let shown = if with_partitions { topic.partitions } else { 0 };
    let lag_seconds = topic.reported.values().map(|it| it.upload_lag_seconds).max();
    Topic {
        name: name.to_owned(),
        partition_count: topic.partitions,
        local_bytes: topic.sum(|it| it.local_bytes),
        remote_bytes: topic.sum(|it| it.remote_bytes),
        upload_lag_bytes: topic.sum(|it| it.upload_lag_bytes),
        upload_lag_seconds: lag_seconds.filter(|_| topic.is_complete()),
        not_uploaded_bytes: topic.sum(not_uploaded_bytes),
        not_uploaded_offsets: (0..).take(topic.partitions).map(offsets).sum(),
        failing: failing.len(),
        disabling: false,
        partitions: (0..).take(shown).map(partition).collect(),
    }
}

impl Report for Status {
    fn draw(&self, page: &mut Page) {
        Table::of(&self.topics)
            .column("topic", |it| Cell::strong(&it.name))
            .column(">partitions", |it| Cell::plain(it.partition_count))
            .column(">local", |it| size_cell(it.local_bytes))
            .column(">remote", |it| size_cell(it.remote_bytes))
            .column(">not uploaded", |it| {
                not_uploaded_cell(it.not_uploaded_bytes, it.not_uploaded_offsets)
            })
            .column(">upload lag", |it| {
                lag_cell(it.upload_lag_bytes.zip(it.upload_lag_seconds))
            })
            .column("state", |it| match (it.failing, it.remote_bytes) {
                (0, Some(_)) if it.disabling => Cell::strong("disabling"),
                (0, Some(_)) => Cell::good("ok"),
                (0, None) => Cell::bad("a leader did not report"),
                (count, _) => Cell::bad(format!("{count} failing")),
            })
            .draw(page);
        for topic in self.topics.iter().filter(|it| !it.partitions.is_empty()) {
            page.heading(&format!("topic {}", topic.name));
            draw_partitions(&topic.partitions, page);
        }
        if self
            .topics
            .iter()
            .any(|it| it.not_uploaded_bytes > Some(0) && !it.disabling)
        {
            page.line(Cell::plain(
                "A restore from the store would lose what is not uploaded. The topic's segment.ms bounds that; for five minutes: weir topic alter TOPIC --set segment.ms=300000",
            ));
        }
        if !self.findings.is_empty() {
            page.heading("findings");
        }
        draw_findings(&self.findings, page);
    }
}

fn draw_partitions(partitions: &[Partition], page: &mut Page) {
    Table::of(partitions)
        .column(">partition", |it| Cell::strong(it.partition))
        .column(">leader", |it| Cell::or_dash(it.tiers.map(|it| it.leader)))
        .column(">log start", |it| Cell::or_dash(it.tiers.map(|it| it.log_start_offset)))
        .column(">local start", |it| {
            Cell::or_dash(it.tiers.map(|it| it.local_start_offset))
        })
        .column(">remote end", |it| {
            Cell::or_dash(it.tiers.and_then(|it| it.remote_end_offset))
        })
        .column(">local", |it| size_cell(it.tiers.map(|it| it.local_bytes)))
        .column(">remote", |it| size_cell(it.tiers.map(|it| it.remote_bytes)))
        .column(">not uploaded", |it| {
            not_uploaded_cell(it.not_uploaded_bytes, it.not_uploaded_offsets)
        })
        .column(">upload lag", |it| {
            lag_cell(it.tiers.map(|it| (it.upload_lag_bytes, it.upload_lag_seconds)))
        })
        .column("state", |it| match (it.errors.is_empty(), it.tiers) {
            (true, Some(_)) => Cell::good("ok"),
            (true, None) => Cell::bad("no leader reported"),
            (false, _) => Cell::bad("failing"),
        })
        .draw(page);
}

fn size_cell(bytes: Option<u64>) -> Cell {
    Cell::or_dash(bytes.map(human_bytes))
}

fn not_uploaded_cell(bytes: Option<u64>, offsets: Option<u64>) -> Cell {
    match bytes.zip(offsets) {
        Some((bytes, offsets @ 1..)) => Cell::strong(format!("{}, {}", human_bytes(bytes), plural(offsets, "offset"))),
        _ => size_cell(bytes),
    }
}

fn lag_cell(bytes_and_seconds: Option<(u64, u64)>) -> Cell {
    Cell::or_dash(bytes_and_seconds.map(|(bytes, seconds)| format!("{}, {seconds} s", human_bytes(bytes))))
}
