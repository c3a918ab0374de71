//! Cluster metrics, read at scrape time.

use std::collections::BTreeMap;
use std::sync::Arc;

use node::{Node, Partition};
use weir_metrics::{Collector, Kind, TextWriter};
use weir_network::peers::Cluster;

use super::node_metrics::MAX_SERIES;

/// Reads the load of the thread that coordinates table commits.
pub(super) struct CommitThreadCollector(pub(super) Arc<Cluster>);

impl Collector for CommitThreadCollector {
    fn collect(&self, out: &mut TextWriter) {
        let help = "Busy time of the thread that runs multi-partition table commits and table RPCs; its rate is the utilization.";
        let seconds = self.0.table_thread_busy().as_secs_f64();
        out.counter("weir_tables_commit_thread_busy_seconds_total", help, seconds);
    }
}

/// Collects leadership, replication and peer connection metrics.
pub(super) struct ClusterCollector(pub(super) Arc<Node>);

impl Collector for ClusterCollector {
    fn collect(&self, out: &mut TextWriter) {
        let topics = self.0.topics().load_full();
        let led: Vec<_> = topics.partitions().filter(|it| it.leader_epoch().is_some()).collect();
        self.collect_counts(out, &led);
        self.collect_peers(out, &led);
        let leaders = self.0.peers().leaders();
        let help = "Partition leader elections in the cluster, as seen by this node.";
        out.counter("weir_leader_elections_total", help, leaders.elections() as f64);
        let help = "In-sync replicas of a partition led by this node.";
        out.family("weir_in_sync_replicas", Kind::Gauge, help);
        for partition in led.iter().take(MAX_SERIES) {
            let in_sync = leaders.of(partition.id).map_or(1, |known| known.in_sync.len());
            let index = partition.id.partition.to_string();
            out.sample(&[("topic", &partition.topic), ("partition", &index)], in_sync as f64);
        }
    }
}

impl ClusterCollector {
    fn collect_counts(&self, out: &mut TextWriter, led: &[&Arc<Partition>]) {
        let help = "1 on the active controller.";
        out.gauge("weir_controller_active", help, usize::from(self.0.is_controller()));
        let help = "1 while the controller confirms this node's metadata; otherwise retention, compaction and kv.ttl.ms pause.";
        let confirmed = usize::from(self.0.is_metadata_confirmed());
        out.gauge("weir_metadata_confirmed", help, confirmed);
        out.gauge("weir_partitions_led", "Partitions led by this node.", led.len());
        let help = "Under-replicated partitions led by this node.";
        let count = led.iter().filter(|it| is_under_replicated(&self.0, it)).count();
        out.gauge("weir_partitions_under_replicated", help, count);
        let help = "Partitions led by this node with fewer in-sync replicas than min.insync.replicas.";
        let count = led.iter().filter(|it| it.lacks_replicas()).count();
        out.gauge("weir_partitions_under_min_isr", help, count);
        let help = "Partitions in the cluster with no leader known to this node.";
        let count = self
            .0
            .standing()
            .lacking
            .iter()
            .filter(|it| it.leader.is_none())
            .count();
        out.gauge("weir_partitions_without_leader", help, count);
    }

    fn collect_peers(&self, out: &mut TextWriter, led: &[&Arc<Partition>]) {
        let mut lags: BTreeMap<i32, u64> = self.0.image().brokers().map(|broker| (broker.id, 0)).collect();
        lags.remove(&self.0.meta().node_id);
        for (node, lag) in led.iter().flat_map(|partition| partition.lags()) {
            lags.entry(node).and_modify(|sum| *sum += lag);
        }
        let help = "Replication lag of another node in committed batches, over the partitions led by this node.";
        out.family("weir_replication_lag_batches", Kind::Gauge, help);
        for (node, lag) in &lags {
            out.sample(&[("node", &node.to_string())], *lag as f64);
        }
        let connected = self.0.peers().connected();
        let help = "1 while this node is connected to the peer.";
        out.family("weir_peer_connected", Kind::Gauge, help);
        for node in lags.keys() {
            out.sample(&[("node", &node.to_string())], f64::from(connected.contains(node)));
        }
        let help = "1 while this node reaches the peer only through a third node.";
        out.family("weir_peer_relayed", Kind::Gauge, help);
        for node in lags.keys() {
            let is_relayed = self.0.peers().relay_to(*node).is_some();
            out.sample(&[("node", &node.to_string())], f64::from(is_relayed));
        }
    }
}

/// Whether fewer replicas are in sync than the replication factor. In a reassignment, a leaving replica counts until it is removed.
fn is_under_replicated(node: &Node, partition: &Partition) -> bool {
    let (image, id) = (node.image(), partition.id);
    let assigned = image.topic_by_id(id.topic_id).and_then(|it| it.partition(id.partition));
    assigned
        .zip(node.peers().leaders().of(id))
        .is_some_and(|(assigned, leader)| {
            let in_sync = assigned.replicas.iter().filter(|it| leader.in_sync.contains(it));
            in_sync.count() < assigned.target().count()
        })
}
