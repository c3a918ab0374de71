//! Tiered storage status, for this node or the whole cluster. Makes no object store requests.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, StatusCode, header};
use bytes::Bytes;
use client::Way;
use futures_util::future::join_all;
use hyper::client::conn::http1::Builder;
use node::metadata::image::{Image, ResourceType};
use node::tiering::{RemoteStatus, owner_of};
use node::{Node, Partition};
use security::http_pool::Connection;
use tiered_storage::topic_prefix;
use weir_health::remote::{FaultKind, RemoteFault, RemoteReport, TieredTopic, Tiers};
use weir_network::internal_client::InternalClient;
use weir_settings::is_tiered_config;

/// The route of one node's own report.
pub(crate) const NODE_PATH: &str = "/cluster/remote/node";
/// Limits how long a frozen node can delay the report.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_REPORT_BYTES: usize = 64 << 20;

type FetchError = Box<dyn std::error::Error + Send + Sync>;

/// Merges the reports of all running nodes. Skips the other nodes if the cluster has never used tiered storage.
pub(crate) async fn for_cluster(node: &Node, peers: &InternalClient) -> RemoteReport {
    let mut report = for_node(node);
    if report.topics.is_empty() && matches!(owner_of(&node.image()), Ok(None)) {
        return report;
    }
    let mut others = node.standing().nodes;
    others.retain(|it| it.lives && it.id != node.meta().node_id);
    let mut requests = Vec::new();
    for id in others.into_iter().map(|it| it.id) {
        requests.push(async move { (id, tokio::time::timeout(NODE_TIMEOUT, fetch_report(peers, id)).await) });
    }
    for (id, response) in join_all(requests).await {
        match response.unwrap_or_else(|_| Err("timed out".into())) {
            Ok(other) => report.merge(other),
            Err(error) => _ = report.silent.insert(id, error.to_string()),
        }
    }
    report
}

/// The partitions that this node leads, and the faults of all its replicas.
pub(crate) fn for_node(node: &Node) -> RemoteReport {
    let (image, id) = (node.image(), node.meta().node_id);
    let topic = |name: &str| TieredTopic {
        partitions: image.topic(name).map_or(0, |it| it.partitions.len()),
        reported: BTreeMap::new(),
    };
    let mut report = RemoteReport {
        topics: tiered_topics(&image)
            .map(|name| (name.to_owned(), topic(name)))
            .collect(),
        ..RemoteReport::default()
    };
    let fault = |topic: Option<&str>, message: &String| RemoteFault {
        node: id,
        kind: FaultKind::of(message),
        topic: topic.map(str::to_owned),
        partitions: Vec::new(),
        message: message.clone(),
    };
    if let Some(store) = node.store_status() {
        report
            .faults
            .extend(store.error.iter().map(|message| fault(None, message)));
        report.unknown_topic_ids = store.unknown_topics.iter().copied().map(topic_prefix).collect();
    }
    let (hosted, mut faults) = (node.topics().load_full(), BTreeMap::new());
    for partition in hosted.partitions() {
        let Some(status) = node.remote_status(partition) else {
            continue;
        };
        let (name, index) = (&*partition.topic, partition.id.partition);
        for message in status.upload_error.iter().chain(&status.read_error) {
            let entry = faults.entry((name, FaultKind::of(message)));
            let partitions = &mut entry.or_insert_with(|| fault(Some(name), message)).partitions;
            if partitions.last() != Some(&index) {
                partitions.push(index);
            }
        }
        if let Some(epoch) = partition.leader_epoch() {
            // The topic may not be listed yet: its remote log can still exist after tiering is disabled.
            let tiered = report.topics.entry(name.to_owned()).or_insert_with(|| topic(name));
            tiered
                .reported
                .insert(index, partition_tier_status(id, epoch, partition, &status));
        }
    }
    report.faults.extend(faults.into_values());
    report
}

fn tiered_topics(image: &Image) -> impl Iterator<Item = &str> {
    let topics = image.resources(ResourceType::Topic);
    topics.filter_map(|(name, overrides)| is_tiered_config(overrides).then_some(name))
}

fn partition_tier_status(leader: i32, leader_epoch: i32, partition: &Partition, status: &RemoteStatus) -> Tiers {
    let remote_end = status.pointer.filter(|it| it.has_uploaded).map(|it| it.end());
    let remote_bytes = status.pointer.map_or(0, |it| it.all.bytes);
    Tiers {
        leader,
        leader_epoch,
        log_start_offset: status.log_start,
        local_start_offset: status.local_start.max(status.log_start),
        remote_end_offset: remote_end,
        local_bytes: status.local_bytes,
        remote_bytes,
        total_bytes: remote_bytes + local_bytes_from(partition, remote_end.unwrap_or(0)),
        upload_lag_bytes: status.lag_bytes,
        upload_lag_seconds: status.lag_ms / 1000,
    }
}

/// Estimates the size of the local log from `offset` to its end. The segment that contains `offset` is prorated by
/// offset count.
fn local_bytes_from(partition: &Partition, offset: i64) -> u64 {
    let (segments, log_end) = (partition.reader().segments(), partition.reader().end_offset());
    let ends = segments.iter().skip(1).map(|it| it.base_offset()).chain([log_end]);
    let parts = segments.iter().zip(ends).map(|(segment, end)| {
        let (all, after) = (end - segment.base_offset(), end - segment.base_offset().max(offset));
        (i128::from(segment.size()) * i128::from(after.max(0)) / i128::from(all.max(1))) as u64
    });
    parts.sum()
}

async fn fetch_report(peers: &InternalClient, node: i32) -> Result<RemoteReport, FetchError> {
    let stream = peers.reach(Some(node)).await?;
    let mut connection = Connection::open(node, stream, &Builder::new(), std::future::pending()).await?;
    let request = Request::get(NODE_PATH)
        .header(header::HOST, "weir")
        .body(Bytes::new())?;
    let response = connection.send(request).await?;
    match response.status() {
        StatusCode::OK => {
            let body = axum::body::to_bytes(Body::new(response.into_body()), MAX_REPORT_BYTES).await?;
            Ok(serde_json::from_slice(&body)?)
        }
        status => Err(format!("it responded with {status}").into()),
    }
}
