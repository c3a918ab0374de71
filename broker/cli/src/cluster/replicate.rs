//! `weir cluster replicate`: gives topics more replicas, such as those that a broker has brought which was alone, or was restored.

mod tie_breakers;

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use client::admin::{Topic, TopicPartition};
use client::cluster::Node;
use serde::Serialize;

use crate::cluster_args::{ClusterArgs, existing_topic};
use crate::error::ToolError;
use crate::output::{Cell, OutputArgs, Page, Report};

/// Partitions in one request.
const MOVED_AT_ONCE: usize = 500;
/// Between two looks whether the new replicas have everything.
const LOOK_EACH: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
pub(super) struct ReplicateArgs {
    /// Topics to replicate [default: all except internal topics, which are replicated automatically]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// Minimum number of replicas per partition
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    replication_factor: u16,
    /// Instead, add a tie-breaker to partitions with two replicas, so that they survive the loss of a broker
    #[arg(long, conflicts_with = "replication_factor")]
    tie_breakers: bool,
    /// With --tie-breakers: only show how much data would be copied
    #[arg(long, requires = "tie_breakers", conflicts_with = "replication_factor")]
    dry_run: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    output: OutputArgs,
}

impl ReplicateArgs {
    fn selects(&self, topic: &Topic) -> bool {
        self.topics.contains(&topic.name) || (self.topics.is_empty() && !topic.is_internal)
    }
}

#[derive(Debug, Serialize)]
struct ReplicateReport {
    replication_factor: usize,
    /// Partitions that had fewer.
    partitions: usize,
}

impl Report for ReplicateReport {
    fn draw(&self, page: &mut Page) {
        page.facts([
            ("replicas", Cell::plain(self.replication_factor)),
            ("partitions changed", Cell::plain(self.partitions)),
        ]);
    }
}

pub(super) async fn run(args: &ReplicateArgs) -> Result<(), ToolError> {
    let (cluster, wanted) = (args.cluster.connect().await?, usize::from(args.replication_factor));
    for name in &args.topics {
        existing_topic(&cluster, name).await?;
    }
    if args.tie_breakers {
        return tie_breakers::run(args, &cluster).await;
    }
    let (topics, nodes) = (cluster.topics().await?, cluster.nodes().await);
    let tie_breakers = cluster.tie_breakers().await?;
    if nodes.len() < wanted {
        let count = nodes.len();
        return Err(ToolError::Failed(format!(
            "replication factor {wanted} exceeds the number of running brokers ({count}): start more brokers, or lower \
                 --replication-factor"
        )));
    }
    let mut held: BTreeMap<i32, usize> = BTreeMap::new();
    for id in topics.iter().flat_map(|it| &it.partitions).flat_map(|it| &it.replicas) {
        *held.entry(*id).or_default() += 1;
    }
    let mut targets: Vec<(TopicPartition, Vec<i32>)> = Vec::new();
    for topic in topics.iter().filter(|topic| args.selects(topic)) {
        for partition in topic.partitions.iter().filter(|it| it.replicas.len() < wanted) {
            // A tie-breaker has the data already.
            let mut replicas = match tie_breakers.get(&(topic.name.clone(), partition.index)) {
                Some(state) => state.listed.iter().copied().chain(state.broker).collect(),
                None => partition.replicas.clone(),
            };
            grow(&mut replicas, wanted, &nodes, &mut held);
            // The first one leads before long.
            replicas.rotate_left(targets.len() % wanted);
            targets.push(((topic.name.clone(), partition.index), replicas));
        }
    }
    for some in targets.chunks(MOVED_AT_ONCE) {
        cluster.reassign(some).await?;
    }
    if !targets.is_empty() {
        args.output
            .tell("waiting for the new replicas to catch up; Ctrl-C does not cancel the reassignment");
    }
    loop {
        let moving = cluster.reassigned().await?;
        if !targets.iter().any(|(partition, _)| moving.contains_key(partition)) {
            break;
        }
        tokio::time::sleep(LOOK_EACH).await;
    }
    args.output.show(&ReplicateReport {
        replication_factor: wanted,
        partitions: targets.len(),
    })
}

/// Adds brokers in the racks that have fewest of these replicas, and of those the ones that hold least.
fn grow(replicas: &mut Vec<i32>, wanted: usize, nodes: &[Node], held: &mut BTreeMap<i32, usize>) {
    while replicas.len() < wanted {
        let (used, free): (Vec<&Node>, Vec<&Node>) = nodes.iter().partition(|node| replicas.contains(&node.id));
        let in_rack = |node: &Node| used.iter().filter(|other| other.rack == node.rack).count();
        let best = free
            .into_iter()
            .min_by_key(|node| (in_rack(node), held.get(&node.id).copied()));
        let Some(best) = best else { return };
        replicas.push(best.id);
        *held.entry(best.id).or_default() += 1;
    }
}
