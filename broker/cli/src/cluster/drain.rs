//! `weir cluster drain`: moves a node's replicas and leaderships to other nodes, as far as possible.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use serde::Serialize;

use super::{status, unknown_node_error};
use crate::cluster_args::{ClientArgs, setting_in};
use crate::error::{ToolError, bail, failed};
use crate::output::{Cell, Page, Report, Table, id_list, plural, short_list};
use client::ClientError;
use client::admin::{ConfigChange, IfDeleted, Resource, TieBreakerChange, TieBreakerState, Topic, TopicPartition};
use client::cluster::{Cluster, Node};
use node::metadata::image::CORDONED;
use weir_balance::{BrokerState, Goal};

const PARTITIONS_PER_REQUEST: usize = 1_000;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How many times to check that the node is drained before failing. A broker's metadata can lag behind the
/// controller's.
const MAX_DRAIN_CHECKS: usize = 10;
/// With fewer racks, one of them holds a majority.
const MIN_RACKS: usize = 3;

#[derive(Debug, Args)]
pub(super) struct DrainArgs {
    /// Node id
    #[arg(value_name = "NODE")]
    node: i32,
    /// Only show the planned reassignments
    #[arg(long)]
    dry_run: bool,
    /// Drain the last node of a rack, even if the other racks are too few to survive the loss of one
    #[arg(long)]
    allow_fewer_racks: bool,
    /// Allow new replicas on a drained node again; existing replicas do not move back
    #[arg(long, conflicts_with = "dry_run")]
    undo: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Serialize)]
struct DrainReport {
    node: i32,
    moved: Vec<Reassignment>,
    /// Partitions that no other node can take.
    stay: Vec<String>,
    /// Partitions whose tie-breaker leaves the node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tie_breakers: Vec<String>,
    /// Partitions that are left without a tie-breaker, because no other node can take it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    without_tie_breaker: Vec<String>,
    /// Whether the node voted on the metadata before the drain.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    was_voter: bool,
    #[serde(skip)]
    is_planned: bool,
}

/// A partition and its new replicas.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Reassignment {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
}

impl Report for DrainReport {
    fn draw(&self, page: &mut Page) {
        let id = self.node;
        if self.is_planned {
            Table::of(&self.moved)
                .column("partition", |it| Cell::strong(format!("{}-{}", it.topic, it.partition)))
                .column("replicas", |it| Cell::plain(id_list(&it.replicas)))
                .draw(page);
        } else {
            // A partition that stays only gets another preferred leader.
            let moved = self.moved.iter().filter(|it| !it.replicas.contains(&id));
            let count = plural(moved.count() as u64, "partition");
            page.line(Cell::plain(format!("moved {count} of node {id}")));
        }
        if !self.tie_breakers.is_empty() {
            let count = plural(self.tie_breakers.len() as u64, "tie-breaker");
            let verb = if self.is_planned { "would leave" } else { "left" };
            page.line(Cell::plain(format!("{count} {verb} node {id}")));
        }
        if self.was_voter {
            let verb = if self.is_planned { "would move" } else { "moves" };
            page.line(Cell::plain(format!(
                "the metadata vote of node {id} {verb} to another node, if one can take it without crowding a rack, or else after \
                 node {id} has stopped: see `weir cluster status`"
            )));
        }
        if !self.without_tie_breaker.is_empty() {
            page.line(Cell::bad(format!(
                "no node is left for the tie-breaker of {}: add one, then run `weir cluster replicate --tie-breakers`",
                short_list(&self.without_tie_breaker)
            )));
        }
        page.line(match &self.stay[..] {
            [] if self.is_planned => Cell::good(format!("node {id} would have no replicas")),
            [] => Cell::good(format!(
                "node {id} has no replicas: stop it, then remove it from the cluster with `weir cluster replace {id}`"
            )),
            stay => Cell::bad(format!(
                "{} on node {id}, because there are too few other nodes: add nodes, or lower the replication factor",
                match stay {
                    [one] => format!("{one} stays"),
                    all => format!("{} stay", short_list(all)),
                }
            )),
        });
    }
}

#[derive(Debug, Serialize)]
struct UndoReport {
    node: i32,
}

impl Report for UndoReport {
    fn draw(&self, page: &mut Page) {
        page.line(Cell::good(format!("node {} accepts new replicas again", self.node)));
    }
}

