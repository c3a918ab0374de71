//! Records who owns a materialized view. The view reads its source only while the ACLs allow its owner to.
//!
//! Invariant: the owner comes from the request's connection. The settings' validation refuses any change by a client.

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{ApiKey, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use node::metadata::image::{Image, ResourceType};
use node::metadata::record::{MAX_STRING_LEN, Record};
use tables::VIEW_OWNER_SETTINGS;
use weir_network::connection::Request;
use weir_view::{Definition, SETTING};

use super::Context;
use super::incremental_alter_configs::SET;
use crate::controller::decide::{self, Decision, incremental_alter_configs};

/// Makes the client the owner of a new view, whatever the request says.
pub(super) fn assign(request: &Request, topic: &mut CreatableTopic) {
    topic
        .configs
        .retain(|it| !VIEW_OWNER_SETTINGS.contains(&it.name.as_str()));
    if topic.configs.iter().any(|it| it.name.as_str() == SETTING) {
        topic.configs.extend(owner_settings(request).map(|(name, value)| {
            CreatableTopicConfig::default()
                .with_name(name.into())
                .with_value(Some(value.into()))
        }));
    }
}

/// Decides an IncrementalAlterConfigs request, in which a client that may read a view's source can name itself as the owner.
pub(super) fn alter_with_owner_changes(
    context: &Context,
    request: &Request,
    decide: &decide::Context<'_>,
    mut body: IncrementalAlterConfigsRequest,
) -> Decision<IncrementalAlterConfigsResponse> {
    let take = |resource| extract_owner_change(context, request, decide.image, resource);
    let takeovers: Vec<bool> = body.resources.iter_mut().map(take).collect();
    let mut decision = incremental_alter_configs(decide, &body);
    for (result, is_takeover) in decision.response.responses.iter().zip(takeovers) {
        if is_takeover && result.error_code == 0 && !body.validate_only {
            let record = |(name, value)| Record::config(ResourceType::Topic, &result.resource_name, name, Some(&value));
            decision.records.extend(owner_settings(request).map(record));
        }
    }
    decision
}

/// Removes a permitted change of the owner from `resource`, and returns whether there was one.
fn extract_owner_change(
    context: &Context,
    request: &Request,
    image: &Image,
    resource: &mut AlterConfigsResource,
) -> bool {
    let text = image
        .overrides(ResourceType::Topic, &resource.resource_name)
        .get(SETTING);
    let text = text.filter(|_| resource.resource_type == ResourceType::Topic.code());
    let Some(view) = text.and_then(|text| Definition::parse(text).ok()) else {
        return false;
    };
    let [(name, principal), _] = owner_settings(request);
    let is_takeover = |it: &mut AlterableConfig| {
        (it.name.as_str(), it.config_operation, it.value.as_deref()) == (name, SET, Some(principal.as_str()))
            && principal.len() <= MAX_STRING_LEN
            && context
                .authorizer(request)
                .with_permissions_of(ApiKey::Fetch)
                .check_topic(&view.source)
                .is_ok()
    };
    resource.configs.extract_if(.., is_takeover).count() > 0
}

fn owner_settings(request: &Request) -> [(&'static str, String); 2] {
    let ([principal, host], connection) = (VIEW_OWNER_SETTINGS, &request.connection);
    [
        (principal, connection.identity().principal.to_string()),
        (host, connection.peer.ip().to_string()),
    ]
}
