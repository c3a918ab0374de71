//! The readiness check behind `/readyz`.

use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use node::{FaultKind, Node, Partition, PartitionFault};
use tables::Tables;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use weir_coordinator::coordinator::{Coordinators, Service};
use weir_coordinator::machine::Machine;
use weir_gateways::admin_http::{FaultyPartition, Readiness, ReadinessReport, serve_unready};
use weir_network::host_check::Guard;
use weir_network::peers::Cluster;

use weir_coordinator::{group, share, transaction};

/// How long after startup a leaderless partition still makes a cluster node unready.
const STARTUP_GRACE: Duration = Duration::from_secs(10);

/// The node is ready if every fault-free partition, including the metadata, accepts writes, and every in-service
/// partition of `__consumer_offsets` has loaded its groups.
///
/// In a cluster, a leaderless partition is reported but does not fail the check, as long as this node reaches the
/// quorum of another partition. Otherwise losing one partition would take all surviving nodes out of their load
/// balancer.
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

    /// Also reports tables that cannot be loaded. The broker stays ready, as their topics and other tables work.
    pub(super) fn with_tables(mut self, tables: Arc<Tables>) -> Self {
        self.tables = Some(tables);
        self
    }

    /// Whether a replicated partition, or the metadata, has a leader.
    fn reaches_quorum(&self) -> bool {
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
            self.node.meta().place.is_some() && self.started.elapsed() >= STARTUP_GRACE && self.reaches_quorum();
        for partition in topics.partitions().chain([&metadata]) {
            if let Some(PartitionFault { kind, reason }) = partition.fault() {
                let (topic, partition) = (partition.topic.to_string(), partition.id.partition);
                report.faulty.push(FaultyPartition {
                    word: fault_label(kind),
                    topic,
                    partition,
                    reason,
                });
            } else if has_leader(partition) {
                continue;
            } else if tolerates_leaderless {
                report.faulty.push(FaultyPartition {
                    word: "leaderless",
                    topic: partition.topic.to_string(),
                    partition: partition.id.partition,
                    reason: "an election is in progress, or a majority of its replicas is unreachable".to_owned(),
                });
            } else {
                report.waiting_for = Some(format!("{partition} has no leader yet"));
            }
        }
        for closed in self.tables.iter().flat_map(|tables| tables.closed()) {
            report.faulty.push(FaultyPartition {
                word: "table_closed",
                topic: closed.topic,
                partition: closed.partition,
                reason: closed.reason,
            });
        }
        if self.node.is_metadata_stale() {
            report.waiting_for = Some("other nodes have newer metadata".to_owned());
        }
        report_unready_coordinators::<group::Shard>(&mut report, self.coordinators.groups.not_serving());
        report_unready_coordinators::<transaction::Shard>(&mut report, self.coordinators.transactions.not_serving());
        // Share group state that is still loading does not delay readiness.
        let mut shares = self.coordinators.shares.not_serving();
        shares.retain(|(_, service)| *service != Service::Loading);
        report_unready_coordinators::<share::state::Shard>(&mut report, shares);
        report
    }
}

/// Answers probes on the admin listener if the node has to wait for its peers to be upgraded. Shut the tasks down
/// before the listener is served.
pub(super) fn report_upgrade_wait(
    cluster: Option<&Cluster>,
    listeners: &[TcpListener],
    guard: &Guard,
) -> io::Result<JoinSet<()>> {
    let mut tasks = JoinSet::new();
    let Some(cluster) = cluster else { return Ok(tasks) };
    for listener in listeners {
        let socket = TcpListener::from_std(listener.as_fd().try_clone_to_owned()?.into())?;
        let (mut status, guard) = (cluster.upgrade_status(), guard.clone());
        tasks.spawn(async move {
            let is_waiting = status.wait_for(Option::is_some).await.is_ok();
            if is_waiting {
                _ = serve_unready(socket, guard, status).await;
            }
        });
    }
    Ok(tasks)
}

fn has_leader(partition: &Partition) -> bool {
    partition.leader_epoch().is_some() || partition.known_leader().is_some()
}

/// Returns a fault's label in `/readyz`. Scripts match on `quarantined` for a corrupt partition.
fn fault_label(kind: FaultKind) -> &'static str {
    match kind {
        FaultKind::Damaged => "quarantined",
        kind => kind.word(),
    }
}

/// Reports coordinator partitions that are loading or closed. A partition already listed with a fault is not repeated.
fn report_unready_coordinators<M: Machine>(report: &mut ReadinessReport, not_serving: Vec<(i32, Service)>) {
    for (partition, service) in not_serving {
        let is_listed = |known: &FaultyPartition| known.topic == M::TOPIC && known.partition == partition;
        match service {
            Service::Serving | Service::Elsewhere => {}
            Service::Loading => {
                let what = format!("the {} of {}-{partition} are being loaded", M::KEEPS, M::TOPIC);
                report.waiting_for = Some(what);
            }
            Service::Closed(_) if report.faulty.iter().any(is_listed) => {}
            Service::Closed(reason) => report.faulty.push(FaultyPartition {
                word: fault_label(FaultKind::Failed),
                topic: M::TOPIC.to_owned(),
                partition,
                reason: reason.to_string(),
            }),
        }
    }
}

#[cfg(test)]
mod tests;
