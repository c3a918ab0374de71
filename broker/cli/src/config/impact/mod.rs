//! What a config change would delete or hide, determined before it is made.
//!
//! The broker itself checks what `kv.enable`, `kv.ttl.ms` and `kv.columns` do to a table's rows. A check that fails here needs
//! confirmation like a loss: the user may have permission to alter a topic but not to read it.

mod columns;
mod retention;
mod tiers;

use std::sync::Arc;

use client::Cluster;
use client::admin::{ConfigChange, ConfigSource, Resource, ResourceKind, Topic};
use files::Settings;
use weir_config::properties::topic_property;
use weir_settings::topic::synonyms_of;

use crate::cluster_args::ClusterArgs;
use crate::error::ToolError;
use crate::remote::report::TIERING_SETTING;
pub(crate) use retention::record_count;

/// The topic settings that affect which records are deleted or hidden, or how they are read.
const RISKY_SETTINGS: [&str; 8] = [
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "min.compaction.lag.ms",
    model::columns::SETTING,
    "kv.enable",
    "kv.ttl.ms",
    TIERING_SETTING,
];

/// The consequences of a change.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Impact {
    /// Effects that lose no data.
    pub(super) warnings: Vec<String>,
    /// Data loss, which the user must confirm.
    pub(super) blockers: Vec<String>,
}

/// Whether a change could delete or hide records.
pub(super) fn is_risky(resource: &Resource, change: &ConfigChange) -> bool {
    affected_risky_setting(resource, change).is_some()
}

/// Returns the risky topic setting that a change affects, directly or through a broker default.
fn affected_risky_setting(resource: &Resource, change: &ConfigChange) -> Option<&'static str> {
    RISKY_SETTINGS.into_iter().find(|name| match resource.kind {
        ResourceKind::Topic => *name == change.name(),
        ResourceKind::Broker => synonyms_of(name).iter().any(|synonym| synonym.name == change.name()),
        _ => false,
    })
}

/// Determines the impact of changes that the broker has already validated.
pub(super) async fn assess(
    cluster: &Arc<Cluster>,
    args: &ClusterArgs,
    resource: &Resource,
    changes: &[ConfigChange],
) -> Impact {
    let mut impact = Impact::default();
    let assessed = async {
        let changes = as_topic_changes(cluster, resource, changes).await?;
        let is_default = resource.kind == ResourceKind::Broker;
        let topics = match is_default {
            true => cluster.topics().await?,
            false => vec![cluster.topic(&resource.name).await?],
        };
        for topic in topics.iter().filter(|topic| !(is_default && topic.is_internal)) {
            if let Err(problem) = assess_topic(cluster, args, topic, &changes, is_default, &mut impact).await
                && !(is_default && cluster.is_deleted(&topic.name, topic.id).await)
            {
                impact
                    .blockers
                    .push(check_failed_warning(&format!("topic {}", topic.name), problem));
            }
        }
        Ok(())
    };
    if let Err(problem) = assessed.await {
        impact
            .blockers
            .push(check_failed_warning(&resource.to_string(), problem));
    }
    impact
}

/// The warning for a check that failed.
pub(crate) fn check_failed_warning(subject: &str, problem: ToolError) -> String {
    let reason = problem.reason();
    format!("cannot check whether this change deletes or hides records of {subject}: {reason}")
}

/// `is_default`: the changes are to the brokers' defaults, so the topic's own settings override them.
async fn assess_topic(
    cluster: &Arc<Cluster>,
    args: &ClusterArgs,
    topic: &Topic,
    changes: &[ConfigChange],
    is_default: bool,
    impact: &mut Impact,
) -> Result<(), ToolError> {
    let resource = Resource::topic(&topic.name);
    let entries = cluster.configs(&resource, false).await?;
    let is_overridden = |name: &str| {
        entries
            .iter()
            .any(|it| it.name == name && it.source == ConfigSource::TOPIC)
    };
    let values = entries
        .iter()
        .filter_map(|it| Some((it.name.clone(), it.value.clone()?)));
    let before: Settings = values.collect();
    let mut after = before.clone();
    for change in changes.iter().filter(|it| !(is_default && is_overridden(it.name()))) {
        apply(change, &mut after);
    }
    columns::assess(cluster, args, &topic.name, &before, &after, impact).await;
    tiers::assess(cluster, args, topic, &before, &after, impact).await;
    retention::assess(cluster, args, topic, &before, &after, &mut impact.blockers).await
}

