//! Reads a cluster's settings, ACLs, quotas and share groups, and notes what no client can read.

use std::collections::BTreeMap;

use client::admin::{ConfigSource, Resource, ResourceKind};
use client::{ClientError, Cluster, Effect};
use kafka_protocol::messages::{DescribeAclsRequest, ListConfigResourcesRequest};
use node::metadata::topic_name::SHARE_GROUP_STATE_TOPIC;

use super::cluster::check;
use crate::manifest::{ClusterState, Quota, Rule, SEALED_USERS, Settings, ShareStart, Shares};
use crate::some_of;

/// In a filter: whichever.
const ANY: i8 = 1;
/// The brokers have no authorizer.
const SECURITY_DISABLED: i16 = 54;
/// Set for all brokers while they run.
const OF_ALL_BROKERS: ConfigSource = ConfigSource(3);
/// Settings with these in their names are about the machines of the source, or count only beside a secret.
const OF_MACHINES: [&str; 4] = ["listener", "ssl.", "sasl.", "cordoned."];

pub(super) async fn read(cluster: &Cluster, includes_users: bool) -> Result<ClusterState, ClientError> {
    let mut others = settings_and_rules(cluster).await?;
    let users: Vec<String> = cluster.users().await?.into_iter().map(|user| user.name).collect();
    if includes_users {
        let sealed = cluster.sealed_users().await?;
        others.users = Some(sealed.iter().map(|byte| format!("{byte:02x}")).collect());
        others.left_out.extend((!users.is_empty()).then(|| {
            format!(
                "{SEALED_USERS}: restore them with --users-key-file, or add {} again (`weir user add`)",
                some_of(&users)
            )
        }));
    } else if !users.is_empty() {
        others.left_out.push(format!(
            "users are not backed up without --users: after a restore, add {} again (`weir user add`)",
            some_of(&users)
        ));
    }
    match shares(cluster).await {
        Ok(shares) => others.shares = shares,
        // The records are worth a backup without them.
        Err(error) => others.left_out.push(format!(
            "share group offsets are not in this backup ({error}): after a restore, set them with `weir group reset --share`"
        )),
    }
    Ok(others)
}

/// The state without users and share groups.
pub(crate) async fn settings_and_rules(cluster: &Cluster) -> Result<ClusterState, ClientError> {
    let quotas = cluster.quotas().await?.into_iter();
    let mut others = ClusterState {
        rules: rules(cluster).await?,
        quotas: quotas.map(|(entity, values)| Quota { entity, values }).collect(),
        ..ClusterState::default()
    };
    let mut unread = Vec::new();
    for resource in resources(cluster).await? {
        let mut settings = Settings::new();
        for entry in cluster.configs(&resource, false).await? {
            let is_set = match resource.kind {
                ResourceKind::Broker => entry.source == OF_ALL_BROKERS,
                kind => entry.source.is_set(kind),
            };
            match entry.value {
                _ if !is_set => {}
                Some(value) if !OF_MACHINES.iter().any(|part| entry.name.contains(part)) => {
                    settings.insert(entry.name, value);
                }
                _ => unread.push(entry.name),
            }
        }
        if !settings.is_empty() {
            others.settings.push((resource.kind as i8, resource.name, settings));
        }
    }
    if !unread.is_empty() {
        let names = some_of(&unread);
        others.left_out.push(format!(
            "secrets and listener settings are not backed up: after a restore, set {names} again"
        ));
    }
    Ok(others)
}

pub(crate) async fn shares(cluster: &Cluster) -> Result<Shares, ClientError> {
    let (topics, mut shares) = (cluster.topics().await?, Shares::default());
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
            Some(ShareStart {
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

/// All brokers, and the groups and subscriptions that have settings.
async fn resources(cluster: &Cluster) -> Result<Vec<Resource>, ClientError> {
    let kinds = [ResourceKind::Group, ResourceKind::ClientMetrics];
    let request = ListConfigResourcesRequest::default().with_resource_types(kinds.map(|kind| kind as i8).to_vec());
    let ask = async || {
        let answer = cluster.any().await?.call(&request).await?;
        check(answer.error_code, || "settings".to_owned()).map(|()| answer)
    };
    let listed = cluster.retry(Effect::None, ask).await?.config_resources;
    let listed = listed.into_iter().filter_map(|it| {
        let kind = kinds.into_iter().find(|kind| *kind as i8 == it.resource_type)?;
        Some((kind, it.resource_name.to_string()))
    });
    let all = listed.chain([(ResourceKind::Broker, String::new())]);
    Ok(all.map(|(kind, name)| Resource { kind, name }).collect())
}

async fn rules(cluster: &Cluster) -> Result<Vec<Rule>, ClientError> {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let ask = async || {
        let answer = cluster.any().await?.call(&request).await?;
        if answer.error_code != SECURITY_DISABLED {
            check(answer.error_code, || "ACLs".to_owned())?;
        }
        Ok(answer.resources)
    };
    let mut rules = Vec::new();
    for resource in cluster.retry(Effect::None, ask).await? {
        rules.extend(resource.acls.iter().map(|acl| Rule {
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.to_string(),
            pattern_type: resource.pattern_type,
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            operation: acl.operation,
            permission_type: acl.permission_type,
        }));
    }
    Ok(rules)
}
