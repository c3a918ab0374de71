//! CreatePartitions, versions 0 to 3. As with CreateTopics, what is answered as created takes batches at once.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use weir_network::connection::{Outcome, Request};

use super::metadata_change::{late, propose, timeout_of};
use super::throttle::mutations::paid;
use super::{Context, answer};
use crate::controller::decide::create_partitions;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let mut body: CreatePartitionsRequest = or_close!(request.decode());
    if let Some(error) = late(body.timeout_ms) {
        let failed = |topic: &CreatePartitionsTopic| {
            CreatePartitionsTopicResult::default()
                .with_name(topic.name.clone())
                .with_error_code(error.code())
                .with_error_message(error.text())
        };
        let results = body.topics.iter().map(failed).collect();
        let response = CreatePartitionsResponse::default().with_results(results);
        return answer(&request, &response, true);
    }
    let refused = context
        .authorizer(&request)
        .take_refused(&mut body.topics, |authorizer, topic| authorizer.topic(&topic.name));
    let refused: BTreeMap<_, _> = refused
        .into_iter()
        .map(|(topic, error)| (topic.name, error.code()))
        .collect();
    let change = propose(context, &request, |decide| {
        paid(context, &request, decide.image, create_partitions(decide, &body))
    });
    let context = context.clone();
    Outcome::later(async move {
        let (mut response, result) = change.settled(&context.node, timeout_of(body.timeout_ms)).await;
        if let Err(error) = result {
            for topic in response.results.iter_mut().filter(|topic| topic.error_code == 0) {
                topic.error_code = error.code();
                topic.error_message = error.text();
            }
        }
        let result = |(name, code)| {
            CreatePartitionsTopicResult::default()
                .with_name(name)
                .with_error_code(code)
        };
        response.results.extend(refused.into_iter().map(result));
        for topic in &response.results {
            context.limits.named_in(topic.error_message.as_deref());
        }
        let failed = response.results.iter().any(|topic| topic.error_code != 0);
        answer(&request, &response, failed)
    })
}

#[cfg(test)]
mod tests;
