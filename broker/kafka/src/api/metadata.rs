//! Metadata, versions 0 to 13.
//!
//! Topics that the request names and that do not exist are created, if the request and `auto.create.topics.enable`
//! allow it. Deviation: they are answered once they take batches, while Kafka answers an error first and has the client
//! ask again; only where that takes too long are they answered so here, too. So is a topic that another request is making.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{ApiKey, MetadataRequest, MetadataResponse};
use node::Partition;
use security::acl::ResourceType;
use uuid::Uuid;
use weir_network::audit::{Act, Ending, Kind};
use weir_network::connection::{Outcome, Request};

use super::metadata_change::propose;
use super::throttle::mutations::paid;
use super::{Context, answer, cluster_view};
use crate::controller::decide::{CreatedTopic, auto_create_topics};
use crate::controller::describe::{metadata, topics_to_create};

const LOG_TARGET: &str = "broker::api::metadata";

/// How long an answer waits for topics that it creates. Clients ask again after an error, so this is far below their
/// own patience.
const CREATE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: MetadataRequest = or_close!(request.decode());
    let version = request.header.api_version;
    if has_foreign_null(&body, version) {
        return Outcome::Close("the Metadata request has a null field that its version does not allow".into());
    }
    let mut missing = match context.config.load().topics.auto_create_topics_enable {
        true => topics_to_create(&context.node.image(), &body, version),
        false => Vec::new(),
    };
    let authorizer = context.authorizer(&request).quiet();
    missing.retain(|name| {
        authorizer
            .topic(name)
            .and_then(|()| authorizer.as_for(ApiKey::CreateTopics).topic(name))
            .is_ok()
    });
    if missing.is_empty() {
        let response = cluster_view::describe(context, &request, |view| metadata(view, &body, version));
        if being_made(context, &response).is_empty() {
            return finish(context, &request, &body, response, &[]);
        }
    }
    let is_here = context.controlled_by_other().is_none();
    let change = is_here.then(|| {
        let names = missing.iter().map(String::as_str);
        propose(context, &request, |decide| {
            paid(
                context,
                &request,
                decide.image,
                auto_create_topics(decide, names, &mut Uuid::new_v4),
            )
        })
    });
    let context = context.clone();
    Outcome::later(async move {
        let describe = || cluster_view::describe(&context, &request, |view| metadata(view, &body, version));
        let mut created = Vec::new();
        if let Some(change) = change {
            let (made, result) = change.settled(&context.node, CREATE_TIMEOUT).await;
            created = made;
            note(&context, &request, &created, result.is_ok());
            if let Err(error) = result
                && let Some(repeated) = context.node.may_say("topics to be made", &error)
            {
                tracing::warn!(target: LOG_TARGET, %error, repeated, "automatic topic creation has not completed");
            }
        }
        context.pass_on_if(!is_here && !missing.is_empty(), &request).await;
        let leading = async {
            for partition in being_made(&context, &describe()) {
                // An error: it never will. That is answered.
                let _ = partition.writable().await;
            }
        };
        let _ = tokio::time::timeout(CREATE_TIMEOUT, leading).await;
        finish(&context, &request, &body, describe(), &created)
    })
}

/// Tells the audit log of the topics that were made, or may still be.
fn note(context: &Context, request: &Request, created: &[CreatedTopic], is_in_force: bool) {
    for topic in created.iter().filter(|topic| topic.result.is_ok()) {
        let act = Act {
            what: request.header.api.name,
            resource: &format!("Topic:{}", topic.name),
            detail: Some("auto-created"),
            client_id: request.header.client_id.as_deref(),
            ending: if is_in_force { Ending::Done } else { Ending::Unknown },
        };
        context.audit.act_as(Kind::Act, &request.connection, act);
    }
}

/// The partitions that another request is making, of the topics that this one names and that are answered as unknown.
fn being_made(context: &Context, response: &MetadataResponse) -> Vec<Arc<Partition>> {
    let unknown = response.topics.iter().filter(|topic| topic.error_code != 0);
    let topics = context.node.topics().load();
    let local = unknown.filter_map(|topic| match &topic.name {
        Some(name) => topics.by_name(name),
        None => topics.by_id(topic.topic_id),
    });
    let partitions = local.flat_map(|topic| topic.partitions.values());
    partitions.filter(|it| it.made_at().is_some()).cloned().collect()
}

