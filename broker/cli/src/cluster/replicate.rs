//! `weir cluster replicate`: adds replicas to topics, such as those of a formerly standalone or restored broker.

mod tie_breakers;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use clap::Args;
use client::admin::{IfDeleted, Topic, TopicPartition};
use client::cluster::{Cluster, Node};
use serde::Serialize;

use super::drain::uncordoned_nodes;
use crate::cluster_args::{ClientArgs, existing_topic};
use crate::error::{ToolError, bail};
use crate::output::{Cell, Page, Report, short_list};

const PARTITIONS_PER_REQUEST: usize = 500;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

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
    client: ClientArgs,
}

impl ReplicateArgs {
    fn selects(&self, topic: &Topic) -> bool {
        self.topics.contains(&topic.name) || (self.topics.is_empty() && !topic.is_internal)
    }

    fn if_deleted(&self) -> IfDeleted {
        IfDeleted::fail_if(!self.topics.is_empty())
    }
}

#[derive(Debug, Serialize)]
struct ReplicateReport {
    replication_factor: usize,
    /// The number of partitions that got new replicas.
    partitions: usize,
}

impl Report for ReplicateReport {
    fn draw(&self, page: &mut Page) {
        page.fields([
            ("replicas", Cell::plain(self.replication_factor)),
            ("partitions changed", Cell::plain(self.partitions)),
        ]);
    }
}

pub(super) async fn run(args: &ReplicateArgs) -> Result<(), ToolError> {
    let (cluster, wanted) = (args.client.connect().await?, usize::from(args.replication_factor));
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
        bail!(
            "replication factor {wanted} exceeds the number of running brokers ({count}): start more brokers, or lower \
                 --replication-factor"
        );
    }
    // Best effort: reassigning does not need the permission to read the brokers' settings.
    let preferred = uncordoned_nodes(&cluster, nodes.clone()).await.unwrap_or_default();
    let mut load: BTreeMap<i32, usize> = BTreeMap::new();
    for id in topics.iter().flat_map(|it| &it.partitions).flat_map(|it| &it.replicas) {
        *load.entry(*id).or_default() += 1;
    }
    let mut targets: Vec<(TopicPartition, Vec<i32>)> = Vec::new();
    for topic in topics.iter().filter(|topic| args.selects(topic)) {
        for partition in topic.partitions.iter().filter(|it| it.replicas.len() < wanted) {
            // Use the tie-breaker's broker as the first new replica, because it already has the data.
            let mut replicas = match tie_breakers.get(&(topic.name.clone(), partition.index)) {
                Some(state) => state.listed.iter().copied().chain(state.broker).collect(),
                None => partition.replicas.clone(),
            };
            add_replicas(&mut replicas, wanted, &nodes, &preferred, &mut load);
            // Rotate to spread leadership: the first replica is the preferred leader.
            replicas.rotate_left(targets.len() % wanted);
            targets.push(((topic.name.clone(), partition.index), replicas));
        }
    }
    for chunk in targets.chunks(PARTITIONS_PER_REQUEST) {
        cluster.start_reassignment(chunk, None, args.if_deleted()).await?;
    }
    if !targets.is_empty() {
        args.client
            .note("waiting for the new replicas to catch up; Ctrl-C does not cancel the reassignment");
    }
    loop {
        let moving = cluster.reassigned().await?;
        if !targets.iter().any(|(partition, _)| moving.contains_key(partition)) {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    check_replicated(&cluster, &targets, wanted).await?;
    args.client.show(&ReplicateReport {
        replication_factor: wanted,
        partitions: targets.len(),
    })
}

/// Fails unless all `targets` have at least `wanted` replicas: a reassignment that has ended may have been cancelled.
/// Polls until the timeout, because a broker's metadata can lag.
async fn check_replicated(
    cluster: &Cluster,
    targets: &[(TopicPartition, Vec<i32>)],
    wanted: usize,
) -> Result<(), ToolError> {
    let targets = targets
        .iter()
        .map(|((topic, index), _)| (topic.as_str(), *index))
        .collect();
    let started = Instant::now();
    loop {
        let left = partitions_with_too_few_replicas(&cluster.topics().await?, &targets, wanted);
        if left.is_empty() {
            return Ok(());
        }
        if started.elapsed() >= cluster.timeout() {
            bail!(
                "still fewer than {wanted} replicas of {}: the reassignments were cancelled or changed\n  run the command again",
                short_list(&left)
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn partitions_with_too_few_replicas(topics: &[Topic], targets: &BTreeSet<(&str, i32)>, wanted: usize) -> Vec<String> {
    let partitions = topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|it| (topic.name.as_str(), it)));
    partitions
        .filter(|(name, it)| it.replicas.len() < wanted && targets.contains(&(name, it.index)))
        .map(|(name, it)| format!("{name}-{}", it.index))
        .collect()
}

/// Adds brokers until there are `wanted` replicas. Takes `preferred` brokers first, then racks with the fewest of these
/// replicas, then brokers with the fewest replicas overall.
fn add_replicas(
    replicas: &mut Vec<i32>,
    wanted: usize,
    nodes: &[Node],
    preferred: &[Node],
    load: &mut BTreeMap<i32, usize>,
) {
    while replicas.len() < wanted {
        let (used, free): (Vec<&Node>, Vec<&Node>) = nodes.iter().partition(|node| replicas.contains(&node.id));
        let in_rack = |node: &Node| used.iter().filter(|other| other.rack == node.rack).count();
        let best = free
            .into_iter()
            .min_by_key(|node| (!preferred.contains(node), in_rack(node), load.get(&node.id).copied()));
        let Some(best) = best else { return };
        replicas.push(best.id);
        *load.entry(best.id).or_default() += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_targets_whose_reassignment_was_cancelled() {
        let partition = |index, replicas| client::admin::Partition {
            index,
            leader: None,
            leader_epoch: None,
            replicas,
            isr: Vec::new(),
            offline: Vec::new(),
        };
        let topic = Topic {
            name: "t".to_owned(),
            id: uuid::Uuid::nil(),
            is_internal: false,
            partitions: vec![partition(0, vec![1, 2]), partition(1, vec![1]), partition(2, vec![1])],
        };
        let targets = BTreeSet::from([("t", 0), ("t", 1), ("deleted", 0)]);
        assert_eq!(partitions_with_too_few_replicas(&[topic], &targets, 2), ["t-1"]);
    }

    #[test]
    fn cordoned_broker_is_chosen_last() {
        let nodes = [1, 2, 3].map(|id| Node {
            id,
            address: "localhost:9092".parse().unwrap(),
            rack: None,
        });
        let (mut replicas, mut load) = (vec![1], BTreeMap::from([(1, 5), (2, 5)]));
        add_replicas(&mut replicas, 3, &nodes, &nodes[..2], &mut load);
        assert_eq!(replicas, [1, 2, 3]);
    }
}