/// Returns the risky changes under their topic-level names. Each unset is replaced by the value that would then apply.
async fn as_topic_changes(
    cluster: &Cluster,
    resource: &Resource,
    changes: &[ConfigChange],
) -> Result<Vec<ConfigChange>, ToolError> {
    let mut resolved = Vec::new();
    for change in changes {
        let Some(name) = affected_risky_setting(resource, change) else {
            continue;
        };
        let (owned, value) = (name.to_owned(), change.value().to_owned());
        resolved.push(match change {
            ConfigChange::Set(..) => ConfigChange::Set(owned, value),
            ConfigChange::Append(..) => ConfigChange::Append(owned, value),
            ConfigChange::Subtract(..) => ConfigChange::Subtract(owned, value),
            ConfigChange::Unset(_) => ConfigChange::Set(owned, inherited_value(cluster, resource, name).await?),
        });
    }
    Ok(resolved)
}

/// The value of a topic setting once this resource no longer overrides it.
async fn inherited_value(cluster: &Cluster, resource: &Resource, name: &str) -> Result<String, ToolError> {
    const THIS_BROKER: ConfigSource = ConfigSource(2);
    const ALL_BROKERS: ConfigSource = ConfigSource(3);
    cluster.metadata(Some(&[]), false).await?;
    let any_broker = cluster.nodes().await.first().map(|node| node.id.to_string());
    let (broker, removed) = match resource.kind {
        ResourceKind::Broker if resource.name.is_empty() => (any_broker, ALL_BROKERS),
        ResourceKind::Broker => (Some(resource.name.clone()), THIS_BROKER),
        _ => (any_broker, ConfigSource::TOPIC),
    };
    let broker = Resource::broker(broker.unwrap_or_default());
    for synonym in synonyms_of(name) {
        let configured = cluster.config_synonyms(&broker, synonym.name).await?.into_iter();
        let mut remaining = configured.filter(|it| it.name == synonym.name && it.source != removed);
        if let Some(value) = remaining.find_map(|it| it.value) {
            let scaled = value
                .parse()
                .map(|number: i64| number.saturating_mul(synonym.unit).max(-1));
            return Ok(scaled.map_or(value, |number| number.to_string()));
        }
    }
    let default = topic_property(name).and_then(|property| property.default_value().to_text());
    Ok(default.unwrap_or_default())
}

fn apply(change: &ConfigChange, settings: &mut Settings) {
    let value = settings.entry(change.name().to_owned()).or_default();
    *value = match change {
        ConfigChange::Append(_, added) => format!("{value},{added}"),
        ConfigChange::Subtract(_, removed) => {
            let kept = split_list(value).filter(|item| split_list(removed).all(|removed| removed != *item));
            kept.collect::<Vec<_>>().join(",")
        }
        _ => change.value().trim().to_owned(),
    };
}

fn split_list(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim)
}

/// Whether a setting is this word, or is a list that contains it.
fn has_value(settings: &Settings, name: &str, word: &str) -> bool {
    let value = settings.get(name);
    value.is_some_and(|value| split_list(value).any(|item| item.eq_ignore_ascii_case(word)))
}

/// The value of a limit; `None` if it is negative, which means unlimited.
fn limit_setting(settings: &Settings, name: &str) -> Option<i64> {
    settings.get(name)?.parse().ok().filter(|limit| *limit >= 0)
}

/// The new limit, if it is lower than the old one.
fn lowered_limit(before: Option<i64>, after: Option<i64>) -> Option<i64> {
    after.filter(|after| before.is_none_or(|before| *after < before))
}
