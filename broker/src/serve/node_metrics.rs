//! Node and table metrics, read at scrape time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC};
use node::{Node, Partition};
use tables::Tables;
use weir_coordinator::coordinator::{Coordinators, Service};
use weir_kafka::api::Context;
use weir_metrics::{Collector, Kind, TextWriter};

use super::log_dir_metrics::{DISK_SIZE_HELP, FREE_SPACE_HELP};

pub(super) struct TablesCollector(pub(super) Arc<Tables>);

impl Collector for TablesCollector {
    fn collect(&self, out: &mut TextWriter) {
        let help = "Partitions whose table cannot be loaded.";
        out.gauge("weir_tables_closed_partitions", help, self.0.closed().len() as f64);
        let memory = self.0.memory();
        let help = "Upper bound on the memory used by table keys and indexes.";
        out.gauge("weir_tables_memory_bytes", help, memory.used());
        let help = "Memory limit above which rows with new keys are rejected (weir.tables.memory.bytes).";
        out.gauge("weir_tables_memory_max_bytes", help, memory.bound());
        let help = "Keys hidden from reads of an open table because their latest record is not a valid row, over this node's replicas.";
        out.family("weir_tables_skipped_keys", Kind::Gauge, help);
        for ((topic, reason), keys) in self.0.skipped().into_iter().take(MAX_SERIES) {
            out.sample(&[("topic", &topic), ("reason", reason.name())], keys);
        }
    }
}

pub(super) struct RejectedRecordsCollector(pub(super) Arc<Context>);

impl Collector for RejectedRecordsCollector {
    fn collect(&self, out: &mut TextWriter) {
        self.0.rejected_records.forget_deleted_topics(&self.0.node.image());
        self.0.rejected_records.collect(out);
    }
}

/// Maximum number of partitions with their own series. Further partitions appear only in totals.
pub(super) const MAX_SERIES: usize = 10_000;

pub(super) struct NodeCollector {
    node: Arc<Node>,
    coordinators: Arc<Coordinators>,
}

impl NodeCollector {
    pub(super) fn new(node: Arc<Node>, coordinators: Arc<Coordinators>) -> Self {
        NodeCollector { node, coordinators }
    }

    fn collect_cleaner(&self, out: &mut TextWriter) {
        let cleaner = self.node.cleaner().counters();
        let help = "Bytes of batches read by the log cleaner.";
        out.counter("weir_cleaner_read_bytes_total", help, load(&cleaner.bytes_read));
        let help = "Bytes of batches written by the log cleaner.";
        out.counter("weir_cleaner_written_bytes_total", help, load(&cleaner.bytes_written));
        let help = "Bytes of segments replaced by compacted ones.";
        out.counter("weir_cleaner_replaced_bytes_total", help, load(&cleaner.bytes_replaced));
        let help = "Log cleaner runs, each over one log.";
        out.counter("weir_cleaner_rounds_total", help, load(&cleaner.rounds));
        let help = "Log cleaner runs that failed.";
        out.counter("weir_cleaner_failures_total", help, load(&cleaner.failures));
        let help = "Log cleaner runs skipped or aborted for lack of disk space.";
        out.counter("weir_cleaner_without_room_total", help, load(&cleaner.without_room));
        let help = "Corruptions found by the log cleaner.";
        out.counter("weir_cleaner_damages_total", help, load(&cleaner.damages));
        let ratio = |counter| load(counter) as f64 / 1e6;
        let last_check_ms = load(&cleaner.last_search_ms);
        let since = self.node.clock().monotonic_ms().saturating_sub(last_check_ms);
        let help = "Highest dirty ratio of any compacted log.";
        out.gauge("weir_cleaner_max_dirty_ratio", help, ratio(&cleaner.max_dirty));
        let help = "Utilization of the log cleaner's key map in its last run.";
        out.gauge("weir_cleaner_map_utilization", help, ratio(&cleaner.map_utilization));
        let help = "Time since the log cleaner last looked for a log to compact.";
        out.gauge("weir_cleaner_seconds_since_last_look", help, since as f64 / 1e3);
        let help = "Partitions that could not be compacted.";
        out.gauge("weir_cleaner_uncleanable_partitions", help, load(&cleaner.left_out));
        let help = "Bytes in partitions that could not be compacted.";
        out.gauge("weir_cleaner_uncleanable_bytes", help, load(&cleaner.left_out_bytes));
    }

