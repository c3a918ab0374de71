//! Waits for the markers of transactions that are decided.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use client::{ClientError, Cluster, Effect};
use kafka_protocol::messages::ListTransactionsRequest;
use node::metadata::topic_name::TRANSACTION_STATE_TOPIC;

use super::cluster::check;
use crate::{Error, some_of};

/// Between two looks, and before the first: timestamps count in milliseconds.
const PAUSE: Duration = Duration::from_millis(2);
/// The states in which markers are owed.
const DECIDED: [&str; 2] = ["PrepareCommit", "PrepareAbort"];

/// See [`Source::await_markers`](super::Source::await_markers).
pub(super) async fn await_markers(cluster: &Cluster) -> Result<(), Error> {
    let look = async || cluster.retry(Effect::None, async || decided(cluster).await).await;
    tokio::time::sleep(PAUSE).await;
    let mut awaited = look().await?;
    let (began, mut pause) = (Instant::now(), PAUSE);
    while !awaited.is_empty() {
        if began.elapsed() >= cluster.timeout() {
            return Err(Error::Unmarked(some_of(&Vec::from_iter(awaited))));
        }
        tokio::time::sleep(pause).await;
        pause += PAUSE;
        awaited = &awaited & &look().await?;
    }
    Ok(())
}

/// The transactional ids for which markers are owed.
async fn decided(cluster: &Cluster) -> Result<BTreeSet<String>, ClientError> {
    let request = ListTransactionsRequest::default().with_state_filters(DECIDED.map(Into::into).to_vec());
    let before = leaders_of(cluster, TRANSACTION_STATE_TOPIC).await?;
    let mut ids = BTreeSet::new();
    for broker in before.iter().map(|(_, broker, _)| *broker).collect::<BTreeSet<_>>() {
        let answer = cluster.broker(broker).await?.call(&request).await?;
        check(answer.error_code, || format!("the transactions of broker {broker}"))?;
        ids.extend(
            answer
                .transaction_states
                .iter()
                .map(|it| it.transactional_id.to_string()),
        );
    }
    // A coordinator that has moved meanwhile may have been asked of neither broker.
    match leaders_of(cluster, TRANSACTION_STATE_TOPIC).await? == before {
        true => Ok(ids),
        false => Err(ClientError::NoLeader {
            subject: TRANSACTION_STATE_TOPIC.to_owned(),
        }),
    }
}

/// Index, leader and epoch of each partition of a topic; none if it does not exist.
pub(crate) async fn leaders_of(cluster: &Cluster, topic: &str) -> Result<BTreeSet<(i32, i32, i32)>, ClientError> {
    let answer = cluster.metadata(Some(&[topic]), false).await?;
    let partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
    let led = partitions.map(|it| match it.leader_id.0 {
        leader @ 0.. => Ok((it.partition_index, leader, it.leader_epoch)),
        _ => Err(ClientError::NoLeader {
            subject: format!("{topic}-{}", it.partition_index),
        }),
    });
    led.collect()
}
