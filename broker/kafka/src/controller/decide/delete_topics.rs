//! DeleteTopics (api key 20), versions 1 to 6.
//!
//! Versions 1 to 5 identify topics by name, version 6 by name or id. As in Kafka, internal topics may be deleted,
//! except for Weir's table commit topic. Results are in request order (Kafka shuffles them).

use std::collections::BTreeSet;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse, TopicName};
use uuid::Uuid;

use node::metadata::decide::{MAX_RECORDS_PER_OPERATION, Refusal, delete_topic};
use node::metadata::image::Topic;
use node::metadata::topic_name::TABLE_COMMITS_TOPIC;

use super::{ApiError, Context, Decision, occurrences};
use crate::error_fields::ErrorFields;

/// How a request identifies a topic.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum TopicRef {
    Name(TopicName),
    Id(Uuid),
    Neither,
    Both(TopicName, Uuid),
}

/// Decides a DeleteTopics request.
pub fn delete_topics(
    context: &Context<'_>,
    request: &DeleteTopicsRequest,
    version: i16,
) -> Decision<DeleteTopicsResponse> {
    let named = topics_of(request);
    let counts = occurrences(&named);
    let named_twice = named_by_name_and_id(context, &named);

    let mut records = Vec::new();
    let mut responses = Vec::new();
    let mut seen = BTreeSet::new();
    for topic in &named {
        // Every malformed entry gets a result, but duplicates get only one.
        let is_malformed = matches!(topic, TopicRef::Neither | TopicRef::Both(..));
        if !seen.insert(topic) && !is_malformed {
            continue;
        }
        // A topic that is listed both by name and by id gets one result, under its name.
        if matches!(topic, TopicRef::Id(id) if named_twice.contains(id)) {
            continue;
        }
        let result = if !context.settings.delete_topic_enable {
            Err(deletion_disabled(version))
        } else if counts[topic] > 1 && !is_malformed {
            Err(ApiError::duplicate_topic())
        } else {
            resolve(context, topic, &named_twice).and_then(|existing| match &*existing.name == TABLE_COMMITS_TOPIC {
                true => Err(ApiError::invalid_request(
                    "This internal topic cannot be deleted: it holds multi-table transaction decisions that may not be applied yet.",
                )),
                false => Ok(existing),
            })
        };
        responses.push(match result {
            Ok(existing) => {
                records.push(delete_topic(existing));
                let name = TopicName(existing.name.to_string().into());
                DeletableTopicResult::default()
                    .with_name(Some(name))
                    .with_topic_id(existing.id)
            }
            Err(error) => {
                let failed = error_result(topic, &error);
                match id_of(context, topic).filter(|id| named_twice.contains(id)) {
                    Some(id) => failed.with_topic_id(id),
                    None => failed,
                }
            }
        });
    }
    if records.len() > MAX_RECORDS_PER_OPERATION {
        let error = ApiError::too_many_records();
        responses = seen.iter().map(|topic| error_result(topic, &error)).collect();
        records.clear();
    }
    Decision {
        records,
        response: DeleteTopicsResponse::default().with_responses(responses),
    }
}

fn topics_of(request: &DeleteTopicsRequest) -> Vec<TopicRef> {
    let names = request.topic_names.iter().cloned().map(TopicRef::Name);
    let topics = request.topics.iter().map(|topic| match (&topic.name, topic.topic_id) {
        (None, id) if id.is_nil() => TopicRef::Neither,
        (None, id) => TopicRef::Id(id),
        (Some(name), id) if id.is_nil() => TopicRef::Name(name.clone()),
        (Some(name), id) => TopicRef::Both(name.clone(), id),
    });
    names.chain(topics).collect()
}

/// Topics that the request lists both by name and by id. They are not deleted.
fn named_by_name_and_id(context: &Context<'_>, named: &[TopicRef]) -> BTreeSet<Uuid> {
    let all: BTreeSet<&TopicRef> = named.iter().collect();
    let ids_of_names = named.iter().filter_map(|topic| id_of(context, topic));
    ids_of_names.filter(|id| all.contains(&TopicRef::Id(*id))).collect()
}

/// Resolves a reference by name to the topic id.
fn id_of(context: &Context<'_>, topic: &TopicRef) -> Option<Uuid> {
    match topic {
        TopicRef::Name(name) => Some(context.image.topic(name)?.id),
        _ => None,
    }
}

/// Looks up the topic to delete.
fn resolve<'a>(context: &Context<'a>, topic: &TopicRef, named_twice: &BTreeSet<Uuid>) -> Result<&'a Topic, ApiError> {
    let existing = match topic {
        TopicRef::Name(name) => context.image.topic(name).ok_or_else(|| Refusal::no_topic(name))?,
        TopicRef::Id(id) => context.image.topic_by_id(*id).ok_or_else(|| {
            ApiError::new(
                ResponseError::UnknownTopicId,
                format!("No topic has the id {id}: this server does not host this topic ID."),
            )
        })?,
        TopicRef::Neither => return Err(ApiError::invalid_request("Neither topic name nor id was specified.")),
        TopicRef::Both(..) => {
            return Err(ApiError::invalid_request(
                "You may not specify both topic name and topic id.",
            ));
        }
    };
    if named_twice.contains(&existing.id) {
        return Err(ApiError::invalid_request(
            "The request names this topic both by its name and by its id.",
        ));
    }
    Ok(existing)
}

fn deletion_disabled(version: i16) -> ApiError {
    let first_with_own_error = 3;
    let error = if version < first_with_own_error {
        ResponseError::InvalidRequest
    } else {
        ResponseError::TopicDeletionDisabled
    };
    ApiError::new(error, "Topics cannot be deleted: delete.topic.enable is false.")
}

fn error_result(topic: &TopicRef, error: &ApiError) -> DeletableTopicResult {
    let (name, id) = match topic {
        TopicRef::Name(name) => (Some(name.clone()), Uuid::nil()),
        TopicRef::Id(id) => (None, *id),
        TopicRef::Neither => (None, Uuid::nil()),
        TopicRef::Both(name, id) => (Some(name.clone()), *id),
    };
    DeletableTopicResult::default()
        .with_name(name)
        .with_topic_id(id)
        .with_error(error)
}

/// The same error for every topic of the request.
pub(crate) fn fail_deletions(request: &DeleteTopicsRequest, error: &ApiError) -> DeleteTopicsResponse {
    let responses = topics_of(request).into_iter().map(|topic| error_result(&topic, error));
    DeleteTopicsResponse::default().with_responses(responses.collect())
}
