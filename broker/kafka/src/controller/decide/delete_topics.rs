//! DeleteTopics (api key 20), versions 1 to 6.
//!
//! Versions 1 to 5 name topics; version 6 gives a name or an id for each. The brokers' own topics may be deleted, as
//! in Kafka, but for the one that Kafka lacks. Answers come in the order of the request, one for each topic, as it is named (Kafka shuffles them).

use std::collections::BTreeSet;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse, TopicName};
use uuid::Uuid;

use node::metadata::decide::{MAX_RECORDS_PER_OPERATION, Refusal, delete_topic};
use node::metadata::image::Topic;
use node::metadata::topic_name::TABLE_COMMITS_TOPIC;

use super::{ApiError, Context, Decision, occurrences};

/// One way in which a request names a topic.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Named {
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
    let mut answered = BTreeSet::new();
    for topic in &named {
        // What names no topic, or names it in two ways, is answered each time; a repetition once.
        let is_malformed = matches!(topic, Named::Neither | Named::Both(..));
        if !answered.insert(topic) && !is_malformed {
            continue;
        }
        // Answered with the name that it has besides.
        if matches!(topic, Named::Id(id) if named_twice.contains(id)) {
            continue;
        }
        let result = if !context.settings.delete_topic_enable {
            Err(deletion_disabled(version))
        } else if counts[topic] > 1 && !is_malformed {
            Err(ApiError::duplicate_topic())
        } else {
            existing(context, topic, &named_twice).and_then(|existing| match &*existing.name == TABLE_COMMITS_TOPIC {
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
                let failed = failed(topic, &error);
                match id_of(context, topic).filter(|id| named_twice.contains(id)) {
                    Some(id) => failed.with_topic_id(id),
                    None => failed,
                }
            }
        });
    }
    if records.len() > MAX_RECORDS_PER_OPERATION {
        let error = ApiError::too_many_records();
        responses = answered.iter().map(|topic| failed(topic, &error)).collect();
        records.clear();
    }
    Decision {
        records,
        response: DeleteTopicsResponse::default().with_responses(responses),
    }
}

fn topics_of(request: &DeleteTopicsRequest) -> Vec<Named> {
    let names = request.topic_names.iter().cloned().map(Named::Name);
    let topics = request.topics.iter().map(|topic| match (&topic.name, topic.topic_id) {
        (None, id) if id.is_nil() => Named::Neither,
        (None, id) => Named::Id(id),
        (Some(name), id) if id.is_nil() => Named::Name(name.clone()),
        (Some(name), id) => Named::Both(name.clone(), id),
    });
    names.chain(topics).collect()
}

/// Topics that the request names both by their name and by their id. Neither is obeyed.
fn named_by_name_and_id(context: &Context<'_>, named: &[Named]) -> BTreeSet<Uuid> {
    let ids: BTreeSet<Uuid> = named
        .iter()
        .filter_map(|topic| if let Named::Id(id) = topic { Some(*id) } else { None })
        .collect();
    let names = named.iter().filter_map(|topic| {
        if let Named::Name(name) = topic {
            Some(name)
        } else {
            None
        }
    });
    names
        .filter_map(|name| Some(context.image.topic(name)?.id))
        .filter(|id| ids.contains(id))
        .collect()
}

/// The id of a topic that is named by its name.
fn id_of(context: &Context<'_>, topic: &Named) -> Option<Uuid> {
    match topic {
        Named::Name(name) => Some(context.image.topic(name)?.id),
        _ => None,
    }
}

/// The topic that is to go.
fn existing<'a>(context: &Context<'a>, topic: &Named, named_twice: &BTreeSet<Uuid>) -> Result<&'a Topic, ApiError> {
    let existing = match topic {
        Named::Name(name) => {
            let existing = context.image.topic(name);
            existing.ok_or_else(|| Refusal::no_topic(name))?
        }
        Named::Id(id) => context.image.topic_by_id(*id).ok_or_else(|| {
            ApiError::new(
                ResponseError::UnknownTopicId,
                format!("No topic has the id {id}: this server does not host this topic ID."),
            )
        })?,
        Named::Neither => {
            return Err(ApiError::invalid_request("Neither topic name nor id was specified."));
        }
        Named::Both(..) => {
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

fn failed(topic: &Named, error: &ApiError) -> DeletableTopicResult {
    let (name, id) = match topic {
        Named::Name(name) => (Some(name.clone()), Uuid::nil()),
        Named::Id(id) => (None, *id),
        Named::Neither => (None, Uuid::nil()),
        Named::Both(name, id) => (Some(name.clone()), *id),
    };
    DeletableTopicResult::default()
        .with_name(name)
        .with_topic_id(id)
        .with_error_code(error.code())
        .with_error_message(error.text())
}
