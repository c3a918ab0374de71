//! Reads a cluster's configs, ACLs, quotas and share groups, and adds warnings for state that clients cannot read.

use std::collections::BTreeMap;

use client::admin::{ConfigSource, Resource, ResourceKind};
use client::{ClientError, Cluster, Effect, ErrorCode};
use kafka_protocol::messages::{DescribeAclsRequest, ListConfigResourcesRequest};
use node::metadata::topic_name::SHARE_GROUP_STATE_TOPIC;

use super::cluster::check_error_code;
use crate::abbreviate_list;
use crate::manifest::{Acl, ClusterState, Quota, SEALED_USERS_NOTE, Settings, ShareGroupOffsets, ShareStartOffset};

/// The wildcard in an ACL filter.
const ACL_FILTER_ANY: i8 = 1;

/// Kafka's DYNAMIC_DEFAULT_BROKER_CONFIG.
const CLUSTER_DEFAULT: ConfigSource = ConfigSource(3);
/// Settings whose names contain one of these are specific to the source's hosts, or useless without a secret.
const HOST_SPECIFIC_SETTINGS: [&str; 4] = ["listener", "ssl.", "sasl.", "cordoned."];

/// Reads the cluster state except share groups.
pub(super) async fn read(cluster: &Cluster, includes_users: bool) -> Result<ClusterState, ClientError> {
    let mut state = settings_and_acls(cluster).await?;
    let users: Vec<String> = cluster.users().await?.into_iter().map(|user| user.name).collect();
    if includes_users {
        let sealed = cluster.sealed_users().await?;
        state.users = Some(hex::encode(sealed));
        state.left_out.extend((!users.is_empty()).then(|| {
            format!(
                "{SEALED_USERS_NOTE}: restore them with --users-key-file, or add {} again (`weir user add`)",
                abbreviate_list(&users)
            )
        }));
    } else if !users.is_empty() {
        state.left_out.push(format!(
            "users are not backed up without --users: after a restore, add {} again (`weir user add`)",
            abbreviate_list(&users)
        ));
    }
    Ok(state)
}

/// Reads the cluster state except users and share groups.
pub(crate) async fn settings_and_acls(cluster: &Cluster) -> Result<ClusterState, ClientError> {
    let quotas = cluster.quotas().await?.into_iter();
    let mut state = ClusterState {
        rules: acls(cluster).await?,
        quotas: quotas.map(|(entity, values)| Quota { entity, values }).collect(),
        ..ClusterState::default()
    };
    let mut skipped = Vec::new();
    for resource in config_resources(cluster).await? {
        let mut settings = Settings::new();
        for entry in cluster.configs(&resource, false).await? {
            let is_set = match resource.kind {
                ResourceKind::Broker => entry.source == CLUSTER_DEFAULT,
                kind => entry.source.is_set(kind),
            };
            match entry.value {
                _ if !is_set => {}
                Some(value) if !HOST_SPECIFIC_SETTINGS.iter().any(|part| entry.name.contains(part)) => {
                    settings.insert(entry.name, value);
                }
                _ => skipped.push(entry.name),
            }
        }
        if !settings.is_empty() {
            state.settings.push((resource.kind as i8, resource.name, settings));
        }
    }
    if !skipped.is_empty() {
        let names = abbreviate_list(&skipped);
        state.left_out.push(format!(
            "secrets and listener settings are not backed up: after a restore, set {names} again"
        ));
    }
    Ok(state)
}

pub(crate) async fn share_offsets(cluster: &Cluster) -> Result<ShareGroupOffsets, ClientError> {
    let (topics, mut shares) = (cluster.topics().await?, ShareGroupOffsets::default());
    let topics: BTreeMap<_, _> = topics.iter().map(|topic| (topic.name.as_str(), topic)).collect();
    let Some(states) = topics.get(SHARE_GROUP_STATE_TOPIC) else {
        return Ok(shares);
    };
    shares.state_partitions = states.partitions.len() as i32;
    for group in cluster.groups().await? {
        if !group.kind.is_some_and(|kind| kind.eq_ignore_ascii_case("share")) {
            continue;
        }
        let offsets = cluster.share_offsets(&group.name).await?.into_iter();
        let starts = offsets.filter_map(|((topic, partition), offset)| {
            Some(ShareStartOffset {
                topic_id: topics.get(topic.as_str())?.id,
                offset: offset.start?,
                topic,
                partition,
            })
        });
        shares.groups.insert(group.name, starts.collect());
    }
    Ok(shares)
}

/// The broker defaults, and all groups and client metrics subscriptions that have configs.
async fn config_resources(cluster: &Cluster) -> Result<Vec<Resource>, ClientError> {
    let kinds = [ResourceKind::Group, ResourceKind::ClientMetrics];
    let request = ListConfigResourcesRequest::default().with_resource_types(kinds.map(|kind| kind as i8).to_vec());
    let attempt = async || {
        let response = cluster.any().await?.call(&request).await?;
        check_error_code(response.error_code, || "settings".to_owned()).map(|()| response)
    };
    let listed = cluster.retry(Effect::None, attempt).await?.config_resources;
    let listed = listed.into_iter().filter_map(|it| {
        let kind = kinds.into_iter().find(|kind| *kind as i8 == it.resource_type)?;
        Some((kind, it.resource_name.to_string()))
    });
    let all = listed.chain([(ResourceKind::Broker, String::new())]);
    Ok(all.map(|(kind, name)| Resource { kind, name }).collect())
}

async fn acls(cluster: &Cluster) -> Result<Vec<Acl>, ClientError> {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(ACL_FILTER_ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ACL_FILTER_ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ACL_FILTER_ANY)
        .with_permission_type(ACL_FILTER_ANY);
    let attempt = async || {
        let response = cluster.any().await?.call(&request).await?;
        if response.error_code != ErrorCode::SECURITY_DISABLED.0 {
            check_error_code(response.error_code, || "ACLs".to_owned())?;
        }
        Ok(response.resources)
    };
    let mut acls = Vec::new();
    for resource in cluster.retry(Effect::None, attempt).await? {
        acls.extend(resource.acls.iter().map(|acl| Acl {
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.to_string(),
            pattern_type: resource.pattern_type,
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            operation: acl.operation,
            permission_type: acl.permission_type,
        }));
    }
    Ok(acls)
}
