//! CreatePartitions, versions 0 to 3. New partitions accept writes as soon as the response is sent.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use weir_network::connection::{Outcome, Request};

use super::metadata_change::{negative_timeout_error, propose, timeout_of};
use super::throttle::mutations::apply_quota;
use super::{Context, reply};
use crate::controller::decide::{create_partitions, partitions_result};
use crate::error_fields::fail_remaining;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let mut body: CreatePartitionsRequest = or_close!(request.decode());
    if let Some(error) = negative_timeout_error(body.timeout_ms) {
        let failed = |topic: &CreatePartitionsTopic| partitions_result(&topic.name, Some(error.clone()));
        let results = body.topics.iter().map(failed).collect();
        let response = CreatePartitionsResponse::default().with_results(results);
        return reply(&request, &response, true);
    }
    let authorizer = context.authorizer(&request);
    let denied = authorizer.take_denied(&mut body.topics, |authorizer, topic| {
        authorizer.check_topic(&topic.name)
    });
    let denied: BTreeMap<_, _> = denied
        .into_iter()
        .map(|(topic, error)| (topic.name, error.code()))
        .collect();
    let change = propose(context, &request, |decide| {
        apply_quota(context, &request, decide.image, create_partitions(decide, &body))
    });
    let context = context.clone();
    Outcome::later(async move {
        let (mut response, result) = change.await_applied(&context.node, timeout_of(body.timeout_ms)).await;
        fail_remaining(&mut response.results, result);
        let result = |(name, code)| {
            CreatePartitionsTopicResult::default()
                .with_name(name)
                .with_error_code(code)
        };
        response.results.extend(denied.into_iter().map(result));
        for topic in &response.results {
            context.limits.named_in(topic.error_message.as_deref());
        }
        let failed = response.results.iter().any(|topic| topic.error_code != 0);
        reply(&request, &response, failed)
    })
}

#[cfg(test)]
mod tests;
