//! Access rules: those of the source that are about the link's names are made here, and go when they go there.
//!
//! Invariant: only a rule that the link has made is removed. It is noted in the link's settings before it is made, until after it has gone.

use std::collections::BTreeSet;

use client::admin::ConfigChange;
use client::{ClientError, Cluster, ErrorCode};
use node::metadata::image::{Overrides, ResourceType as Configured};
use security::acl::{Operation, Permission, ResourceType, Rule};

use crate::Definition;
use crate::definition::COPIED_RULE;
use crate::links::Link;
use crate::report::{Survey, resource};

/// So many rules are made, or removed, by one change of the metadata.
const AT_A_TIME: usize = 1_000;

/// What is to be done. Nobody may do more in between than before or after: rules that deny are made first, and removed last.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) create: Vec<Rule>,
    pub(crate) delete: Vec<Rule>,
    /// Notes of rules that are wanted no more.
    pub(crate) forget: Vec<String>,
    pub(crate) followed: usize,
    /// Rules on the source's cluster, users and tokens.
    pub(crate) left_out: usize,
}

/// The name under which a rule is noted.
pub(crate) fn note_of(rule: &Rule) -> String {
    let words = [
        rule.permission.name(),
        rule.operation.name(),
        rule.resource.name(),
        rule.pattern.name(),
    ];
    let fields = (words.join(" "), &rule.name, &rule.principal, &rule.host);
    format!("{COPIED_RULE}{}", serde_json::json!(fields))
}

/// The plan for a link with these settings. Pure.
pub(crate) fn plan(link: &Definition, settings: &Overrides, theirs: &[Rule], ours: &[Rule]) -> Plan {
    let mut plan = Plan::default();
    let is_wanted = |rule: &&Rule| match rule.resource {
        ResourceType::Topic => link.topics.meets(rule),
        ResourceType::Group => link.groups.meets(rule),
        ResourceType::TransactionalId => true,
        ResourceType::Cluster if rule.operation == Operation::IdempotentWrite => true,
        _ => {
            plan.left_out += 1;
            false
        }
    };
    let wanted: BTreeSet<&Rule> = theirs.iter().filter(is_wanted).collect();
    let notes: BTreeSet<String> = wanted.iter().map(|rule| note_of(rule)).collect();
    let is_over = |note: &String| note.starts_with(COPIED_RULE) && settings.contains_key(note) && !notes.contains(note);
    plan.followed = wanted.len();
    plan.forget = settings.keys().filter(|note| is_over(note)).cloned().collect();
    plan.delete = ours.iter().filter(|rule| is_over(&note_of(rule))).cloned().collect();
    plan.create = wanted.difference(&ours.iter().collect()).copied().cloned().collect();
    plan.create.sort_by_key(|rule| rule.permission == Permission::Allow);
    plan.delete.sort_by_key(|rule| rule.permission == Permission::Deny);
    plan
}

/// One round.
pub(super) async fn follow(
    link: &Link,
    (source, here): (&Cluster, &Cluster),
    survey: &mut Survey,
) -> Result<(), ClientError> {
    let Some(theirs) = rules_of(source).await? else {
        return Ok(());
    };
    let (ours, name) = (rules_of(here).await?, &link.definition.name);
    let image = std::sync::Arc::clone(&link.node.image());
    let settings = image.overrides(Configured::Link, name);
    // One that another link has made is noted by both, and goes with the last of them.
    let is_anothers = |rule: &Rule| {
        let note = note_of(rule);
        (image.resources(Configured::Link)).any(|(other, noted)| other != name && noted.contains_key(&note))
    };
    let is_to_note = |rule: &&Rule| is_anothers(rule) && !settings.contains_key(&note_of(rule));
    let there: Vec<Rule> = ours
        .iter()
        .flatten()
        .filter(|rule| !is_to_note(rule))
        .cloned()
        .collect();
    let mut plan = plan(&link.definition, settings, &theirs, &there);
    plan.delete.retain(|rule| !is_anothers(rule));
    if ours.is_none() {
        let (count, advice) = (
            plan.followed,
            "set authorizer.class.name, or skip them with --acls false",
        );
        let open = format!("the source has {count} ACLs, but this cluster has no authorizer: {advice}");
        survey.obstacles.extend((count > 0).then_some(open));
        return Ok(());
    }
    let create = async {
        for rules in plan.create.chunks(AT_A_TIME) {
            let notes = rules.iter().map(|rule| ConfigChange::Set(note_of(rule), String::new()));
            here.alter_configs(&resource(name), &notes.collect::<Vec<_>>(), false)
                .await?;
            here.create_rules(rules).await?;
        }
        Ok::<_, ClientError>(())
    };
    let created = create.await;
    // A permission is revoked even if new rules were refused.
    plan.delete
        .retain(|rule| created.is_ok() || rule.permission == Permission::Allow);
    here.delete_rules(&plan.delete).await?;
    created?;
    for notes in plan.forget.chunks(AT_A_TIME) {
        let notes: Vec<_> = notes.iter().cloned().map(ConfigChange::Unset).collect();
        here.alter_configs(&resource(name), &notes, false).await?;
    }
    survey.rules = plan.followed;
    let left_out = format!(
        "{} ACLs on the source's cluster resource, users or tokens are not mirrored",
        plan.left_out
    );
    survey.differences.extend((plan.left_out > 0).then_some(left_out));
    Ok(())
}

/// `None` where it has no authorizer.
async fn rules_of(cluster: &Cluster) -> Result<Option<Vec<Rule>>, ClientError> {
    match cluster.rules().await {
        Err(problem) if problem.code() == Some(ErrorCode::SECURITY_DISABLED) => Ok(None),
        answer => answer.map(Some),
    }
}
