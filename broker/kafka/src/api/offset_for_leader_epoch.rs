//! OffsetForLeaderEpoch, versions 2 to 4: where a leader epoch ends (KIP-320).

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use kafka_protocol::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use node::TopicKey;
use weir_coordinator::error_codes as errors;
use weir_network::connection::limits::LARGE_REQUEST;
use weir_network::connection::{Outcome, Request};

use super::leader_epoch_check::check_current_epoch;
use super::partition_lookup::require_local;
use super::{Context, remote_epochs};

/// How long a request waits for the epochs of a remote log.
const MANIFEST_WAIT: Duration = Duration::from_millis(500);

/// Runs after the connection's earlier requests have completed, as in Kafka. If the end offset were below the records
/// of an earlier, still waiting Fetch, librdkafka would assume log truncation, seek to that offset, and drop its
/// undelivered records.
pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let context = context.clone();
    Outcome::later(async move {
        match request.body.len() > LARGE_REQUEST {
            true => Outcome::large(move || respond(&context, &request)),
            false => {
                _ = tokio::time::timeout(MANIFEST_WAIT, load_remote_epochs(&context, &request)).await;
                respond(&context, &request)
            }
        }
    })
}

async fn load_remote_epochs(context: &Context, request: &Request) {
    if context.config.load().remote.is_none() {
        return;
    }
    let body: OffsetForLeaderEpochRequest = request.decode().unwrap_or_default();
    let topics = context.node.topics();
    let query = body.topics.iter().flat_map(|topic| {
        let of = |it: &OffsetForLeaderPartition| Some((topics.partition(&topic.topic, it.partition)?, it.leader_epoch));
        topic.partitions.iter().filter_map(of).collect::<Vec<_>>()
    });
    let query: Vec<_> = query.collect();
    let mut loads = Vec::new();
    for (partition, epoch) in &query {
        loads.push(remote_epochs::load_manifest(&context.node, partition, *epoch));
    }
    futures_util::future::join_all(loads).await;
}

fn respond(context: &Context, request: &Request) -> Outcome {
    let body: OffsetForLeaderEpochRequest = or_close!(request.decode());
    let mut response = OffsetForLeaderEpochResponse::default();
    let (mut failed, mut denied) = (false, Vec::new());
    for topic in &body.topics {
        let mut result = OffsetForLeaderTopicResult::default().with_topic(topic.topic.clone());
        let allowed = context.authorizer(request).check_topic(&topic.topic);
        for query in &topic.partitions {
            let found = allowed.and_then(|()| end_offset(context, &topic.topic, query));
            failed |= found.is_err();
            let (epoch, offset) = found.unwrap_or((-1, -1));
            let partition = EpochEndOffset::default()
                .with_partition(query.partition)
                .with_error_code(found.err().map_or(0, |error| error.code()))
                .with_leader_epoch(epoch)
                .with_end_offset(offset);
            result.partitions.push(partition);
        }
        match allowed {
            Ok(()) => response.topics.push(result),
            Err(_) => denied.push(result),
        }
    }
    response.topics.append(&mut denied);
    super::reply(request, &response, failed)
}

fn end_offset(context: &Context, topic: &str, query: &OffsetForLeaderPartition) -> Result<(i32, i64), ResponseError> {
    let (locator, topic) = (context.node.locator(), TopicKey::Name(topic));
    let partition = require_local(locator.find(topic, query.partition), topic)?;
    let current = check_current_epoch(partition, query.current_leader_epoch)?;
    let reader = partition.reader();
    let (epoch, end) = match query.leader_epoch == current {
        true => (current, reader.end_offset()),
        false => remote_epochs::end_of_epoch(&context.node, partition, query.leader_epoch),
    };
    // Do not report the start of a corruption as the log end: the client would truncate to it.
    reader.check_damage(end).map_err(|error| errors::of_log(&error))?;
    Ok((epoch, end))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::ApiKey;
    use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderTopic;
    use weir_network::connection::Service;

    use super::*;
    use crate::api::test_node::{TestNode, batch, decode, name, request};

    #[tokio::test]
    async fn reads_end_offset_after_earlier_requests_complete() {
        const VERSION: i16 = 4;
        let node = TestNode::start(&[]);
        node.create_topic("t", 1, &[]).await;
        let partition = node.context.node.topics().partition("t", 0).unwrap();
        let query = OffsetForLeaderPartition::default().with_leader_epoch(partition.leader_epoch().unwrap());
        let topic = OffsetForLeaderTopic::default()
            .with_topic(name("t"))
            .with_partitions(vec![query]);
        let body = OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);
        let called = node
            .api()
            .call(request(ApiKey::OffsetForLeaderEpoch as i16, VERSION, &body));
        let Outcome::Later(deferred) = called else {
            panic!("{called:?}")
        };
        node.context
            .node
            .append(&partition, &batch(b"fetched meanwhile"))
            .unwrap();
        let Outcome::Ready(response) = deferred.await else {
            panic!("expected a response")
        };
        let answer: OffsetForLeaderEpochResponse = decode(response, VERSION);
        assert_eq!(answer.topics[0].partitions[0].end_offset, 1);
    }
}
