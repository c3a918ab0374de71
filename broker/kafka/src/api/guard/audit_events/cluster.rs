//! Audit events for settings, ACLs, users, tokens, quotas, features and brokers.

use std::sync::Arc;

use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, StrBytes};
use node::metadata::image::ResourceType;
use security::acl::CLUSTER;
use weir_network::connection::Request;

use super::{
    AuditEvent, AuditEvents, EventResult, decode_unless_dry_run, format_detail_list, format_setting, keyed_event,
    keyed_result, request_event, request_result,
};
use crate::api::Context;
use crate::controller::decide::acls::{created_rule, filter_of, removed_rule};
use crate::controller::describe::BROKER_LOGGER;
use crate::error_fields::ErrorFields;

fn cluster_resource() -> Arc<str> {
    format!("Cluster:{CLUSTER}").into()
}

fn config_resource(kind: i8, name: &str) -> String {
    match ResourceType::from_code(kind) {
        Some(kind) => format!("{kind:?}:{name}"),
        None if kind == BROKER_LOGGER => format!("BrokerLogger:{name}"),
        None => format!("{kind}:{name}"),
    }
}

fn event_per_detail(resource: String, details: impl Iterator<Item = String>) -> impl Iterator<Item = AuditEvent> {
    let resource: Arc<str> = resource.into();
    details.map(move |detail| AuditEvent {
        key: Some(resource.clone()),
        resource: resource.clone(),
        detail: Some(detail),
    })
}

pub(in crate::api::guard) fn alter_configs(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body = decode_unless_dry_run(request, |it: &AlterConfigsRequest| it.validate_only)?;
    let events = body.resources.iter().flat_map(|resource| {
        let kind = resource.resource_type;
        let settings = resource
            .configs
            .iter()
            .map(move |it| format!("set {}", format_setting(kind, &it.name, it.value.as_deref())));
        let changes = ["remove all".to_owned()].into_iter().chain(settings);
        event_per_detail(config_resource(kind, &resource.resource_name), changes)
    });
    Some(AuditEvents::new(events, |response: AlterConfigsResponse| {
        let results = response.responses.iter();
        results
            .map(|it| keyed_result(&config_resource(it.resource_type, &it.resource_name), it.error_code))
            .collect()
    }))
}

pub(in crate::api::guard) fn incremental_alter_configs(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body = decode_unless_dry_run(request, |it: &IncrementalAlterConfigsRequest| it.validate_only)?;
    let events = body.resources.iter().flat_map(|resource| {
        let kind = resource.resource_type;
        let changes = resource.configs.iter().map(move |it| {
            let action = ["set", "remove", "append", "subtract"]
                .get(it.config_operation as usize)
                .unwrap_or(&"change");
            format!("{action} {}", format_setting(kind, &it.name, it.value.as_deref()))
        });
        event_per_detail(config_resource(kind, &resource.resource_name), changes)
    });
    Some(AuditEvents::new(events, |response: IncrementalAlterConfigsResponse| {
        let results = response.responses.iter();
        results
            .map(|it| keyed_result(&config_resource(it.resource_type, &it.resource_name), it.error_code))
            .collect()
    }))
}

pub(in crate::api::guard) fn create_acls(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body: CreateAclsRequest = request.decode().ok()?;
    let creations = body.creations.iter().enumerate();
    let events = creations.map(|(i, creation)| match created_rule(creation) {
        Some(rule) => keyed_event(
            &i.to_string(),
            format!("{}:{}", rule.resource, rule.name),
            Some(rule.to_string()),
        ),
        None => keyed_event(&i.to_string(), cluster_resource(), None),
    });
    Some(AuditEvents::new(events, |response: CreateAclsResponse| {
        let results = response.results.iter().enumerate();
        results
            .map(|(i, it)| keyed_result(&i.to_string(), it.error_code))
            .collect()
    }))
}

/// Logs one line per deleted ACL.
pub(in crate::api::guard) fn delete_acls(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body: DeleteAclsRequest = request.decode().ok()?;
    let events = body.filters.iter().enumerate().map(|(i, filter)| {
        let filter = filter_of(filter).unwrap_or_default();
        let resource = filter.resource.map_or("*", |it| it.name());
        let name = filter.name.as_deref().unwrap_or("*");
        let detail = format!("matching ACLs for {}", filter.principal.as_deref().unwrap_or("anybody"));
        keyed_event(&i.to_string(), format!("{resource}:{name}"), Some(detail))
    });
    Some(AuditEvents::new(events, |response: DeleteAclsResponse| {
        let results = response.filter_results.iter().enumerate().flat_map(|(i, filter)| {
            let rules = filter
                .matching_acls
                .iter()
                .map(|it| removed_rule(it).map(|rule| rule.to_string()));
            rules.chain([None]).map(move |detail| EventResult {
                detail,
                ..keyed_result(&i.to_string(), filter.error_code)
            })
        });
        results.collect()
    }))
}