/// Whether something is null that is so only in later versions, which the codec does not mind.
fn has_foreign_null(body: &MetadataRequest, version: i16) -> bool {
    let (first_with_null_topics, first_with_null_names) = (1, 10);
    match &body.topics {
        None => version < first_with_null_topics,
        Some(topics) => version < first_with_null_names && topics.iter().any(|topic| topic.name.is_none()),
    }
}

fn finish(
    context: &Context,
    request: &Request,
    body: &MetadataRequest,
    mut response: MetadataResponse,
    created: &[CreatedTopic],
) -> Outcome {
    log_refusals(created);
    for topic in created {
        let refusal = topic.result.as_ref().err();
        context
            .limits
            .named_in(refusal.and_then(|refusal| refusal.message.as_deref()));
    }
    tell_refusals(&mut response, created);
    if context.access.is_on() {
        restrict(context, request, body, &mut response);
    }
    let failed = response
        .topics
        .iter()
        .any(|topic| topic.error_code != 0 || topic.partitions.iter().any(|partition| partition.error_code != 0));
    answer(request, &response, failed)
}

/// Leaves in an answer what its client may see. Of a topic that is refused nothing is told but what the request has said, not even
/// whether it is there.
fn restrict(context: &Context, request: &Request, body: &MetadataRequest, response: &mut MetadataResponse) {
    let (authorizer, image) = (context.authorizer(request), context.node.image());
    let is_of_all = body.topics.as_ref().is_none_or(Vec::is_empty);
    let is_by_id = body.topics.iter().flatten().any(|topic| !topic.topic_id.is_nil());
    let creates = body.allow_auto_topic_creation && context.config.load().topics.auto_create_topics_enable;
    let check = |name: &str| match creates && !is_by_id && image.topic(name).is_none() {
        true => authorizer
            .topic(name)
            .and_then(|()| authorizer.as_for(ApiKey::CreateTopics).topic(name)),
        false => authorizer.topic(name),
    };
    response.topics.retain_mut(|topic| {
        let is_malformed = topic.error_code == ResponseError::InvalidRequest.code();
        let Some(name) = topic.name.clone().filter(|_| !is_malformed) else {
            return true;
        };
        let allowed = if is_of_all {
            authorizer.quiet().topic(&name)
        } else {
            check(&name)
        };
        match allowed {
            Err(error) => {
                *topic = MetadataResponseTopic::default()
                    .with_error_code(error.code())
                    .with_name((!is_by_id).then_some(name))
                    .with_topic_id(if is_by_id { topic.topic_id } else { Uuid::nil() });
            }
            Ok(()) if body.include_topic_authorized_operations => {
                topic.topic_authorized_operations = authorizer.operations(ResourceType::Topic, &name);
            }
            Ok(()) => {}
        }
        allowed.is_ok() || !is_of_all
    });
    if body.include_cluster_authorized_operations {
        response.cluster_authorized_operations = authorizer.cluster_operations();
    }
}

/// One line for a request, however much it names.
fn log_refusals(created: &[CreatedTopic]) {
    let mut refused = created
        .iter()
        .filter_map(|topic| Some((&topic.name, topic.result.as_ref().err()?)));
    if let Some((topic, error)) = refused.next() {
        let others = refused.count();
        tracing::warn!(target: LOG_TARGET, %topic, %error, others, "automatic topic creation failed");
    }
}

/// Kafka answers two reasons why a topic was not created, which clients know as final; any other is "no such topic".
fn tell_refusals(response: &mut MetadataResponse, created: &[CreatedTopic]) {
    let told = created.iter().filter_map(|topic| {
        let refusal = topic.result.as_ref().err()?;
        let is_told = matches!(
            refusal.error,
            ResponseError::InvalidTopicException | ResponseError::InvalidReplicationFactor
        );
        is_told.then(|| (topic.name.as_str(), refusal.code()))
    });
    let told: BTreeMap<&str, i16> = told.collect();
    for topic in response.topics.iter_mut().filter(|topic| topic.error_code != 0) {
        let name = topic.name.as_ref().map_or("", |name| name.as_str());
        if let Some(code) = told.get(name) {
            topic.error_code = *code;
        }
    }
}

#[cfg(test)]
mod tests;
