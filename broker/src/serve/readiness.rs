//! Whether the broker serves, for `/readyz`.

use std::sync::Arc;

use crate::admin_http::{Readiness, ReadinessReport, TroubledPartition};
use crate::coordinator::{Coordinators, Service};
use crate::machine::Machine;
use crate::{group, transaction};
use node::{Node, Trouble, TroubleKind};

/// Ready means that every partition without a trouble, the metadata's own included, takes batches, and that the groups of every partition of
/// `__consumer_offsets` that is not out of service are loaded.
pub(super) struct NodeReadiness {
    node: Arc<Node>,
    coordinators: Arc<Coordinators>,
}

impl NodeReadiness {
    pub(super) fn new(node: Arc<Node>, coordinators: Arc<Coordinators>) -> Self {
        NodeReadiness { node, coordinators }
    }
}

impl Readiness for NodeReadiness {
    fn report(&self) -> ReadinessReport {
        let mut report = ReadinessReport::default();
        let topics = self.node.topics().load_full();
        let metadata = self.node.metadata_partition();
        for partition in topics.partitions().chain([&metadata]) {
            if let Some(Trouble { kind, reason }) = partition.trouble() {
                let (topic, partition) = (partition.topic.to_string(), partition.id.partition);
                report.troubled.push(TroubledPartition {
                    word: word(kind),
                    topic,
                    partition,
                    reason,
                });
            } else if partition.leader_epoch().is_none() && partition.known_leader().is_none() {
                report.waiting_for = Some(format!("{partition} has no leader yet"));
            }
        }
        add_coordinators::<group::Shard>(&mut report, self.coordinators.groups.not_serving());
        add_coordinators::<transaction::Shard>(&mut report, self.coordinators.transactions.not_serving());
        report
    }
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
