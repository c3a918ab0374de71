//! Waits for the markers of transactions that are decided.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use client::{ClientError, Cluster, Effect};
use kafka_protocol::messages::ListTransactionsRequest;
use node::metadata::topic_name::TRANSACTION_STATE_TOPIC;

use super::cluster::check_error_code;
use crate::{Error, abbreviate_list};

/// The initial poll interval. It also precedes the first poll, so that later transactions get a later millisecond
/// timestamp.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The states in which a transaction is decided but may still lack markers.
const PREPARED_STATES: [&str; 2] = ["PrepareCommit", "PrepareAbort"];

/// See [`Source::await_markers`](super::Source::await_markers).
pub(super) async fn await_markers(cluster: &Cluster) -> Result<(), Error> {
    let poll = async || cluster.retry(Effect::None, async || prepared_ids(cluster).await).await;
    tokio::time::sleep(POLL_INTERVAL).await;
    let mut awaited = poll().await?;
    let (began, mut pause) = (Instant::now(), POLL_INTERVAL);
    while !awaited.is_empty() {
        if began.elapsed() >= cluster.timeout() {
            return Err(Error::Unmarked(abbreviate_list(&Vec::from_iter(awaited))));
        }
        tokio::time::sleep(pause).await;
        pause += POLL_INTERVAL;
        awaited = &awaited & &poll().await?;
    }
    Ok(())
}

/// The transactional ids whose markers are still being written.
async fn prepared_ids(cluster: &Cluster) -> Result<BTreeSet<String>, ClientError> {
    let request = ListTransactionsRequest::default().with_state_filters(PREPARED_STATES.map(Into::into).to_vec());
    let before = leaders_of(cluster, TRANSACTION_STATE_TOPIC).await?;
    let mut ids = BTreeSet::new();
    for broker in before.iter().map(|(_, broker, _)| *broker).collect::<BTreeSet<_>>() {
        let response = cluster.broker(broker).await?.call(&request).await?;
        check_error_code(response.error_code, || format!("the transactions of broker {broker}"))?;
        ids.extend(
            response
                .transaction_states
                .iter()
                .map(|it| it.transactional_id.to_string()),
        );
    }
    // If a coordinator moved during the listing, its transactions may have been missed.
    match leaders_of(cluster, TRANSACTION_STATE_TOPIC).await? == before {
        true => Ok(ids),
        false => Err(ClientError::NoLeader {
            subject: TRANSACTION_STATE_TOPIC.to_owned(),
        }),
    }
}

/// Index, leader and epoch of each partition of a topic; none if it does not exist.
pub(crate) async fn leaders_of(cluster: &Cluster, topic: &str) -> Result<BTreeSet<(i32, i32, i32)>, ClientError> {
    let response = cluster.metadata(Some(&[topic]), false).await?;
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let leaders = partitions.map(|it| match it.leader_id.0 {
        leader @ 0.. => Ok((it.partition_index, leader, it.leader_epoch)),
        _ => Err(ClientError::NoLeader {
            subject: format!("{topic}-{}", it.partition_index),
        }),
    });
    leaders.collect()
}
