//! Kafka's metrics that are not aliases of Weir's (`weir.metrics.kafka.names.enable`).
//!
//! Unlike Weir's cluster metrics, these also exist on a single broker, and count replicas as clients see them: without tie-breakers.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use node::metadata::image::Image;
use node::{Node, Partition};
use parking_lot::Mutex;
use weir_kafka::api::{Api, Context};
use weir_metrics::{Collector, Kind, Metrics, TextWriter};
use weir_network::server::Server;

use super::node_metrics::MAX_SERIES;

/// Idle time is sampled, so that requests read no clock for it. A prime number avoids running in step with other timers.
const IDLE_SAMPLE_INTERVAL: Duration = Duration::from_millis(97);
/// The moving average covers about 30 seconds.
const IDLE_SAMPLES: u32 = 300;

/// Adds Kafka's names to all scrapes, if they are enabled.
pub(super) fn start(context: &Arc<Context>, server: &Arc<Server<Api>>, metrics: &Metrics) {
    if !context.config.load().settings().bool("weir.metrics.kafka.names.enable") {
        return;
    }
    let collector = Arc::new(KafkaCollector {
        context: context.clone(),
        server: Arc::downgrade(server),
        idle_ratio: Mutex::new(server.idle_worker_ratio()),
    });
    metrics.enable_kafka_names();
    metrics.register(collector.clone());
    tokio::spawn(collector.sample_idle_ratio());
}

struct KafkaCollector {
    context: Arc<Context>,
    /// Weak, because the server owns the metrics.
    server: Weak<Server<Api>>,
    idle_ratio: Mutex<f64>,
}

impl KafkaCollector {
    async fn sample_idle_ratio(self: Arc<Self>) {
        for samples in (1..IDLE_SAMPLES).chain(std::iter::repeat(IDLE_SAMPLES)) {
            tokio::time::sleep(IDLE_SAMPLE_INTERVAL).await;
            let Some(server) = self.server.upgrade() else { return };
            let mut average = self.idle_ratio.lock();
            *average += (server.idle_worker_ratio() - *average) / f64::from(samples);
        }
    }
}

impl Collector for KafkaCollector {
    fn collect(&self, out: &mut TextWriter) {
        let node = &self.context.node;
        let image = node.image();
        collect_controller(node, &image, out);
        // Dashboards count the brokers by these series.
        if image.hosts_replicas(node.meta().node_id) {
            collect_replicas(node, &image, out);
        }
        let name = "kafka_controller_controllerstats_uncleanleaderelections_total";
        let help = "Unclean recoveries of partitions that this node made as controller.";
        out.counter(name, help, self.context.unclean_recoveries.load(Relaxed));
        let offline = node
            .log_dirs()
            .iter()
            .filter(|dir| dir.offline_reason().is_some())
            .count();
        let help = "Log directories that are offline.";
        out.gauge("kafka_log_logmanager_offlinelogdirectorycount", help, offline);
        for name in [
            "kafka_network_socketserver_networkprocessoravgidle_percent",
            "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
        ] {
            let help =
                "Recent idle time, from 0 to 1, of the threads that serve connections and handle their requests.";
            out.gauge(name, help, *self.idle_ratio.lock());
        }
        let help = "Open connections of a listener.";
        out.family("kafka_server_socket_server_metrics_connection_count", Kind::Gauge, help);
        for (listener, open) in self.server.upgrade().iter().flat_map(|it| it.connections_by_listener()) {
            out.sample(&[("listener", &listener)], open);
        }
    }
}

/// Only the active controller reports the cluster's counts, so that both `sum` and `max` give them. Without one, every node does.
fn collect_controller(node: &Node, image: &Image, out: &mut TextWriter) {
    let is_active = node.is_controller();
    let name = "kafka_controller_kafkacontroller_activecontrollercount";
    out.gauge(name, "1 on the active controller.", usize::from(is_active));
    let (reports, offline) = match node.meta().place.map(|_| node.standing()) {
        Some(status) => {
            let offline = status.lacking.iter().filter(|it| it.leader.is_none());
            (is_active || status.controller.is_none(), offline.count())
        }
        None => {
            let topics = node.topics().load_full();
            (
                true,
                topics.partitions().filter(|it| it.out_of_service().is_some()).count(),
            )
        }
    };
    let brokers = |is_fenced| image.replica_hosts().filter(|it| it.fenced == is_fenced).count();
    let partitions = image.topics().map(|topic| topic.partitions.len()).sum();
    #[rustfmt::skip]
    let counts = [
        ("kafka_controller_kafkacontroller_offlinepartitionscount", "Partitions without a leader", offline),
        ("kafka_controller_kafkacontroller_activebrokercount", "Unfenced brokers", brokers(false)),
        ("kafka_controller_kafkacontroller_fencedbrokercount", "Fenced brokers", brokers(true)),
        ("kafka_controller_kafkacontroller_globaltopiccount", "Topics", image.topics().count()),
        ("kafka_controller_kafkacontroller_globalpartitioncount", "Partitions", partitions),
    ];
    for (name, what, count) in counts {
        let help = format!("{what} in the cluster; 0 if another node is the active controller.");
        out.gauge(name, &help, if reports { count } else { 0 });
    }
}

