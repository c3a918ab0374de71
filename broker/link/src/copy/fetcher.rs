//! The fetch loop for one source broker, covering all partitions that it leads.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use client::{Cluster, Connection, ErrorCode};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{FetchResponse, MetadataRequest};
use tokio::time::{Instant, sleep, sleep_until};

use super::partition::MirroredPartition;
use super::session::{PartitionFetch, Session};
use super::{Copier, PartitionKey};

/// The source returns the first batch even if it exceeds these limits.
const MAX_FETCH_BYTES: u64 = 8 << 20;
const MAX_PARTITION_BYTES: u64 = 2 << 20;
/// The `max_wait_ms` of a fetch.
const MAX_WAIT: Duration = Duration::from_millis(500);
/// Replaces [`MAX_WAIT`] while a partition is paused, so that it resumes promptly.
const MAX_WAIT_WHILE_PAUSED: Duration = Duration::from_millis(5);
/// A topic cannot be deleted, recreated and written to in less time than this.
const MIN_TOPIC_RECREATE_TIME: Duration = Duration::from_millis(10);
/// With `max.rate`, one second's bytes are spread over at least this many fetches.
const FETCHES_PER_SECOND: u64 = 10;
/// FETCH_SESSION_ID_NOT_FOUND and INVALID_FETCH_SESSION_EPOCH.
const SESSION_ERRORS: [i16; 2] = [70, 71];

/// Fetches until `broker` leads no mirrored partition. An error resets all of its partitions.
pub(super) async fn run(copier: Rc<Copier>, source: Arc<Cluster>, broker: i32) {
    if let Err(problem) = fetch_loop(&copier, &source, broker).await {
        let mut mirrors = copier.mirrors.borrow_mut();
        let routed = mirrors.values_mut().filter(|it| is_led_by(it, broker));
        routed.for_each(|it| it.fail(problem.clone()));
    }
}

fn is_led_by(mirror: &MirroredPartition, broker: i32) -> bool {
    mirror.source_leader().is_some_and(|route| route.broker == broker)
}

async fn fetch_loop(copier: &Copier, source: &Cluster, broker: i32) -> Result<(), String> {
    let connection = source.broker(broker).await.map_err(|it| it.to_string())?;
    let rate = copier.link.definition.max_rate;
    let max_bytes = rate.map_or(MAX_FETCH_BYTES, |rate| {
        (rate / FETCHES_PER_SECOND).clamp(1, MAX_FETCH_BYTES)
    });
    let mut session = Session::default();
    // When the previous fetch was sent. The broker may have built its response at any time after that, so the window in
    // which a topic may have been recreated starts here.
    let mut last_sent: Option<Instant> = None;
    loop {
        while copier.next_fetch_at.get() > Instant::now() {
            sleep_until(copier.next_fetch_at.get()).await;
        }
        let (wanted, has_paused) = partitions_to_fetch(copier, broker);
        match (wanted.is_empty(), has_paused) {
            (true, false) => return Ok(()),
            (true, true) => {
                last_sent = None;
                sleep(MAX_WAIT_WHILE_PAUSED).await;
                continue;
            }
            _ => {}
        }
        let wait = if has_paused { MAX_WAIT_WHILE_PAUSED } else { MAX_WAIT };
        let request = (session.request(wanted, max_bytes.min(MAX_PARTITION_BYTES) as i32))
            .with_min_bytes(1)
            .with_max_bytes(max_bytes as i32)
            .with_max_wait_ms(wait.as_millis() as i32);
        let began = Instant::now();
        let response = connection.call_within(&request, wait).await;
        let response = response.map_err(|it| it.to_string())?;
        if last_sent.is_none_or(|since| since.elapsed() > MIN_TOPIC_RECREATE_TIME) {
            check_source_topic_ids(copier, &connection, &response).await?;
        }
        last_sent = (!has_paused).then_some(began);
        let throttled = Duration::from_millis(response.throttle_time_ms.max(0) as u64);
        match response.error_code {
            0 => {
                session.on_response(response.session_id);
                let bytes = append(copier, &session, response);
                if let Some(rate) = rate {
                    let from = copier.next_fetch_at.get().max(began);
                    (copier.next_fetch_at).set(from + Duration::from_secs_f64(bytes as f64 / rate as f64));
                }
            }
            code if SESSION_ERRORS.contains(&code) && request.session_epoch != 0 => session.on_response(0),
            code => return Err(format!("the source responded with {}", ErrorCode(code))),
        }
        if !throttled.is_zero() {
            sleep(throttled.min(source.timeout())).await;
        }
    }
}

/// Fetches identify topics by name, so a topic may have been recreated between two of them. Fails the topics that
/// returned records but have a new id.
async fn check_source_topic_ids(
    copier: &Copier,
    connection: &Connection,
    response: &FetchResponse,
) -> Result<(), String> {
    let has_records = |it: &PartitionData| it.records.as_ref().is_some_and(|records| !records.is_empty());
    let topics = response
        .responses
        .iter()
        .filter(|it| it.partitions.iter().any(has_records));
    let topics: Vec<_> = topics
        .map(|it| MetadataRequestTopic::default().with_name(Some(it.topic.clone())))
        .collect();
    if topics.is_empty() {
        return Ok(());
    }
    let request = MetadataRequest::default()
        .with_topics(Some(topics))
        .with_allow_auto_topic_creation(false);
    let routes = copier.source_leaders(&connection.call(&request).await.map_err(|it| it.to_string())?);
    for (key, mirror) in copier.mirrors.borrow_mut().iter_mut() {
        if let Some(Err(problem)) = routes.get(&key.0) {
            mirror.fail(problem.clone());
        }
    }
    Ok(())
}

/// Returns the partitions to fetch from a broker, and whether any of its partitions is paused.
fn partitions_to_fetch(copier: &Copier, broker: i32) -> (BTreeMap<PartitionKey, PartitionFetch>, bool) {
    let (mut wanted, mut has_paused) = (BTreeMap::new(), false);
    let mut mirrored = copier.mirrors.borrow_mut();
    for (key, mirrored) in mirrored.iter_mut().filter(|(_, it)| is_led_by(it, broker)) {
        match mirrored.is_ready() {
            true => wanted.extend(mirrored.fetch_params().map(|params| (key.clone(), params))),
            false => has_paused = true,
        }
    }
    (wanted, has_paused)
}

/// Appends the fetched batches. Returns the number of bytes received.
fn append(copier: &Copier, session: &Session, response: FetchResponse) -> usize {
    let (mut mirrored, mut bytes) = (copier.mirrors.borrow_mut(), 0);
    for topic in response.responses {
        let name: Arc<str> = topic.topic.as_str().into();
        for partition in topic.partitions {
            bytes += partition.records.as_ref().map_or(0, |records| records.len());
            let key = (name.clone(), partition.partition_index);
            // Skip the partition if its cursor was replaced during the fetch.
            if let Some(mirrored) = mirrored
                .get_mut(&key)
                .filter(|it| it.fetch_params() == session.last_params(&key))
            {
                let copied = mirrored.on_response(&copier.link.node, partition);
                copier.link.copied_bytes.fetch_add(copied, Ordering::Relaxed);
            }
        }
    }
    bytes
}
