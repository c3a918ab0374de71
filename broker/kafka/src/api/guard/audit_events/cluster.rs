//! Audit events for settings, ACLs, users, tokens, quotas, features and brokers.

use std::sync::Arc;

use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use node::metadata::image::ResourceType;
use security::acl::CLUSTER;
use weir_network::connection::Request;

use super::{AuditEvent, AuditEvents, EventResult, decode_unless, event, listed, only, result, setting, whole};
use crate::api::Context;
use crate::controller::decide::acls::{created_rule, filter_of, removed_rule};
use crate::controller::describe::BROKER_LOGGER;

fn cluster() -> Arc<str> {
    format!("Cluster:{CLUSTER}").into()
}

fn configured(kind: i8, name: &str) -> String {
    match ResourceType::from_code(kind) {
        Some(kind) => format!("{kind:?}:{name}"),
        None if kind == BROKER_LOGGER => format!("BrokerLogger:{name}"),
        None => format!("{kind}:{name}"),
    }
}

/// An event for each detail.
fn each_on(resource: String, details: impl Iterator<Item = String>) -> impl Iterator<Item = AuditEvent> {
    let resource: Arc<str> = resource.into();
    details.map(move |detail| AuditEvent {
        key: Some(resource.clone()),
        resource: resource.clone(),
        detail: Some(detail),
    })
}

pub(in crate::api::guard) fn alter_configs(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body = decode_unless(request, |it: &AlterConfigsRequest| it.validate_only)?;
    let events = body.resources.iter().flat_map(|resource| {
        let kind = resource.resource_type;
        let settings = resource
            .configs
            .iter()
            .map(move |it| format!("set {}", setting(kind, &it.name, it.value.as_deref())));
        let changes = ["remove all".to_owned()].into_iter().chain(settings);
        each_on(configured(kind, &resource.resource_name), changes)
    });
    Some(AuditEvents::new(events, |answer: AlterConfigsResponse| {
        let each = answer.responses.iter();
        each.map(|it| result(&configured(it.resource_type, &it.resource_name), it.error_code))
            .collect()
    }))
}

pub(in crate::api::guard) fn incremental_alter_configs(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body = decode_unless(request, |it: &IncrementalAlterConfigsRequest| it.validate_only)?;
    let events = body.resources.iter().flat_map(|resource| {
        let kind = resource.resource_type;
        let changes = resource.configs.iter().map(move |it| {
            let how = ["set", "remove", "append", "subtract"]
                .get(it.config_operation as usize)
                .unwrap_or(&"change");
            format!("{how} {}", setting(kind, &it.name, it.value.as_deref()))
        });
        each_on(configured(kind, &resource.resource_name), changes)
    });
    Some(AuditEvents::new(events, |answer: IncrementalAlterConfigsResponse| {
        let each = answer.responses.iter();
        each.map(|it| result(&configured(it.resource_type, &it.resource_name), it.error_code))
            .collect()
    }))
}

pub(in crate::api::guard) fn create_acls(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body: CreateAclsRequest = request.decode().ok()?;
    let creations = body.creations.iter().enumerate();
    let events = creations.map(|(place, creation)| match created_rule(creation) {
        Some(rule) => event(
            &place.to_string(),
            format!("{}:{}", rule.resource, rule.name),
            Some(rule.to_string()),
        ),
        None => event(&place.to_string(), cluster(), None),
    });
    Some(AuditEvents::new(events, |answer: CreateAclsResponse| {
        let results = answer.results.iter().enumerate();
        results
            .map(|(place, it)| result(&place.to_string(), it.error_code))
            .collect()
    }))
}

/// A line for each rule that is removed.
pub(in crate::api::guard) fn delete_acls(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body: DeleteAclsRequest = request.decode().ok()?;
    let events = body.filters.iter().enumerate().map(|(place, filter)| {
        let filter = filter_of(filter).unwrap_or_default();
        let resource = filter.resource.map_or("*", |it| it.name());
        let name = filter.name.as_deref().unwrap_or("*");
        let detail = format!("matching ACLs for {}", filter.principal.as_deref().unwrap_or("anybody"));
        event(&place.to_string(), format!("{resource}:{name}"), Some(detail))
    });
    Some(AuditEvents::new(events, |answer: DeleteAclsResponse| {
        let each = answer.filter_results.iter().enumerate().flat_map(|(place, filter)| {
            let rules = filter
                .matching_acls
                .iter()
                .map(|it| removed_rule(it).map(|rule| rule.to_string()));
            rules.chain([None]).map(move |detail| EventResult {
                detail,
                ..result(&place.to_string(), filter.error_code)
            })
        });
        each.collect()
    }))
}

pub(in crate::api::guard) fn alter_users(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body: AlterUserScramCredentialsRequest = request.decode().ok()?;
    let change = |name: &str, how: &str, mechanism: i8| {
        let bits = if mechanism == 1 { 256 } else { 512 };
        let detail = format!("{how} the credential for SCRAM-SHA-{bits}");
        event(name, format!("User:{name}"), Some(detail))
    };
    let deleted = body.deletions.iter().map(|it| change(&it.name, "remove", it.mechanism));
    let set = body.upsertions.iter().map(|it| change(&it.name, "set", it.mechanism));
    Some(AuditEvents::new(
        deleted.chain(set),
        |answer: AlterUserScramCredentialsResponse| {
            let results = answer.results.iter();
            results.map(|it| result(&it.user, it.error_code)).collect()
        },
    ))
}