/// As in Kafka, all fields are zero on a follower.
#[derive(Default)]
struct ReplicaState {
    is_leader: bool,
    replicas: usize,
    in_sync: usize,
    is_under_replicated: bool,
    is_under_min_isr: bool,
    is_at_min_isr: bool,
    is_reassigning: bool,
}

impl ReplicaState {
    /// `None` for a tie-breaker that does not lead, and for a partition that is not in the image.
    fn of(node: &Node, image: &Image, partition: &Partition) -> Option<Self> {
        let (id, own) = (partition.id, node.meta().node_id);
        let assignment = image.topic_by_id(id.topic_id)?.partition(id.partition)?;
        let listed = image.listed_replicas(id, assignment);
        if partition.leader_epoch().is_none() {
            return listed.contains(&own).then(Self::default);
        }
        let reported = node.peers().leaders().of(id);
        let is_in_sync =
            |replica: &&i32| **replica == own || reported.as_ref().is_some_and(|it| it.in_sync.contains(replica));
        let in_sync = listed.iter().filter(is_in_sync).count();
        Some(ReplicaState {
            is_leader: true,
            replicas: listed.len(),
            in_sync,
            // Kafka discounts the replicas being added instead, but here those include lost ones that await a rebuild.
            is_under_replicated: in_sync
                < listed
                    .iter()
                    .filter(|it| !assignment.removing_replicas.contains(it))
                    .count(),
            is_under_min_isr: partition.lacks_replicas(),
            is_at_min_isr: partition.is_at_min_isr(assignment.replicas.len()),
            is_reassigning: assignment.is_changing(),
        })
    }
}

/// A name, its help, and a replica's value.
type ReplicaGauge = (&'static str, &'static str, fn(&ReplicaState) -> usize);

#[rustfmt::skip]
const PER_BROKER: [ReplicaGauge; 6] = [
    ("kafka_server_replicamanager_partitioncount", "Replicas on this node.", |_| 1),
    ("kafka_server_replicamanager_leadercount", "Partitions led by this node.", |it| it.is_leader.into()),
    ("kafka_server_replicamanager_underreplicatedpartitions",
        "Under-replicated partitions led by this node.", |it| it.is_under_replicated.into()),
    ("kafka_server_replicamanager_underminisrpartitioncount",
        "Partitions led by this node that are below min.insync.replicas.", |it| it.is_under_min_isr.into()),
    ("kafka_server_replicamanager_atminisrpartitioncount",
        "Partitions led by this node that are exactly at min.insync.replicas.", |it| it.is_at_min_isr.into()),
    ("kafka_server_replicamanager_reassigningpartitions",
        "Partitions led by this node that are being reassigned.", |it| it.is_reassigning.into()),
];

#[rustfmt::skip]
const PER_PARTITION: [ReplicaGauge; 5] = [
    ("kafka_cluster_partition_replicascount", "On the leader: a partition's replicas.", |it| it.replicas),
    ("kafka_cluster_partition_insyncreplicascount", "On the leader: a partition's in-sync replicas.", |it| it.in_sync),
    ("kafka_cluster_partition_underreplicated",
        "1 on the leader of an under-replicated partition.", |it| it.is_under_replicated.into()),
    ("kafka_cluster_partition_underminisr",
        "1 on the leader of a partition below min.insync.replicas.", |it| it.is_under_min_isr.into()),
    ("kafka_cluster_partition_atminisr",
        "1 on the leader of a partition exactly at min.insync.replicas.", |it| it.is_at_min_isr.into()),
];

fn collect_replicas(node: &Node, image: &Image, out: &mut TextWriter) {
    let topics = node.topics().load_full();
    let replicas = topics
        .partitions()
        .filter_map(|it| Some((it, ReplicaState::of(node, image, it)?)));
    let replicas: Vec<_> = replicas.collect();
    for (name, help, value) in PER_BROKER {
        out.gauge(
            name,
            help,
            replicas.iter().map(|(_, state)| value(state)).sum::<usize>(),
        );
    }
    for (name, help, value) in PER_PARTITION {
        out.family(name, Kind::Gauge, help);
        for (partition, state) in replicas.iter().take(MAX_SERIES) {
            let index = partition.id.partition.to_string();
            out.sample(&[("topic", &partition.topic), ("partition", &index)], value(state));
        }
    }
}
