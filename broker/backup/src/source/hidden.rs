//! Finds what ACLs hide from the backup's user. Listings omit such resources without an error, but a request by name is refused.
//!
//! Whether a name is allowed depends only on the ACL patterns that match it. So one name per pattern, and one that only the wildcard
//! matches, cover all names.

use std::collections::BTreeSet;

use client::{ClientError, Cluster, Effect};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{DescribeGroupsRequest, DescribeTransactionsRequest, GroupId, TransactionalId};

use crate::manifest::Acl;

const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const TRANSACTIONAL_ID: i8 = 5;
const PREFIXED: i8 = 4;
/// Completes a prefix to a name that no other ACL matches.
const PROBE_SUFFIX: &str = "weir-backup-probe";

/// Returns the patterns that the user may not describe, as `weir acl allow` takes them.
pub(super) async fn patterns(cluster: &Cluster, acls: &[Acl]) -> Result<Vec<String>, ClientError> {
    let (mut hidden, topics) = (Vec::new(), probes(acls, TOPIC));
    let mut report = |kind: &str, name: &str| {
        hidden.push(match name.strip_suffix(PROBE_SUFFIX) {
            Some(prefix) => format!("{kind}:{prefix}*"),
            None => format!("{kind}:{name}"),
        });
    };
    let names: Vec<&str> = topics.iter().map(String::as_str).collect();
    let groups = probes(acls, GROUP).into_iter().map(|it| GroupId(it.into()));
    let groups = DescribeGroupsRequest::default().with_groups(groups.collect());
    let ids = probes(acls, TRANSACTIONAL_ID)
        .into_iter()
        .map(|it| TransactionalId(it.into()));
    let ids = DescribeTransactionsRequest::default().with_transactional_ids(ids.collect());
    // Any broker will do: it authorizes a name before it checks that it is the coordinator.
    let attempt = async || {
        let (topics, broker) = (cluster.metadata(Some(&names), false).await?, cluster.any().await?);
        Ok((topics, broker.call(&groups).await?, broker.call(&ids).await?))
    };
    let (topics, groups, ids) = cluster.retry(Effect::None, attempt).await?;
    for topic in &topics.topics {
        if topic.error_code == ResponseError::TopicAuthorizationFailed.code() {
            report("topic", topic.name.as_ref().map_or("", |name| name.as_str()));
        }
    }
    for group in &groups.groups {
        if group.error_code == ResponseError::GroupAuthorizationFailed.code() {
            report("group", group.group_id.as_str());
        }
    }
    for id in &ids.transaction_states {
        if id.error_code == ResponseError::TransactionalIdAuthorizationFailed.code() {
            report("transactional-id", id.transactional_id.as_str());
        }
    }
    Ok(hidden)
}

fn probes(acls: &[Acl], resource_type: i8) -> BTreeSet<String> {
    let names = acls.iter().filter(|acl| acl.resource_type == resource_type);
    let names = names.map(|acl| match acl.resource_name.as_str() {
        prefix if acl.pattern_type == PREFIXED => format!("{prefix}{PROBE_SUFFIX}"),
        "*" => PROBE_SUFFIX.to_owned(),
        name => name.to_owned(),
    });
    names.chain([PROBE_SUFFIX.to_owned()]).collect()
}