    /// Collects the size and free space of the data directory's filesystem.
    fn collect_space(&self, out: &mut TextWriter) {
        if self.node.log_dirs().len() > 1 {
            return super::log_dir_metrics::collect(&self.node, out);
        }
        let (disk, dir) = (self.node.disk(), self.node.data_dir());
        // Omit the gauge if the filesystem does not respond.
        if let Ok(bytes) = disk.free_bytes(dir) {
            out.gauge("weir_disk_free_bytes", FREE_SPACE_HELP, bytes);
        }
        if let Ok(bytes) = disk.total_bytes(dir) {
            out.gauge("weir_disk_size_bytes", DISK_SIZE_HELP, bytes);
        }
    }
}

impl Collector for NodeCollector {
    fn collect(&self, out: &mut TextWriter) {
        self.collect_space(out);
        let topics = self.node.topics().load_full();
        let partitions: Vec<&Arc<Partition>> = topics.partitions().take(MAX_SERIES).collect();
        let help = "Partitions on this node.";
        out.gauge("weir_partitions", help, topics.partitions().count() as f64);
        let mut family = |name: &'static str, help: &str, value: &dyn Fn(&Partition) -> f64| {
            out.family(name, Kind::Gauge, help);
            for partition in &partitions {
                let index = partition.id.partition.to_string();
                out.sample(&[("topic", &partition.topic), ("partition", &index)], value(partition));
            }
        };
        family("weir_log_size_bytes", "Size of a partition's segments.", &|p| {
            p.reader().size() as f64
        });
        family("weir_log_start_offset", "Log start offset of a partition.", &|p| {
            p.log_start_offset() as f64
        });
        let help = "Log end offset of a partition: the offset of its next record.";
        family("weir_log_end_offset", help, &|p| p.reader().end_offset() as f64);
        let help = "High watermark of a partition: records below it are committed.";
        family("weir_log_high_watermark", help, &|p| {
            p.reader().high_watermark().offset as f64
        });
        // A partition with a healthy log is still out of service if its coordinator cannot load it.
        let damaged = self.node.faults();
        let closed = |topic: &str, not_serving: Vec<(i32, Service)>| {
            let is_counted = |index: i32| damaged.iter().any(|(name, _)| *name == format!("{topic}-{index}"));
            let is_closed =
                |(index, service): &&(i32, Service)| matches!(service, Service::Closed(_)) && !is_counted(*index);
            not_serving.iter().filter(is_closed).count()
        };
        let out_of_service = damaged.len()
            + closed(CONSUMER_OFFSETS_TOPIC, self.coordinators.groups.not_serving())
            + closed(TRANSACTION_STATE_TOPIC, self.coordinators.transactions.not_serving())
            + closed(SHARE_GROUP_STATE_TOPIC, self.coordinators.shares.not_serving());
        let help = "Partitions that are fully or partly out of service.";
        out.gauge("weir_partitions_out_of_service", help, out_of_service as f64);
        self.collect_cleaner(out);
        super::topic_metrics::collect(self.node.traffic(), MAX_SERIES, out);
        super::ring_metrics::collect(&self.node, out);
        super::remote_metrics::collect(&self.node, out);
        let (flusher, scrub) = (self.node.flusher(), self.node.scrubber().counters());
        let help = "Flush passes.";
        out.counter("weir_flush_passes_total", help, flusher.count(|it| &it.passes));
        let help = "fdatasync and fsync calls, plus write-ahead ring writes.";
        out.counter("weir_fsyncs_total", help, flusher.count(|it| &it.syncs));
        let help = "syncfs calls.";
        out.counter("weir_syncfs_total", help, flusher.count(|it| &it.filesystem_syncs));
        let help = "Failed syncs.";
        out.counter("weir_sync_failures_total", help, flusher.count(|it| &it.failures));
        let help = "Bytes verified by the scrub.";
        out.counter("weir_scrubbed_bytes_total", help, load(&scrub.bytes));
        let help = "Scrub passes over all logs.";
        out.counter("weir_scrub_rounds_total", help, load(&scrub.rounds));
        let help = "Corruptions found by the scrub.";
        out.counter("weir_scrub_damages_total", help, load(&scrub.damages));
    }
}

fn load(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}