/// Returns the reassignments that empty `node`, and the partitions that must stay on it; those get another preferred
/// leader.
fn plan_reassignments(node: i32, topics: &[Topic], nodes: &[Node]) -> (Vec<Reassignment>, Vec<String>) {
    let broker = |id, rack, state| weir_balance::Broker {
        id,
        rack,
        state,
        room: 0,
    };
    let others = nodes.iter().filter(|it| it.id != node);
    let others = others.map(|it| broker(it.id, it.rack.clone(), BrokerState::Active));
    // Leave all sizes at zero, so that the planner ignores disk space.
    let partition = |it: &client::admin::Partition| weir_balance::Partition {
        replicas: it.replicas.clone(),
        ..Default::default()
    };
    let topic = |it: &Topic| weir_balance::Topic {
        partitions: it.partitions.iter().map(partition).collect(),
    };
    let cluster = weir_balance::Cluster {
        brokers: others.chain([broker(node, None, BrokerState::Leaving)]).collect(),
        topics: topics.iter().map(topic).collect(),
        byte_tolerance: 0,
    };
    let plan = weir_balance::plan(&cluster, Goal::Evacuate);
    let moved = plan.moves.into_iter().map(|it| Reassignment {
        topic: topics[it.topic].name.clone(),
        partition: topics[it.topic].partitions[it.partition].index,
        replicas: it.replicas,
    });
    let name = |&(topic, index): &(usize, usize)| {
        let topic = &topics[topic];
        format!("{}-{}", topic.name, topic.partitions[index].index)
    };
    (moved.collect(), plan.stuck.iter().map(name).collect())
}

/// Returns the topics with their assigned replicas. While a tie-breaker leads, Metadata shows it in place of one of
/// them.
fn with_assigned_replicas(mut topics: Vec<Topic>, states: &BTreeMap<TopicPartition, TieBreakerState>) -> Vec<Topic> {
    for topic in &mut topics {
        for partition in &mut topic.partitions {
            if let Some(state) = states.get(&(topic.name.clone(), partition.index)) {
                partition.replicas.clone_from(&state.listed);
            }
        }
    }
    topics
}

/// Returns the topics as they will be after the ongoing reassignments complete.
fn topics_after_reassignment(mut topics: Vec<Topic>, leaving: &BTreeMap<TopicPartition, Vec<i32>>) -> Vec<Topic> {
    for topic in &mut topics {
        for partition in &mut topic.partitions {
            if let Some(leaving) = leaving.get(&(topic.name.clone(), partition.index)) {
                partition.replicas.retain(|id| !leaving.contains(id));
            }
        }
    }
    topics
}

/// Cordons or uncordons a node. A cordoned node gets no new replicas and gives up its metadata vote if the racks allow it.
async fn set_cordoned(cluster: &Cluster, node: i32, is_cordoned: bool) -> Result<(), ClientError> {
    let change = match is_cordoned {
        true => ConfigChange::Set(CORDONED.to_owned(), "*".to_owned()),
        false => ConfigChange::Unset(CORDONED.to_owned()),
    };
    cluster.alter_configs(&Resource::broker(node), &[change], false).await
}

/// Returns the nodes that accept new replicas, which excludes drained nodes.
pub(super) async fn uncordoned_nodes(cluster: &Cluster, nodes: Vec<Node>) -> Result<Vec<Node>, ClientError> {
    let mut eligible = Vec::new();
    for node in nodes {
        let settings = cluster.configs(&Resource::broker(node.id), false).await?;
        let value = |name: &str| setting_in(&settings, name);
        let count = value("log.dirs")
            .or(value("log.dir"))
            .map_or(1, |all| all.split(',').count());
        if value(CORDONED).is_none_or(|dirs| !node::dirs::are_all_named(dirs, count)) {
            eligible.push(node);
        }
    }
    Ok(eligible)
}

/// The rack of `node`, if a drain would empty it, and leave the cluster with too few other racks. `eligible` are
/// the nodes that are not drained.
fn emptied_rack(node: i32, eligible: &[Node]) -> Option<&str> {
    let rack = eligible.iter().find(|it| it.id == node)?.rack.as_deref()?;
    let others = eligible.iter().filter(|it| it.id != node);
    let racks: BTreeSet<_> = others.clone().map(|it| it.rack.as_deref()).collect();
    // With one node per rack, no rack can get a second replica or vote.
    let has_shared_rack = others.count() > racks.len();
    (!racks.contains(&Some(rack)) && racks.len() < MIN_RACKS && has_shared_rack).then_some(rack)
}

/// The partitions that have a replica or a tie-breaker on a node, except those that are known to `stay`.
fn partitions_left_on(
    node: i32,
    topics: &[Topic],
    states: &BTreeMap<TopicPartition, TieBreakerState>,
    stay: &[String],
) -> Vec<String> {
    let stay: BTreeSet<&String> = stay.iter().collect();
    let mut left = Vec::new();
    for topic in topics {
        for partition in &topic.partitions {
            let state = states.get(&(topic.name.clone(), partition.index));
            if partition.replicas.contains(&node)
                || state.is_some_and(|it| it.broker == Some(node) || it.listed.contains(&node))
            {
                left.push(format!("{}-{}", topic.name, partition.index));
            }
        }
    }
    left.retain(|name| !stay.contains(name));
    left
}

