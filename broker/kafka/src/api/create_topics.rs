//! CreateTopics, versions 2 to 7.
//!
//! A new topic accepts writes as soon as the response is sent; Kafka responds slightly before that. A creation that has
//! not taken effect within `timeout_ms` gets REQUEST_TIMED_OUT, but may still complete.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::{ApiKey, CreateTopicsRequest, CreateTopicsResponse};
use uuid::Uuid;
use weir_network::connection::{Outcome, Request};

use super::guard::Authorizer;
use super::metadata_change::{negative_timeout_error, propose, timeout_of};
use super::throttle::mutations::apply_quota;
use super::{Context, reply, view_owner};
use crate::controller::decide::{ApiError, create_topics, failed_topic};
use crate::error_fields::is_replaced_by;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let mut body: CreateTopicsRequest = or_close!(request.decode());
    if let Some(error) = negative_timeout_error(body.timeout_ms) {
        let named = |topic: &CreatableTopic| CreatableTopicResult::default().with_name(topic.name.clone());
        let mut response = CreateTopicsResponse::default().with_topics(body.topics.iter().map(named).collect());
        fail_unconfirmed_results(&mut response, &error);
        return reply(&request, &response, true);
    }
    let authorizer = context.authorizer(&request);
    let refused = authorizer.take_denied(&mut body.topics, authorize);
    body.topics
        .iter_mut()
        .for_each(|topic| view_owner::assign(&request, topic));
    let change = propose(context, &request, |decide| {
        let decision = create_topics(decide, &body, &mut Uuid::new_v4);
        apply_quota(context, &request, decide.image, decision)
    });
    let context = context.clone();
    Outcome::later(async move {
        let (mut response, result) = change.await_applied(&context.node, timeout_of(body.timeout_ms)).await;
        if let Err(error) = result {
            fail_unconfirmed_results(&mut response, &error);
        }
        apply_authorization(context.authorizer(&request), &mut response, refused);
        for topic in &response.topics {
            context.limits.named_in(topic.error_message.as_deref());
        }
        let failed = response.topics.iter().any(|topic| topic.error_code != 0);
        reply(&request, &response, failed)
    })
}

/// A view's creator needs Read on its source. The controller refuses a malformed definition.
fn authorize(authorizer: Authorizer<'_>, topic: &CreatableTopic) -> Result<(), ResponseError> {
    authorizer.check_topic(&topic.name)?;
    let definitions = topic.configs.iter().filter(|it| it.name.as_str() == weir_view::SETTING);
    let mut views = definitions.filter_map(|it| weir_view::Definition::parse(it.value.as_deref()?).ok());
    views.try_for_each(|view| authorizer.with_permissions_of(ApiKey::Fetch).check_topic(&view.source))
}

/// Hides a new topic's settings from callers without DescribeConfigs, and adds one result per denied topic.
fn apply_authorization(
    authorizer: Authorizer<'_>,
    response: &mut CreateTopicsResponse,
    refused: Vec<(CreatableTopic, ResponseError)>,
) {
    for topic in response.topics.iter_mut().filter(|topic| topic.error_code == 0) {
        if let Err(error) = authorizer
            .unaudited()
            .with_permissions_of(ApiKey::DescribeConfigs)
            .check_topic(&topic.name)
        {
            (topic.num_partitions, topic.replication_factor) = (-1, -1);
            (topic.configs, topic.topic_config_error_code) = (Some(Vec::new()), error.code());
        }
    }
    let refused: BTreeMap<_, _> = refused.into_iter().map(|(topic, error)| (topic.name, error)).collect();
    let denied = |(name, error)| failed_topic(&name, &ApiError::new(error, "Authorization failed."));
    response.topics.extend(refused.into_iter().map(denied));
}

/// Replaces the successful results with `error`, and those that may come from stale or uncommitted metadata.
fn fail_unconfirmed_results(response: &mut CreateTopicsResponse, error: &ApiError) {
    for topic in response
        .topics
        .iter_mut()
        .filter(|topic| is_replaced_by(topic.error_code, error))
    {
        *topic = failed_topic(&topic.name, error);
    }
}

#[cfg(test)]
mod tests;