pub(in crate::api::guard) fn alter_users(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body: AlterUserScramCredentialsRequest = request.decode().ok()?;
    let change = |name: &str, action: &str, mechanism: i8| {
        let bits = if mechanism == 1 { 256 } else { 512 };
        let detail = format!("{action} the credential for SCRAM-SHA-{bits}");
        keyed_event(name, format!("User:{name}"), Some(detail))
    };
    let deleted = body.deletions.iter().map(|it| change(&it.name, "remove", it.mechanism));
    let set = body.upsertions.iter().map(|it| change(&it.name, "set", it.mechanism));
    Some(AuditEvents::new(
        deleted.chain(set),
        |response: AlterUserScramCredentialsResponse| {
            let results = response.results.iter();
            results.map(|it| keyed_result(&it.user, it.error_code)).collect()
        },
    ))
}

pub(in crate::api::guard) fn create_token(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body: CreateDelegationTokenRequest = request.decode().ok()?;
    let other = body.owner_principal_name.as_deref().filter(|name| !name.is_empty());
    let owner = other.unwrap_or(&request.connection.identity().principal.name);
    Some(AuditEvents::new(
        [request_event(format!("User:{owner}"), None)],
        |response: CreateDelegationTokenResponse| {
            let detail = (response.error_code == 0).then(|| format!("token {}", response.token_id.as_str()));
            vec![EventResult {
                detail,
                ..request_result(response.error_code)
            }]
        },
    ))
}

/// The request identifies the token only by its secret, so the audit line cannot name it.
pub(in crate::api::guard) fn renew_token(_: &Context, request: &Request) -> Option<AuditEvents> {
    let period_ms = request.decode::<RenewDelegationTokenRequest>().ok()?.renew_period_ms;
    let renewal = request_event("DelegationToken:", Some(format!("for {period_ms} ms")));
    Some(AuditEvents::new([renewal], |response: RenewDelegationTokenResponse| {
        vec![request_result(response.error_code)]
    }))
}

pub(in crate::api::guard) fn expire_token(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body: ExpireDelegationTokenRequest = request.decode().ok()?;
    let period_ms = body.expiry_time_period_ms;
    let ending = request_event("DelegationToken:", Some(format!("in {} ms", period_ms.max(0))));
    Some(AuditEvents::new([ending], |response: ExpireDelegationTokenResponse| {
        vec![request_result(response.error_code)]
    }))
}

/// Sorts the components, because the response may order them differently.
fn quota_resource<'a>(parts: impl Iterator<Item = (&'a StrBytes, &'a Option<StrBytes>)>) -> String {
    let parts = parts.map(|(kind, name)| format!("{}={}", kind.as_str(), name.as_deref().unwrap_or("<default>")));
    let mut parts: Vec<String> = parts.collect();
    parts.sort_unstable();
    format!("Quota:{}", parts.join(","))
}

pub(in crate::api::guard) fn alter_quotas(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body = decode_unless_dry_run(request, |it: &AlterClientQuotasRequest| it.validate_only)?;
    let events = body.entries.iter().flat_map(|entry| {
        let changes = entry.ops.iter().map(|it| match it.remove {
            true => format!("remove {}", it.key.as_str()),
            false => format!("set {}={}", it.key.as_str(), it.value),
        });
        let parts = entry.entity.iter().map(|it| (&it.entity_type, &it.entity_name));
        event_per_detail(quota_resource(parts), changes)
    });
    Some(AuditEvents::new(events, |response: AlterClientQuotasResponse| {
        let results = response.entries.iter().map(|entry| {
            let parts = entry.entity.iter().map(|it| (&it.entity_type, &it.entity_name));
            keyed_result(&quota_resource(parts), entry.error_code)
        });
        results.collect()
    }))
}

pub(in crate::api::guard) fn update_features(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body = decode_unless_dry_run(request, |it: &UpdateFeaturesRequest| it.validate_only)?;
    let levels = body
        .feature_updates
        .iter()
        .map(|it| format!("{}={}", it.feature.as_str(), it.max_version_level));
    single_event::<UpdateFeaturesResponse>(cluster_resource(), format_detail_list("set", levels))
}

pub(in crate::api::guard) fn unregister_controller(_: &Context, request: &Request) -> Option<AuditEvents> {
    let id = request.decode::<UnregisterControllerRequest>().ok()?.controller_id;
    single_event::<UnregisterControllerResponse>(format!("Controller:{id}"), None)
}

pub(in crate::api::guard) fn add_raft_voter(_: &Context, request: &Request) -> Option<AuditEvents> {
    let id = request.decode::<AddRaftVoterRequest>().ok()?.voter_id;
    single_event::<AddRaftVoterResponse>(format!("Broker:{id}"), None)
}

pub(in crate::api::guard) fn remove_raft_voter(_: &Context, request: &Request) -> Option<AuditEvents> {
    let id = request.decode::<RemoveRaftVoterRequest>().ok()?.voter_id;
    single_event::<RemoveRaftVoterResponse>(format!("Broker:{id}"), None)
}

pub(in crate::api::guard) fn unregister_broker(_: &Context, request: &Request) -> Option<AuditEvents> {
    let id = request.decode::<UnregisterBrokerRequest>().ok()?.broker_id.0;
    single_event::<UnregisterBrokerResponse>(format!("Broker:{id}"), None)
}

/// The only event of a request whose result is the top-level error of its response `R`.
fn single_event<R>(resource: impl Into<Arc<str>>, detail: Option<String>) -> Option<AuditEvents>
where
    R: ErrorFields + Decodable + 'static,
{
    let result = |mut response: R| vec![request_result(*response.error_fields().0)];
    Some(AuditEvents::new([request_event(resource, detail)], result))
}
