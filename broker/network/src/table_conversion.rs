//! Checks a topic before a settings change makes it a table. A table deletes a row at the time in its `expires` header, and an
//! application may have used that header for something else.

use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use client::ClientError;
use client::admin::OffsetSpec;
use client::consume::{Consumer, FetchOptions, Position};
use node::Node;
use node::metadata::decide::is_table;
use node::metadata::image::ResourceType;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};

use crate::internal_client::InternalClient;

/// Time limit for scanning whole topics; well within an admin client's default timeout of 30 s.
const SCAN_TIME_LIMIT: Duration = Duration::from_secs(10);
/// The last offsets of each partition are always checked, even after the time limit.
const TAIL_OFFSETS_TO_CHECK: i64 = 100;
/// The scan ends after finding this many keys.
const MAX_KEYS: usize = 100_000;

/// Whether a setting makes an existing topic a table.
pub fn converts(node: &Node, topic: &str, name: &str, value: &str) -> bool {
    let image = node.image();
    name == "kv.enable"
        && value.trim().eq_ignore_ascii_case("true")
        && image.topic(topic).is_some()
        && !is_table(&image, topic)
}

/// Why one of these topics must not become a table.
pub async fn problem(node: &Arc<Node>, client: &Arc<InternalClient>, topics: &[String]) -> Option<String> {
    let (node, client, topics, runtime) = (node.clone(), client.clone(), topics.to_vec(), Handle::current());
    // The client's futures are not `Send`.
    let check = tokio::task::spawn_blocking(move || runtime.block_on(find_conversion_blocker(&node, &client, &topics)));
    check.await.unwrap_or_else(|error| Some(error.to_string()))
}

async fn find_conversion_blocker(node: &Node, client: &Arc<InternalClient>, topics: &[String]) -> Option<String> {
    let deadline = Instant::now() + SCAN_TIME_LIMIT;
    for topic in topics {
        if Instant::now() > deadline + SCAN_TIME_LIMIT {
            return Some("too many topics to check for `expires` headers: set kv.enable on fewer at a time".to_owned());
        }
        let problem = match has_expiring_rows(node, client, topic, deadline).await {
            Ok(false) => continue,
            Ok(true) => format!("records of {topic} have an `expires` header, and a table deletes them at that time"),
            Err(error) => format!("cannot check {topic} for `expires` headers: {error}"),
        };
        return Some(format!(
            "{problem}. To review and confirm the change, run `weir config set kv.enable=true --topic {topic}`"
        ));
    }
    None
}

async fn has_expiring_rows(
    node: &Node,
    client: &Arc<InternalClient>,
    topic: &str,
    deadline: Instant,
) -> Result<bool, ClientError> {
    let image = node.image().clone();
    let partitions = 0..image.topic(topic).map_or(0, |it| it.partitions.len() as i32);
    // A topic that sets `kv.enable` may be a table that was disabled to change its format. Its rows keep their TTLs
    // meanwhile, so only rows that have already expired count.
    let until_ms = match image.overrides(ResourceType::Topic, topic).contains_key("kv.enable") {
        true => node.clock().wall_ms(),
        false => i64::MAX,
    };
    let cluster = client.kafka("weir-table-check", SCAN_TIME_LIMIT).await?;
    let all = |spec| Vec::from_iter(partitions.clone().map(|index| ((topic.to_owned(), index), spec)));
    let starts = cluster.offsets(&all(OffsetSpec::Earliest), false).await?;
    let ends = cluster.offsets(&all(OffsetSpec::Latest), false).await?;
    let (hasher, mut keys) = (RandomState::new(), HashSet::new());
    for (offsets, deadline) in [
        (TAIL_OFFSETS_TO_CHECK, Instant::now() + SCAN_TIME_LIMIT),
        (i64::MAX, deadline),
    ] {
        let positions = BTreeMap::from_iter(ends.iter().filter_map(|(partition, end)| {
            let (start, end) = ((*starts.get(partition)?)?, (*end)?);
            let next = start.max(end.saturating_sub(offsets));
            (next < end).then(|| (partition.clone(), Position { next, end: Some(end) }))
        }));
        if positions.is_empty() || !keys.is_empty() {
            break;
        }
        let options = FetchOptions {
            committed: false,
            ..FetchOptions::default()
        };
        let mut consumer = Consumer::start(cluster.clone(), positions, options);
        while keys.len() < MAX_KEYS {
            let Some(chunk) = timeout_at(deadline, consumer.next())
                .await
                .ok()
                .filter(|_| Instant::now() < deadline)
            else {
                tracing::warn!(topic, "only part of the topic was checked for `expires` headers");
                break;
            };
            let Some(chunk) = chunk? else { break };
            for (record, _) in &chunk.decoded.records {
                let key = hasher.hash_one((chunk.partition.1, &record.key));
                let header = record.headers.iter().rfind(|header| header.key == "expires");
                let expiry = header.and_then(|header| model::expiry_of_header(header.value.as_deref()?));
                match record.value.is_some() && expiry.is_some_and(|ms| ms <= until_ms) {
                    true => keys.insert(key),
                    false => keys.remove(&key),
                };
            }
        }
    }
    Ok(!keys.is_empty())
}
