//! Metadata, versions 0 to 13.
//!
//! Missing topics are created if the request and `auto.create.topics.enable` allow it. Deviation: the response waits
//! until they are writable, whereas Kafka returns an error and lets the client retry. Weir does that only after a
//! timeout. It also waits for topics that another request is creating.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{ApiKey, MetadataRequest, MetadataResponse};
use node::Partition;
use security::acl::ResourceType;
use uuid::Uuid;
use weir_network::audit::{AdminOperation, Ending, Kind};
use weir_network::connection::{Outcome, Request};

use super::guard::Authorizer;
use super::metadata_change::propose;
use super::throttle::mutations::apply_quota;
use super::{Context, cluster_view, reply};
use crate::controller::decide::{CreatedTopic, auto_create_topics};
use crate::controller::describe::{metadata, topics_to_create};

/// How long a request waits for auto-created topics. Well below client timeouts, because clients retry after an error.
const CREATE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: MetadataRequest = or_close!(request.decode());
    let version = request.header.api_version;
    if has_invalid_null(&body, version) {
        return Outcome::Close("the Metadata request has a null field that its version does not allow".into());
    }
    let mut missing = match context.config.load().topics.auto_create_topics_enable {
        true => topics_to_create(&context.node.image(), &body, version),
        false => Vec::new(),
    };
    let authorizer = context.authorizer(&request).unaudited();
    missing.retain(|name| may_create(authorizer, name).is_ok());
    if missing.is_empty() {
        let response = cluster_view::with_cluster_view(context, &request, |view| metadata(view, &body, version));
        if pending_partitions(context, &response).is_empty() {
            return finish_response(context, &request, &body, response, &[]);
        }
    }
    let is_controller = context.cluster_if_not_controller().is_none();
    let change = is_controller.then(|| {
        let names = missing.iter().map(String::as_str);
        propose(context, &request, |decide| {
            let decision = auto_create_topics(decide, names, &mut Uuid::new_v4);
            apply_quota(context, &request, decide.image, decision)
        })
    });
    let context = context.clone();
    Outcome::later(async move {
        let describe = || cluster_view::with_cluster_view(&context, &request, |view| metadata(view, &body, version));
        let mut created = Vec::new();
        if let Some(change) = change {
            let (topics, result) = change.await_applied(&context.node, CREATE_TIMEOUT).await;
            created = topics;
            audit_created(&context, &request, &created, result.is_ok());
            if let Err(error) = result
                && let Some(repeated) = context.node.allow_log("topics to be made", &error)
            {
                tracing::warn!(%error, repeated, "automatic topic creation has not completed");
            }
        }
        context
            .forward_if_topics_missing(!is_controller && !missing.is_empty(), &request)
            .await;
        let leading = async {
            for partition in pending_partitions(&context, &describe()) {
                // An error means that the partition will not become writable, which the response reports.
                let _ = partition.writable().await;
            }
        };
        let _ = tokio::time::timeout(CREATE_TIMEOUT, leading).await;
        finish_response(&context, &request, &body, describe(), &created)
    })
}

/// Audits the topics that were auto-created, or whose creation may still complete.
fn audit_created(context: &Context, request: &Request, created: &[CreatedTopic], is_applied: bool) {
    for topic in created.iter().filter(|topic| topic.result.is_ok()) {
        let act = AdminOperation {
            what: request.header.api.name,
            resource: &format!("Topic:{}", topic.name),
            detail: Some("auto-created"),
            client_id: request.header.client_id.as_deref(),
            ending: if is_applied { Ending::Done } else { Ending::Unknown },
        };
        context
            .audit
            .record_operation(Kind::AdminOperation, &request.connection, act);
    }
}

/// The partitions still being created, of the topics that have an error in `response`.
fn pending_partitions(context: &Context, response: &MetadataResponse) -> Vec<Arc<Partition>> {
    let unknown = response.topics.iter().filter(|topic| topic.error_code != 0);
    let topics = context.node.topics().load();
    let local = unknown.filter_map(|topic| match &topic.name {
        Some(name) => topics.by_name(name),
        None => topics.by_id(topic.topic_id),
    });
    let partitions = local.flat_map(|topic| topic.partitions.values());
    partitions.filter(|it| it.made_at().is_some()).cloned().collect()
}

