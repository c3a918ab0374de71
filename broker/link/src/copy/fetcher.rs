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
use super::{Copier, Key};

/// Bytes of one answer, and of one partition in it. A first batch comes whatever its size.
const ANSWER_BYTES: u64 = 8 << 20;
const PARTITION_BYTES: u64 = 2 << 20;
/// So long the source holds back an answer without records.
const WAIT: Duration = Duration::from_millis(500);
/// The same while a partition is left out that will soon be asked for again.
const SHORT_WAIT: Duration = Duration::from_millis(5);
/// No topic is deleted, made and written to in this time.
const TOO_SHORT_TO_MAKE_ANEW: Duration = Duration::from_millis(10);
/// With a rate, one answer has at most this part of a second's bytes.
const ANSWERS_A_SECOND: u64 = 10;
/// FETCH_SESSION_ID_NOT_FOUND and INVALID_FETCH_SESSION_EPOCH.
const SESSION_LOST: [i16; 2] = [70, 71];

/// Fetches until no partition is that broker's. Where it fails they all begin anew.
pub(super) async fn run(copier: Rc<Copier>, source: Arc<Cluster>, broker: i32) {
    if let Err(problem) = fetch(&copier, &source, broker).await {
        let mut followed = copier.followed.borrow_mut();
        let routed = followed.values_mut().filter(|it| is_from(it, broker));
        routed.for_each(|it| it.fail(problem.clone()));
    }
}

fn is_from(followed: &MirroredPartition, broker: i32) -> bool {
    followed.route().is_some_and(|route| route.broker == broker)
}

async fn fetch(copier: &Copier, source: &Cluster, broker: i32) -> Result<(), String> {
    let connection = source.broker(broker).await.map_err(|it| it.to_string())?;
    let rate = copier.link.definition.max_rate;
    let most = rate.map_or(ANSWER_BYTES, |rate| (rate / ANSWERS_A_SECOND).clamp(1, ANSWER_BYTES));
    let mut session = Session::default();
    // From when on the source may have been unwatched: nobody knows when it has sent an answer, only when it was asked.
    let mut unwatched: Option<Instant> = None;
    loop {
        while copier.free_at.get() > Instant::now() {
            sleep_until(copier.free_at.get()).await;
        }
        let (wanted, left_out) = wanted(copier, broker);
        match (wanted.is_empty(), left_out) {
            (true, false) => return Ok(()),
            (true, true) => {
                unwatched = None;
                sleep(SHORT_WAIT).await;
                continue;
            }
            _ => {}
        }
        let wait = if left_out { SHORT_WAIT } else { WAIT };
        let request = (session.request(wanted, most.min(PARTITION_BYTES) as i32))
            .with_min_bytes(1)
            .with_max_bytes(most as i32)
            .with_max_wait_ms(wait.as_millis() as i32);
        let began = Instant::now();
        let answer = connection.call_within(&request, wait).await;
        let answer = answer.map_err(|it| it.to_string())?;
        if unwatched.is_none_or(|since| since.elapsed() > TOO_SHORT_TO_MAKE_ANEW) {
            check_origins(copier, &connection, &answer).await?;
        }
        unwatched = (!left_out).then_some(began);
        let throttled = Duration::from_millis(answer.throttle_time_ms.max(0) as u64);
        match answer.error_code {
            0 => {
                session.answered(answer.session_id);
                let bytes = append(copier, &session, answer);
                if let Some(rate) = rate {
                    let from = copier.free_at.get().max(began);
                    (copier.free_at).set(from + Duration::from_secs_f64(bytes as f64 / rate as f64));
                }
            }
            code if SESSION_LOST.contains(&code) && request.session_epoch != 0 => session.answered(0),
            code => return Err(format!("the source responded with {}", ErrorCode(code))),
        }
        if !throttled.is_zero() {
            sleep(throttled.min(source.timeout())).await;
        }
    }
}

/// Fetches name topics, and one may have been made anew between two of them: those that have brought records still have their ids, or fail.
async fn check_origins(copier: &Copier, connection: &Connection, answer: &FetchResponse) -> Result<(), String> {
    let has_records = |it: &PartitionData| it.records.as_ref().is_some_and(|records| !records.is_empty());
    let topics = answer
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
    let routes = copier.routes(&connection.call(&request).await.map_err(|it| it.to_string())?);
    for (key, followed) in copier.followed.borrow_mut().iter_mut() {
        if let Some(Err(problem)) = routes.get(&key.0) {
            followed.fail(problem.clone());
        }
    }
    Ok(())
}

/// What is asked of a broker now, and whether a partition of its is left out.
fn wanted(copier: &Copier, broker: i32) -> (BTreeMap<Key, PartitionFetch>, bool) {
    let (mut wanted, mut left_out) = (BTreeMap::new(), false);
    let mut followed = copier.followed.borrow_mut();
    for (key, followed) in followed.iter_mut().filter(|(_, it)| is_from(it, broker)) {
        match followed.is_ready() {
            true => wanted.extend(followed.asked().map(|asked| (key.clone(), asked))),
            false => left_out = true,
        }
    }
    (wanted, left_out)
}

/// Says how many bytes have come.
fn append(copier: &Copier, session: &Session, answer: FetchResponse) -> usize {
    let (mut followed, mut bytes) = (copier.followed.borrow_mut(), 0);
    for topic in answer.responses {
        let name: Arc<str> = topic.topic.as_str().into();
        for partition in topic.partitions {
            bytes += partition.records.as_ref().map_or(0, |records| records.len());
            let key = (name.clone(), partition.partition_index);
            // It may have begun anew meanwhile.
            if let Some(followed) = followed.get_mut(&key).filter(|it| it.asked() == session.asked(&key)) {
                let copied = followed.take(&copier.link.node, partition);
                copier.link.copied_bytes.fetch_add(copied, Ordering::Relaxed);
            }
        }
    }
    bytes
}
