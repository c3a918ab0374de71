//! DeleteTopics, versions 1 to 6.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{ApiKey, DeleteTopicsRequest, DeleteTopicsResponse, TopicName};
use node::metadata::image::Image;
use uuid::Uuid;
use weir_network::connection::{Outcome, Request};

use super::guard::{Authorizer, words};
use super::metadata_change::{late, propose, timeout_of};
use super::throttle::mutations::paid;
use super::{Context, answer};
use crate::controller::decide::{ApiError, delete_topics};

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let mut body: DeleteTopicsRequest = or_close!(request.decode());
    let version = request.header.api_version;
    if let Some(error) = late(body.timeout_ms) {
        let response = all_failed(&body, &error);
        return answer(&request, &response, true);
    }
    let change = propose(context, &request, |decide| {
        // By the image that decides: another may not know yet what a name or an id stands for.
        let refused = match decide.settings.delete_topic_enable {
            true => take_refused(context.authorizer(&request), decide.image, &mut body),
            false => Vec::new(),
        };
        let mut decision = paid(context, &request, decide.image, delete_topics(decide, &body, version));
        decision.response.responses.extend(refused);
        decision
    });
    let context = context.clone();
    Outcome::later(async move {
        let (mut response, result) = change.settled(&context.node, timeout_of(body.timeout_ms)).await;
        if let Err(error) = result {
            for topic in response.responses.iter_mut().filter(|topic| topic.error_code == 0) {
                topic.error_code = error.code();
                topic.error_message = error.text();
            }
        }
        let failed = response.responses.iter().any(|topic| topic.error_code != 0);
        answer(&request, &response, failed)
    })
}

/// Takes out and answers the topics that may not be deleted. Whether one is there, and the name of an id, is told to who may describe it.
fn take_refused(
    authorizer: Authorizer<'_>,
    image: &Image,
    body: &mut DeleteTopicsRequest,
) -> Vec<DeletableTopicResult> {
    let is_seen = |name: &str| authorizer.quiet().as_for(ApiKey::Metadata).topic(name).is_ok();
    let by_name = |authorizer: Authorizer<'_>, name: &TopicName| match image.topic(name) {
        None if is_seen(name) => Ok(()),
        _ => authorizer.topic(name),
    };
    let named = authorizer.take_refused(&mut body.topic_names, by_name);
    let others = authorizer.take_refused(&mut body.topics, |authorizer, topic| match &topic.name {
        Some(name) => by_name(authorizer, name),
        None => image
            .topic_by_id(topic.topic_id)
            .map_or(Ok(()), |known| authorizer.topic(&known.name)),
    });
    let named = named
        .into_iter()
        .map(|(name, error)| ((Some(name), Uuid::nil()), error));
    let others = others
        .into_iter()
        .map(|(topic, error)| ((topic.name, topic.topic_id), error));
    let refused: BTreeMap<_, _> = named.chain(others).collect();
    let results = refused.into_iter().map(|((name, id), error)| {
        let known = image.topic_by_id(id).filter(|known| is_seen(&known.name));
        DeletableTopicResult::default()
            .with_name(name.or(known.map(|known| TopicName(known.name.to_string().into()))))
            .with_topic_id(id)
            .with_error_code(error.code())
            .with_error_message(Some(words(error)))
    });
    results.collect()
}

/// The same error for every topic of the request.
fn all_failed(body: &DeleteTopicsRequest, error: &ApiError) -> DeleteTopicsResponse {
    let failed = |name: Option<TopicName>, id: Uuid| {
        DeletableTopicResult::default()
            .with_name(name)
            .with_topic_id(id)
            .with_error_code(error.code())
            .with_error_message(error.text())
    };
    let names = body
        .topic_names
        .iter()
        .map(|name| failed(Some(name.clone()), Uuid::nil()));
    let topics = body
        .topics
        .iter()
        .map(|topic| failed(topic.name.clone(), topic.topic_id));
    DeleteTopicsResponse::default().with_responses(names.chain(topics).collect())
}

#[cfg(test)]
mod tests;
