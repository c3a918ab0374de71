//! Tiered storage metrics. They are omitted if the cluster does not use tiered storage.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use node::Node;
use node::tiering::{StoreStatus, owner_of};
use tiered_storage::{Operation, Traffic};
use weir_metrics::{Kind, TextWriter};

use super::node_metrics::MAX_SERIES;

/// Totals over the partitions that this node leads, so summing over nodes gives the topic's total.
#[derive(Default)]
struct TopicTotals {
    remote_bytes: u64,
    not_uploaded_offsets: i64,
    lag_bytes: u64,
    lag_ms: u64,
}

pub(super) fn collect(node: &Node, out: &mut TextWriter) {
    match node.store_status() {
        Some(store) => collect_store(&store, out),
        None if matches!(owner_of(&node.image()), Ok(None)) => return,
        // This node lacks the store that its cluster uses, so its tiered partitions fail.
        None => {}
    }
    let (hosted, mut led, mut failing) = (node.topics().load_full(), BTreeMap::<&str, TopicTotals>::new(), 0);
    let tiered = hosted.partitions().filter_map(|it| Some((it, node.remote_status(it)?)));
    let help = "First offset of a tiered partition on this node's disk.";
    out.family("weir_log_local_start_offset", Kind::Gauge, help);
    for (position, (partition, status)) in tiered.enumerate() {
        if position < MAX_SERIES {
            let index = partition.id.partition.to_string();
            let start = status.local_start.max(status.log_start);
            out.sample(&[("topic", &partition.topic), ("partition", &index)], start);
        }
        failing += usize::from(status.upload_error.is_some() || status.read_error.is_some());
        if partition.leader_epoch().is_some() {
            let topic = led.entry(&partition.topic).or_default();
            topic.remote_bytes += status.pointer.map_or(0, |it| it.all.bytes);
            let uploaded_end = status.pointer.map_or(0, |it| it.end()).max(status.log_start);
            topic.not_uploaded_offsets += (partition.reader().committed() - uploaded_end).max(0);
            topic.lag_bytes += status.lag_bytes;
            topic.lag_ms = topic.lag_ms.max(status.lag_ms);
        }
    }
    let help = "Tiered partitions on this node whose uploads or remote reads fail.";
    out.gauge("weir_remote_partitions_failing", help, failing);
    collect_topics(led.into_iter().collect(), out);
}

fn collect_store(store: &StoreStatus, out: &mut TextWriter) {
    let mut family = |name: &'static str, help: &str, field: fn(&Traffic) -> &AtomicU64| {
        out.family(name, Kind::Counter, help);
        for operation in Operation::ALL {
            let value = field(store.bucket.traffic(operation)).load(Ordering::Relaxed);
            out.sample(&[("operation", operation.name())], value);
        }
    };
    let help = "Requests to the remote store, without their immediate retries.";
    family("weir_remote_requests_total", help, |it| &it.requests);
    let help = "Requests to the remote store that failed.";
    family("weir_remote_failures_total", help, |it| &it.failures);
    let help = "Bytes uploaded to and downloaded from the remote store.";
    family("weir_remote_transferred_bytes_total", help, |it| &it.bytes);
    let help = "Memory used by remote reads, which weir.remote.cache.bytes limits.";
    out.gauge("weir_remote_cache_bytes", help, store.cached_bytes);
    let help = "1 on the controller while its periodic check of the remote store fails.";
    out.gauge("weir_remote_store_failing", help, usize::from(store.error.is_some()));
}

fn collect_topics(mut topics: Vec<(&str, TopicTotals)>, out: &mut TextWriter) {
    // If there are too many topics, keep those with the highest lag, which alerts need.
    topics.sort_by_key(|(_, it)| Reverse(it.lag_ms));
    topics.truncate(MAX_SERIES);
    let mut family = |name: &'static str, help: &str, field: fn(&TopicTotals) -> f64| {
        out.family(name, Kind::Gauge, help);
        for (topic, led) in &topics {
            out.sample(&[("topic", topic)], field(led));
        }
    };
    let help = "Bytes in the remote store, over the partitions led by this node.";
    family("weir_remote_size_bytes", help, |it| it.remote_bytes as f64);
    let help = "Offsets that a restore from the remote store would lose, over the partitions led by this node.";
    family("weir_remote_not_uploaded_offsets", help, |it| {
        it.not_uploaded_offsets as f64
    });
    let help = "Bytes that are due for upload, over the partitions led by this node.";
    family("weir_remote_upload_lag_bytes", help, |it| it.lag_bytes as f64);
    let help = "How long the oldest of the bytes that are due for upload have waited on this node.";
    family("weir_remote_upload_lag_seconds", help, |it| it.lag_ms as f64 / 1e3);
}
