//! DeleteTopics, versions 1 to 6.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{ApiKey, DeleteTopicsRequest, TopicName};
use node::metadata::image::Image;
use uuid::Uuid;
use weir_network::connection::{Outcome, Request};

use super::guard::{Authorizer, denial_message};
use super::metadata_change::{negative_timeout_error, propose, timeout_of};
use super::throttle::mutations::apply_quota;
use super::{Context, reply};
use crate::controller::decide::{delete_topics, fail_deletions};
use crate::error_fields::fail_remaining;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let mut body: DeleteTopicsRequest = or_close!(request.decode());
    let version = request.header.api_version;
    if let Some(error) = negative_timeout_error(body.timeout_ms) {
        let response = fail_deletions(&body, &error);
        return reply(&request, &response, true);
    }
    let change = propose(context, &request, |decide| {
        // Authorize against the image that the decision uses: an older image may not know a name or id yet.
        let denied = match decide.settings.delete_topic_enable {
            true => take_denied(context.authorizer(&request), decide.image, &mut body),
            false => Vec::new(),
        };
        let mut decision = apply_quota(context, &request, decide.image, delete_topics(decide, &body, version));
        decision.response.responses.extend(denied);
        decision
    });
    let context = context.clone();
    Outcome::later(async move {
        let (mut response, result) = change.await_applied(&context.node, timeout_of(body.timeout_ms)).await;
        let failed = fail_remaining(&mut response.responses, result);
        reply(&request, &response, failed)
    })
}

/// Removes the topics that the caller may not delete, and returns their results. Only a caller with Describe learns
/// whether a topic exists, or which name an id has.
fn take_denied(authorizer: Authorizer<'_>, image: &Image, body: &mut DeleteTopicsRequest) -> Vec<DeletableTopicResult> {
    let is_visible = |name: &str| authorizer.with_permissions_of(ApiKey::Metadata).allows_topic(name);
    let by_name = |authorizer: Authorizer<'_>, name: &TopicName| match image.topic(name) {
        None if is_visible(name) => Ok(()),
        _ => authorizer.check_topic(name),
    };
    let named = authorizer.take_denied(&mut body.topic_names, by_name);
    let others = authorizer.take_denied(&mut body.topics, |authorizer, topic| match &topic.name {
        Some(name) => by_name(authorizer, name),
        None => image
            .topic_by_id(topic.topic_id)
            .map_or(Ok(()), |known| authorizer.check_topic(&known.name)),
    });
    let named = named
        .into_iter()
        .map(|(name, error)| ((Some(name), Uuid::nil()), error));
    let others = others
        .into_iter()
        .map(|(topic, error)| ((topic.name, topic.topic_id), error));
    let denied: BTreeMap<_, _> = named.chain(others).collect();
    let results = denied.into_iter().map(|((name, id), error)| {
        let known = image.topic_by_id(id).filter(|known| is_visible(&known.name));
        DeletableTopicResult::default()
            .with_name(name.or(known.map(|known| TopicName(known.name.to_string().into()))))
            .with_topic_id(id)
            .with_error_code(error.code())
            .with_error_message(Some(denial_message(error)))
    });
    results.collect()
}

#[cfg(test)]
mod tests;
