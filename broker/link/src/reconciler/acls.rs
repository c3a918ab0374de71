//! Mirrors the source's ACLs that apply to the link's topics and groups, including their deletion.
//!
//! Invariant: only ACLs that the link created are deleted. Each is tracked in the link's settings from before its
//! creation until after its deletion.

use std::collections::BTreeSet;

use client::admin::ConfigChange;
use client::{ClientError, Cluster, ErrorCode};
use node::metadata::image::{Overrides, ResourceType as Configured};
use security::acl::{Operation, Permission, ResourceType, Rule};

use crate::Definition;
use crate::definition::COPIED_RULE;
use crate::links::Link;
use crate::report::{Comparison, resource};

/// Maximum number of ACLs per metadata change.
const ACL_BATCH_SIZE: usize = 1_000;

/// The ACL changes of one round. Deny ACLs are created first and deleted last, so that no intermediate state grants
/// extra access.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) create: Vec<Rule>,
    pub(crate) delete: Vec<Rule>,
    /// The tracking keys of ACLs that are no longer mirrored.
    pub(crate) stale_keys: Vec<String>,
    pub(crate) mirrored: usize,
    /// Number of source ACLs on the cluster, users or tokens, which are not mirrored.
    pub(crate) skipped: usize,
}

/// The name of the link setting that tracks an ACL.
pub(crate) fn tracking_key(rule: &Rule) -> String {
    let words = [
        rule.permission.name(),
        rule.operation.name(),
        rule.resource.name(),
        rule.pattern.name(),
    ];
    let fields = (words.join(" "), &rule.name, &rule.principal, &rule.host);
    format!("{COPIED_RULE}{}", serde_json::json!(fields))
}

/// Computes the changes from both clusters' ACLs and the link's tracking keys. No I/O.
pub(crate) fn plan(link: &Definition, settings: &Overrides, source: &[Rule], local: &[Rule]) -> Plan {
    let mut plan = Plan::default();
    let is_wanted = |rule: &&Rule| match rule.resource {
        ResourceType::Topic => link.topics.overlaps_acl(rule),
        ResourceType::Group => link.groups.overlaps_acl(rule),
        ResourceType::TransactionalId => true,
        ResourceType::Cluster if rule.operation == Operation::IdempotentWrite => true,
        _ => {
            plan.skipped += 1;
            false
        }
    };
    let wanted: BTreeSet<&Rule> = source.iter().filter(is_wanted).collect();
    let keys: BTreeSet<String> = wanted.iter().map(|rule| tracking_key(rule)).collect();
    let is_stale = |key: &String| key.starts_with(COPIED_RULE) && settings.contains_key(key) && !keys.contains(key);
    plan.mirrored = wanted.len();
    plan.stale_keys = settings.keys().filter(|key| is_stale(key)).cloned().collect();
    plan.delete = local
        .iter()
        .filter(|rule| is_stale(&tracking_key(rule)))
        .cloned()
        .collect();
    plan.create = wanted.difference(&local.iter().collect()).copied().cloned().collect();
    plan.create.sort_by_key(|rule| rule.permission == Permission::Allow);
    plan.delete.sort_by_key(|rule| rule.permission == Permission::Deny);
    plan
}

/// Runs one round of ACL synchronization.
pub(super) async fn sync(
    link: &Link,
    (source, local): (&Cluster, &Cluster),
    result: &mut Comparison,
) -> Result<(), ClientError> {
    let Some(source_acls) = list_acls(source).await? else {
        return Ok(());
    };
    let (local_acls, name) = (list_acls(local).await?, &link.definition.name);
    let image = std::sync::Arc::clone(&link.node.image());
    let settings = image.overrides(Configured::Link, name);
    // An ACL that another link created is tracked by both, and deleted when the last of them drops it.
    let is_shared = |rule: &Rule| {
        let key = tracking_key(rule);
        (image.resources(Configured::Link)).any(|(other, noted)| other != name && noted.contains_key(&key))
    };
    let needs_tracking = |rule: &&Rule| is_shared(rule) && !settings.contains_key(&tracking_key(rule));
    let existing: Vec<Rule> = local_acls
        .iter()
        .flatten()
        .filter(|rule| !needs_tracking(rule))
        .cloned()
        .collect();
    let mut plan = plan(&link.definition, settings, &source_acls, &existing);
    plan.delete.retain(|rule| !is_shared(rule));
    if local_acls.is_none() {
        let (count, advice) = (
            plan.mirrored,
            "set authorizer.class.name, or skip them with --acls false",
        );
        let open = format!("the source has {count} ACLs, but this cluster has no authorizer: {advice}");
        result.obstacles.extend((count > 0).then_some(open));
        return Ok(());
    }
    let create = async {
        for rules in plan.create.chunks(ACL_BATCH_SIZE) {
            let keys = rules
                .iter()
                .map(|rule| ConfigChange::Set(tracking_key(rule), String::new()));
            local
                .alter_configs(&resource(name), &keys.collect::<Vec<_>>(), false)
                .await?;
            local.create_rules(rules).await?;
        }
        Ok::<_, ClientError>(())
    };
    let created = create.await;
    // Revoke permissions even if creating the new ACLs failed.
    plan.delete
        .retain(|rule| created.is_ok() || rule.permission == Permission::Allow);
    local.delete_rules(&plan.delete).await?;
    created?;
    for keys in plan.stale_keys.chunks(ACL_BATCH_SIZE) {
        let keys: Vec<_> = keys.iter().cloned().map(ConfigChange::Unset).collect();
        local.alter_configs(&resource(name), &keys, false).await?;
    }
    result.rules = plan.mirrored;
    let skipped = format!(
        "{} ACLs on the source's cluster resource, users or tokens are not mirrored",
        plan.skipped
    );
    result.differences.extend((plan.skipped > 0).then_some(skipped));
    Ok(())
}

/// Returns `None` if the cluster has no authorizer.
async fn list_acls(cluster: &Cluster) -> Result<Option<Vec<Rule>>, ClientError> {
    match cluster.rules().await {
        Err(problem) if problem.code() == Some(ErrorCode::SECURITY_DISABLED) => Ok(None),
        result => result.map(Some),
    }
}