pub(in crate::api::guard) fn create_token(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body: CreateDelegationTokenRequest = request.decode().ok()?;
    let other = body.owner_principal_name.as_deref().filter(|name| !name.is_empty());
    let owner = other.unwrap_or(&request.connection.identity().principal.name);
    Some(AuditEvents::new(
        [only(format!("User:{owner}"), None)],
        |answer: CreateDelegationTokenResponse| {
            let detail = (answer.error_code == 0).then(|| format!("token {}", answer.token_id.as_str()));
            vec![EventResult {
                detail,
                ..whole(answer.error_code)
            }]
        },
    ))
}

/// The request names its token by the secret alone, so the line cannot.
pub(in crate::api::guard) fn renew_token(_: &Context, request: &Request) -> Option<AuditEvents> {
    let period_ms = request.decode::<RenewDelegationTokenRequest>().ok()?.renew_period_ms;
    let renewal = only("DelegationToken:", Some(format!("for {period_ms} ms")));
    Some(AuditEvents::new([renewal], |answer: RenewDelegationTokenResponse| {
        vec![whole(answer.error_code)]
    }))
}

pub(in crate::api::guard) fn expire_token(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body: ExpireDelegationTokenRequest = request.decode().ok()?;
    let period_ms = body.expiry_time_period_ms;
    let ending = only("DelegationToken:", Some(format!("in {} ms", period_ms.max(0))));
    Some(AuditEvents::new([ending], |answer: ExpireDelegationTokenResponse| {
        vec![whole(answer.error_code)]
    }))
}

/// Answers need not keep the order of its parts.
fn entity<'a>(parts: impl Iterator<Item = (&'a StrBytes, &'a Option<StrBytes>)>) -> String {
    let parts = parts.map(|(kind, name)| format!("{}={}", kind.as_str(), name.as_deref().unwrap_or("<default>")));
    let mut parts: Vec<String> = parts.collect();
    parts.sort_unstable();
    format!("Quota:{}", parts.join(","))
}

pub(in crate::api::guard) fn alter_quotas(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body = decode_unless(request, |it: &AlterClientQuotasRequest| it.validate_only)?;
    let events = body.entries.iter().flat_map(|entry| {
        let changes = entry.ops.iter().map(|it| match it.remove {
            true => format!("remove {}", it.key.as_str()),
            false => format!("set {}={}", it.key.as_str(), it.value),
        });
        let parts = entry.entity.iter().map(|it| (&it.entity_type, &it.entity_name));
        each_on(entity(parts), changes)
    });
    Some(AuditEvents::new(events, |answer: AlterClientQuotasResponse| {
        let each = answer.entries.iter().map(|entry| {
            let parts = entry.entity.iter().map(|it| (&it.entity_type, &it.entity_name));
            result(&entity(parts), entry.error_code)
        });
        each.collect()
    }))
}

pub(in crate::api::guard) fn update_features(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body = decode_unless(request, |it: &UpdateFeaturesRequest| it.validate_only)?;
    let levels = body
        .feature_updates
        .iter()
        .map(|it| format!("{}={}", it.feature.as_str(), it.max_version_level));
    Some(AuditEvents::new(
        [only(cluster(), listed("set", levels))],
        |answer: UpdateFeaturesResponse| vec![whole(answer.error_code)],
    ))
}

/// Its messages have the layout of UnregisterBroker's.
pub(in crate::api::guard) fn unregister_controller(_: &Context, request: &Request) -> Option<AuditEvents> {
    let id = request.decode::<UnregisterBrokerRequest>().ok()?.broker_id.0;
    Some(AuditEvents::new(
        [only(format!("Controller:{id}"), None)],
        |answer: UnregisterBrokerResponse| vec![whole(answer.error_code)],
    ))
}

pub(in crate::api::guard) fn add_raft_voter(_: &Context, request: &Request) -> Option<AuditEvents> {
    let id = request.decode::<AddRaftVoterRequest>().ok()?.voter_id;
    Some(AuditEvents::new(
        [only(format!("Broker:{id}"), None)],
        |answer: AddRaftVoterResponse| vec![whole(answer.error_code)],
    ))
}

pub(in crate::api::guard) fn remove_raft_voter(_: &Context, request: &Request) -> Option<AuditEvents> {
    let id = request.decode::<RemoveRaftVoterRequest>().ok()?.voter_id;
    Some(AuditEvents::new(
        [only(format!("Broker:{id}"), None)],
        |answer: RemoveRaftVoterResponse| vec![whole(answer.error_code)],
    ))
}

pub(in crate::api::guard) fn unregister_broker(_: &Context, request: &Request) -> Option<AuditEvents> {
    let id = request.decode::<UnregisterBrokerRequest>().ok()?.broker_id.0;
    Some(AuditEvents::new(
        [only(format!("Broker:{id}"), None)],
        |answer: UnregisterBrokerResponse| vec![whole(answer.error_code)],
    ))
}