/// Whether a field is null although only later versions allow that. The codec does not check this.
fn has_invalid_null(body: &MetadataRequest, version: i16) -> bool {
    let (first_with_null_topics, first_with_null_names) = (1, 10);
    match &body.topics {
        None => version < first_with_null_topics,
        Some(topics) => version < first_with_null_names && topics.iter().any(|topic| topic.name.is_none()),
    }
}

fn finish_response(
    context: &Context,
    request: &Request,
    body: &MetadataRequest,
    mut response: MetadataResponse,
    created: &[CreatedTopic],
) -> Outcome {
    log_creation_errors(created);
    for refusal in created.iter().filter_map(|topic| topic.result.as_ref().err()) {
        context.limits.named_in(refusal.message.as_deref());
    }
    report_creation_errors(&mut response, created);
    if context.access.is_on() {
        apply_authorization(context, request, body, &mut response);
    }
    let failed = response
        .topics
        .iter()
        .any(|topic| topic.error_code != 0 || topic.partitions.iter().any(|partition| partition.error_code != 0));
    reply(request, &response, failed)
}

/// Removes what the client may not see. The entry of a denied topic only echoes the request, and does not reveal
/// whether the topic exists.
fn apply_authorization(context: &Context, request: &Request, body: &MetadataRequest, response: &mut MetadataResponse) {
    let (authorizer, image) = (context.authorizer(request), context.node.image());
    let lists_all = body.topics.as_ref().is_none_or(Vec::is_empty);
    let is_by_id = body.topics.iter().flatten().any(|topic| !topic.topic_id.is_nil());
    let creates = body.allow_auto_topic_creation && context.config.load().topics.auto_create_topics_enable;
    let check = |name: &str| match creates && !is_by_id && image.topic(name).is_none() {
        true => may_create(authorizer, name),
        false => authorizer.check_topic(name),
    };
    response.topics.retain_mut(|topic| {
        let is_malformed = topic.error_code == ResponseError::InvalidRequest.code();
        let Some(name) = topic.name.clone().filter(|_| !is_malformed) else {
            return true;
        };
        let allowed = if lists_all {
            authorizer.unaudited().check_topic(&name)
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
                topic.topic_authorized_operations = authorizer.authorized_operations(ResourceType::Topic, &name);
            }
            Ok(()) => {}
        }
        allowed.is_ok() || !lists_all
    });
    if body.include_cluster_authorized_operations {
        response.cluster_authorized_operations = authorizer.cluster_operations();
    }
}

/// Logs one line per request, however many topics failed.
fn log_creation_errors(created: &[CreatedTopic]) {
    let mut refused = created
        .iter()
        .filter_map(|topic| Some((&topic.name, topic.result.as_ref().err()?)));
    if let Some((topic, error)) = refused.next() {
        let others = refused.count();
        tracing::warn!(%topic, %error, others, "automatic topic creation failed");
    }
}

/// Like Kafka, reports only the two creation errors that clients treat as fatal. Any other appears as an unknown topic.
fn report_creation_errors(response: &mut MetadataResponse, created: &[CreatedTopic]) {
    let codes = created.iter().filter_map(|topic| {
        let refusal = topic.result.as_ref().err()?;
        let is_reported = matches!(
            refusal.error,
            ResponseError::InvalidTopicException | ResponseError::InvalidReplicationFactor
        );
        is_reported.then(|| (topic.name.as_str(), refusal.code()))
    });
    let codes: BTreeMap<&str, i16> = codes.collect();
    for topic in response.topics.iter_mut().filter(|topic| topic.error_code != 0) {
        let name = topic.name.as_ref().map_or("", |name| name.as_str());
        if let Some(code) = codes.get(name) {
            topic.error_code = *code;
        }
    }
}

fn may_create(authorizer: Authorizer<'_>, topic: &str) -> Result<(), ResponseError> {
    authorizer.check_topic(topic)?;
    authorizer.with_permissions_of(ApiKey::CreateTopics).check_topic(topic)
}

#[cfg(test)]
mod tests;