/// Fails if a node holds more than the partitions that `stay`. A reassignment that is no longer listed may have been cancelled.
async fn check_drained(cluster: &Cluster, node: i32, stay: &[String]) -> Result<(), ToolError> {
    let mut left = Vec::new();
    for _ in 0..MAX_DRAIN_CHECKS {
        left = partitions_left_on(node, &cluster.topics().await?, &cluster.tie_breakers().await?, stay);
        if left.is_empty() {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(failed!(
        "node {node} still has replicas of {}: their reassignments were cancelled or changed, or the replicas are new\n  \
         keep the node running, and run `weir cluster drain {node}` again",
        short_list(&left)
    ))
}

pub(super) async fn run(args: &DrainArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    let mut topics = cluster.topics().await?;
    let nodes = cluster.describe().await?.nodes;
    let states = cluster.tie_breakers().await?;
    let tie_breakers: Vec<_> = states.iter().filter(|(_, it)| it.broker == Some(args.node)).collect();
    let has_replicas = |topic: &Topic| topic.partitions.iter().any(|it| it.replicas.contains(&args.node));
    if !nodes.iter().any(|node| node.id == args.node) && !topics.iter().any(has_replicas) && tie_breakers.is_empty() {
        return Err(unknown_node_error(args.node, nodes.iter().map(|node| node.id)));
    }
    if args.undo {
        set_cordoned(&cluster, args.node, false).await?;
        return args.client.show(&UndoReport { node: args.node });
    }
    if !args.allow_fewer_racks
        && nodes.iter().any(|it| it.rack.is_some())
        && let Some(rack) = emptied_rack(args.node, &uncordoned_nodes(&cluster, nodes.clone()).await?)
    {
        bail!(
            "node {} is the last in rack {rack}: without it, the loss of one of the other racks would stop the \
             cluster\n  add a node in another rack first, or pass --allow-fewer-racks",
            args.node
        );
    }
    // The status needs HTTP, which a drain does not.
    let status = status::fetch(&args.client.cluster).await;
    let was_voter = status.is_ok_and(|it| it.quorum.voters.contains(&args.node));
    // An offline node cannot be cordoned, but gets no new replicas anyway.
    if !args.dry_run && nodes.len() > 1 && nodes.iter().any(|node| node.id == args.node) {
        set_cordoned(&cluster, args.node, true).await?;
        // Reload: topics created before the cordon may have replicas on the node.
        topics = cluster.topics().await?;
    }
    let topics = topics_after_reassignment(with_assigned_replicas(topics, &states), &cluster.reassigned().await?);
    let eligible = uncordoned_nodes(&cluster, nodes).await?;
    let (moved, stay) = plan_reassignments(args.node, &topics, &eligible);
    let mut targets: Vec<(TopicPartition, Vec<i32>)> = moved
        .iter()
        .map(|it| ((it.topic.clone(), it.partition), it.replicas.clone()))
        .chain(
            tie_breakers
                .iter()
                .map(|(name, it)| ((*name).clone(), it.listed.clone())),
        )
        .collect();
    targets.sort();
    if !args.dry_run {
        for chunk in targets.chunks(PARTITIONS_PER_REQUEST) {
            cluster
                .start_reassignment(chunk, Some(TieBreakerChange::Leave(args.node)), IfDeleted::Skip)
                .await?;
        }
        let mut reported = 0;
        loop {
            let left = cluster.reassigned().await?;
            let is_awaited = |(name, leaving): &(&TopicPartition, &Vec<i32>)| {
                leaving.contains(&args.node) || targets.iter().any(|(target, _)| target == *name)
            };
            let mut left: BTreeSet<_> = left.iter().filter(is_awaited).map(|(name, _)| name).collect();
            // Moves of tie-breakers are not listed as reassignments.
            let states = cluster.tie_breakers().await?;
            let is_moving = |name: &&TopicPartition| {
                states
                    .get(*name)
                    .is_some_and(|it| it.is_moving || it.broker == Some(args.node))
            };
            left.extend(targets.iter().map(|(name, _)| name).filter(is_moving));
            let left = left.len();
            if left == 0 {
                break;
            }
            if left != std::mem::replace(&mut reported, left) {
                args.client.note(&format!(
                    "reassigning {}; Ctrl-C does not cancel the reassignment",
                    plural(left as u64, "partition")
                ));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        check_drained(&cluster, args.node, &stay).await?;
    }
    let name = |(topic, index): &TopicPartition| format!("{topic}-{index}");
    let loses_tie_breaker = |(partition, listed): &&(TopicPartition, Vec<i32>)| {
        let has_candidate = eligible.iter().any(|it| it.id != args.node && !listed.contains(&it.id));
        !has_candidate
            && states
                .get(partition)
                .and_then(|it| it.broker)
                .is_some_and(|id| id == args.node || listed.contains(&id))
    };
    args.client.show(&DrainReport {
        tie_breakers: tie_breakers.iter().map(|(partition, _)| name(partition)).collect(),
        without_tie_breaker: targets
            .iter()
            .filter(loses_tie_breaker)
            .map(|(partition, _)| name(partition))
            .collect(),
        node: args.node,
        moved,
        stay,
        was_voter,
        is_planned: args.dry_run,
    })
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use client::admin::Partition;
    use weir_config::HostPort;

    fn node(id: i32, rack: Option<&str>) -> Node {
        let address = HostPort {
            host: "h".to_owned(),
            port: 1,
        };
        Node {
            id,
            address,
            rack: rack.map(str::to_owned),
        }
    }

    fn topic(replicas: &[&[i32]]) -> Topic {
        let partition = |(replicas, index): (&&[i32], i32)| Partition {
            index,
            leader: None,
            leader_epoch: None,
            replicas: replicas.to_vec(),
            isr: replicas.to_vec(),
            offline: Vec::new(),
        };
        Topic {
            name: "t".to_owned(),
            id: Uuid::nil(),
            is_internal: false,
            partitions: replicas.iter().zip(0..).map(partition).collect(),
        }
    }

    fn planned(replicas: &[&[i32]], nodes: &[Node]) -> (Vec<Vec<i32>>, Vec<String>) {
        let (moved, stay) = plan_reassignments(2, &[topic(replicas)], nodes);
        (moved.into_iter().map(|it| it.replicas).collect(), stay)
    }

    #[test]
    fn plan_excludes_replicas_being_removed() {
        let leaving = BTreeMap::from([(("t".to_owned(), 0), vec![4])]);
        let topics = topics_after_reassignment(vec![topic(&[&[1, 2, 4]])], &leaving);
        let (moved, _) = plan_reassignments(2, &topics, &[node(1, None), node(3, None)]);
        assert_eq!(moved[0].replicas, [1, 3]);
    }

    #[test]
    fn prefers_least_loaded_node_and_distinct_racks() {
        let four = [node(1, None), node(2, None), node(3, None), node(4, None)];
        let (moved, stay) = planned(&[&[2, 1], &[1, 2], &[1, 3]], &four);
        assert_eq!((moved, stay), (vec![vec![4, 1], vec![1, 3]], vec![]));
        let racks = [
            node(1, Some("a")),
            node(2, Some("b")),
            node(3, Some("b")),
            node(4, Some("a")),
        ];
        assert_eq!(planned(&[&[1, 2], &[3]], &racks).0, [[1, 3]]);
    }

    #[test]
    fn reports_unexpected_remaining_replicas_and_tie_breakers() {
        let topics = [topic(&[&[1, 2], &[1, 3], &[1, 3], &[2, 3], &[1, 3]])];
        let states = BTreeMap::from([
            (("t".to_owned(), 1), TieBreakerState::new(Some(2), vec![1, 3])),
            // The leading tie-breaker hides the listed replica.
            (("t".to_owned(), 2), TieBreakerState::new(Some(3), vec![1, 2])),
        ]);
        assert_eq!(
            partitions_left_on(2, &topics, &states, &["t-3".to_owned()]),
            ["t-0", "t-1", "t-2"]
        );
        assert!(partitions_left_on(4, &topics, &states, &[]).is_empty());
    }

    #[test]
    fn last_node_of_a_rack_is_needed_unless_three_racks_remain() {
        let is_needed = |racks: &[&str]| {
            let nodes = racks.iter().zip(1..).map(|(rack, id)| node(id, Some(rack)));
            emptied_rack(1, &Vec::from_iter(nodes)).is_some()
        };
        assert!(is_needed(&["a", "b", "b", "c"]));
        assert!(is_needed(&["a", "b", "b"]));
        assert!(!is_needed(&["a", "a", "b", "c"]));
        assert!(!is_needed(&["a", "b", "b", "c", "d"]));
        assert!(!is_needed(&["a", "b", "c"]));
    }

    #[test]
    fn immovable_replica_gives_up_preferred_leadership() {
        let three = [node(1, None), node(2, None), node(3, None)];
        let (moved, stay) = planned(&[&[2, 1, 3], &[1, 3, 2]], &three);
        assert_eq!(
            (moved, stay),
            (vec![vec![1, 3, 2]], vec!["t-0".to_owned(), "t-1".to_owned()])
        );
    }
}
