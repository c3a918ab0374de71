//! Whether the broker serves, for `/readyz`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use node::{Node, Partition, Trouble, TroubleKind};
use tables::Tables;
use weir_coordinator::coordinator::{Coordinators, Service};
use weir_coordinator::machine::Machine;
use weir_gateways::admin_http::{Readiness, ReadinessReport, TroubledPartition};

use weir_coordinator::{group, transaction};

/// How long a node of a cluster waits after its start for all of its partitions to have a leader.
const STARTUP_GRACE: Duration = Duration::from_secs(10);

/// Ready means that every partition without a trouble, the metadata's own included, takes batches, and that the groups of every partition of
/// `__consumer_offsets` that is not out of service are loaded.
///
/// In a cluster, a partition without a leader is only listed if this node still reaches the majority of another one. Otherwise
/// the loss of one partition would take all surviving nodes out of their load balancer.
pub(super) struct NodeReadiness {
    started: Instant,
    node: Arc<Node>,
    coordinators: Arc<Coordinators>,
    tables: Option<Arc<Tables>>,
}

impl NodeReadiness {
    pub(super) fn new(node: Arc<Node>, coordinators: Arc<Coordinators>) -> Self {
        NodeReadiness {
            started: Instant::now(),
            node,
            coordinators,
            tables: None,
        }
    }

    /// Also lists the tables that cannot be loaded. The broker stays ready: their topics and all other tables serve.
    pub(super) fn with_tables(mut self, tables: Arc<Tables>) -> Self {
        self.tables = Some(tables);
        self
    }

    /// Whether a replicated partition, or the metadata, has a leader.
    fn reaches_a_majority(&self) -> bool {
        let (image, topics) = (self.node.image(), self.node.topics().load_full());
        let is_replicated = |it: &Partition| image.partition(it.id).is_some_and(|known| known.replicas.len() > 1);
        has_leader(&self.node.metadata_partition()) || topics.partitions().any(|it| has_leader(it) && is_replicated(it))
    }
}

impl Readiness for NodeReadiness {
    fn report(&self) -> ReadinessReport {
        let mut report = ReadinessReport::default();
        let topics = self.node.topics().load_full();
        let metadata = self.node.metadata_partition();
        let tolerates_leaderless =
            self.node.meta().place.is_some() && self.started.elapsed() >= STARTUP_GRACE && self.reaches_a_majority();
        for partition in topics.partitions().chain([&metadata]) {
            if let Some(Trouble { kind, reason }) = partition.trouble() {
                let (topic, partition) = (partition.topic.to_string(), partition.id.partition);
                report.troubled.push(TroubledPartition {
                    word: word(kind),
                    topic,
                    partition,
                    reason,
                });
            } else if has_leader(partition) {
                continue;
            } else if tolerates_leaderless {
                report.troubled.push(TroubledPartition {
                    word: "leaderless",
                    topic: partition.topic.to_string(),
                    partition: partition.id.partition,
                    reason: "a majority of its replicas is unreachable".to_owned(),
                });
            } else {
                report.waiting_for = Some(format!("{partition} has no leader yet"));
            }
        }
        for closed in self.tables.iter().flat_map(|tables| tables.closed()) {
            report.troubled.push(TroubledPartition {
                word: "table_closed",
                topic: closed.topic,
                partition: closed.partition,
                reason: closed.reason,
            });
        }
        if self.node.is_metadata_stale() {
            report.waiting_for = Some("other nodes have newer metadata".to_owned());
        }
        add_coordinators::<group::Shard>(&mut report, self.coordinators.groups.not_serving());
        add_coordinators::<transaction::Shard>(&mut report, self.coordinators.transactions.not_serving());
        report
    }
}

fn has_leader(partition: &Partition) -> bool {
    partition.leader_epoch().is_some() || partition.known_leader().is_some()
}

/// What scripts look for where a partition is damaged, and the kind's own word for what may pass.
fn word(kind: TroubleKind) -> &'static str {
    match kind {
        TroubleKind::Damaged => "quarantined",
        kind => kind.word(),
    }
}

/// Adds the coordinators that do not serve, by their partition. A partition that has a trouble of its own is named once.
fn add_coordinators<M: Machine>(report: &mut ReadinessReport, not_serving: Vec<(i32, Service)>) {
    for (partition, service) in not_serving {
        let is_listed = |known: &TroubledPartition| known.topic == M::TOPIC && known.partition == partition;
        match service {
            Service::Serving | Service::Elsewhere => {}
            Service::Loading => {
                let what = format!("the {} of {}-{partition} are being loaded", M::KEEPS, M::TOPIC);
                report.waiting_for = Some(what);
            }
            Service::Closed(_) if report.troubled.iter().any(is_listed) => {}
            Service::Closed(reason) => report.troubled.push(TroubledPartition {
                word: word(TroubleKind::Failed),
                topic: M::TOPIC.to_owned(),
                partition,
                reason: reason.to_string(),
            }),
        }
    }
}

#[cfg(test)]
mod tests;
