//! The maximum size of a record on standard input.

use client::Cluster;
use client::admin::Resource;
use files::pieces::RecordLimit;

/// With compression, the limit is at least that of a topic with this `max.message.bytes`. That is 64 MiB, the default of
/// `weir.max.decompressed.batch.bytes`.
const COMPRESSED_MESSAGE_BYTES: usize = 8 << 20;

/// The limit for a topic; the highest limit if the user may not read the topic's settings.
pub(super) async fn for_topic(cluster: &Cluster, topic: &str, is_compressed: bool) -> RecordLimit {
    let entries = cluster
        .configs(&Resource::topic(topic), false)
        .await
        .unwrap_or_default();
    let entry = entries.into_iter().find(|entry| entry.name == "max.message.bytes");
    match entry.and_then(|entry| entry.value?.parse::<usize>().ok()) {
        Some(bytes) if is_compressed => RecordLimit::for_topic(bytes.max(COMPRESSED_MESSAGE_BYTES)),
        Some(bytes) => RecordLimit::for_topic(bytes),
        None => RecordLimit::default(),
    }
}
