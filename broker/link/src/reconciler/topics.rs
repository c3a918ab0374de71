//! Plans the changes that make a local topic match its source topic. No I/O.

use client::admin::{ConfigChange, ConfigEntry, ConfigSource, NewTopic};
use node::metadata::image::Overrides;
use weir_settings::settings::checked_property;
use weir_settings::topic::{Effective, TopicKind};
use weir_settings::{Origin, Settings, Value, check_tiering, is_tiered_config, properties};

use crate::{Definition, Report, status, topic_settings};

/// Settings that determine which records are kept and accepted. They are mirrored even if they are broker defaults at
/// the source.
const ALWAYS_MIRRORED: [&str; 11] = [
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];
/// Settings whose names contain one of these concern a cluster's own replicas, disks or writers.
const NEVER_MIRRORED: [&str; 9] = [
    "min.insync.replicas",
    "unclean.leader.election",
    "replication.throttled",
    "write.caching",
    "local.retention.",
    "remote.",
    "weir.link",
    "weir.schema.registry",
    // A view is copied as a plain table.
    "weir.view",
];
/// Settings whose names contain one of these change atomically, because a partial change could delete records that the
/// source keeps.
const COUPLED_SETTINGS: [&str; 6] = [
    "cleanup.policy",
    "retention.",
    "compaction.",
    "remote.",
    "kv.",
    "weir.link",
];
/// Special values of retention settings.
const UNLIMITED_RETENTION: i64 = -1;
const SAME_AS_TOTAL_RETENTION: i64 = -2;

/// A topic of the source.
#[derive(Debug, Clone)]
pub(crate) struct SourceTopic {
    pub(crate) name: String,
    /// See [`topic_settings::source_identity`].
    pub(crate) origin: String,
    pub(crate) partitions: usize,
    pub(crate) replicas: usize,
    pub(crate) settings: Vec<ConfigEntry>,
}

/// The state of the destination cluster that planning needs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LocalCluster<'a> {
    pub(crate) settings: &'a Settings,
    /// Whether `settings` are those of a controller-only node, and so say nothing about the brokers' defaults.
    pub(crate) is_controller_only: bool,
    /// `default.replication.factor`.
    pub(crate) min_replicas: usize,
    pub(crate) brokers: usize,
    /// The nodes' reports. Only fetched while a taken-over topic awaits verification.
    pub(crate) reports: &'a [Report],
}

/// The changes to apply to one local topic.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) create: Option<NewTopic>,
    pub(crate) changes: Vec<ConfigChange>,
    pub(crate) grow_to: Option<i32>,
    /// Source settings that are invalid on this cluster.
    pub(crate) unsupported: Vec<String>,
}

/// `existing` is the local topic's partition count and settings, if it exists. The error says why the topic cannot be
/// mirrored.
pub(crate) fn plan_topic_changes(
    link: &Definition,
    source: &SourceTopic,
    existing: Option<(usize, &Overrides)>,
    local: LocalCluster<'_>,
) -> Result<Plan, String> {
    let mut plan = Plan::default();
    let mut wanted = target_settings(&source.settings, local, &mut plan.unsupported);
    let marked = [
        (topic_settings::LINK, &link.name),
        (topic_settings::SOURCE, &source.origin),
    ];
    let marked = marked.map(|(name, value)| (name.to_owned(), Some(value.clone())));
    let Some((partitions, settings)) = existing else {
        let replicas = (source.replicas.min(local.brokers)).max(local.min_replicas);
        let set = wanted.into_iter().chain(marked);
        plan.create = Some(NewTopic {
            name: source.name.clone(),
            partitions: Some(source.partitions as i32),
            replication_factor: i16::try_from(replicas).ok(),
            configs: set.filter_map(|(name, value)| Some((name, value?))).collect(),
        });
        return Ok(plan);
    };
    match settings.get(topic_settings::LINK) {
        Some(other) if *other != link.name => return Err(format!("link {other} already mirrors a topic of that name")),
        Some(_) => topic_settings::check_source_identity(settings, &source.origin)?,
        None if link.takes_over && partitions <= source.partitions => {
            let unproven = format!("{}{}", source.origin, topic_settings::UNVERIFIED_SUFFIX);
            let marks = [
                (topic_settings::LINK, link.name.clone()),
                (topic_settings::SOURCE, unproven),
            ];
            plan.changes = marks
                .map(|(name, value)| ConfigChange::Set(name.to_owned(), value))
                .into();
            return Ok(plan);
        }
        None if link.takes_over => {}
        None => {
            let advice = "delete it, exclude it, or turn it into a mirror with --take-over";
            return Err(format!("a topic of that name already exists on this cluster: {advice}"));
        }
    }
    if let Some(reason) = settings.get(topic_settings::STOPPED) {
        return Err(format!("{reason}: {}", topic_settings::RECREATE_ADVICE));
    }
    if partitions > source.partitions {
        return Err(format!(
            "the mirror has {partitions} partitions, more than the source: add partitions at the source, or {}",
            topic_settings::RECREATE_ADVICE
        ));
    }
    if topic_settings::is_unverified(settings) {
        // Do not apply the source's retention until the local records are verified to be the source's.
        if status::merged_progress(local.reports, &source.name).compared.len() < partitions {
            return Err("being compared with the source topic".to_owned());
        }
        wanted.extend(marked);
    }
    plan.grow_to = (partitions < source.partitions).then_some(source.partitions as i32);
    wanted.retain(|(name, value)| settings.get(name) != value.as_ref());
    wanted.extend(clamp_local_retention(&source.name, settings, &wanted, local.settings));
    let change = |(name, value)| match value {
        Some(value) => ConfigChange::Set(name, value),
        None => ConfigChange::Unset(name),
    };
    plan.changes = wanted.into_iter().map(change).collect();
    Ok(plan)
}

/// Splits a rejected set of changes into subsets that are safe to apply separately.
pub(crate) fn split_changes(changes: &[ConfigChange]) -> Vec<Vec<ConfigChange>> {
    let is_coupled = |change: &ConfigChange| COUPLED_SETTINGS.iter().any(|it| change.name().contains(it));
    let (coupled, others): (Vec<_>, Vec<_>) = changes.iter().cloned().partition(is_coupled);
    let parts = others.into_iter().map(|it| vec![it]).chain([coupled]);
    parts.filter(|it| (1..changes.len()).contains(&it.len())).collect()
}

/// Lowers a tiered mirror's local retention and upload lag to the source's retention, if `changes` are invalid without that.
fn clamp_local_retention(
    topic: &str,
    current: &Overrides,
    changes: &[(String, Option<String>)],
    broker: &Settings,
) -> Vec<(String, Option<String>)> {
    let (mut overrides, mut fitted) = (current.clone(), Vec::new());
    for (name, value) in changes {
        overrides.remove(name);
        overrides.extend(value.clone().map(|value| (name.clone(), value)));
    }
    if changes.is_empty() || !is_tiered_config(current) || check_tiering(broker, topic, &overrides, current).is_ok() {
        return fitted;
    }
    let values = Effective {
        broker,
        overrides: &overrides,
        kind: TopicKind::User,
    };
    let value = |name: &str| {
        properties::topic_property(name).map(|it| values.overridden(it).unwrap_or_else(|| values.inherited(it)))
    };
    let number = |name: &str| match value(name) {
        Some(Value::Int(number)) => number,
        _ => UNLIMITED_RETENTION,
    };
    let is_copy_disabled = value("remote.log.copy.disable") == Some(Value::Bool(true));
    for unit in ["ms", "bytes"] {
        let [total, local, lag] = ["retention", "local.retention", "remote.copy.lag"].map(|it| format!("{it}.{unit}"));
        let total = number(&total);
        let exceeds = |name| total != UNLIMITED_RETENTION && number(name) > total;
        if is_copy_disabled || (total != UNLIMITED_RETENTION && number(&local) == UNLIMITED_RETENTION) {
            fitted.push((local.clone(), Some(SAME_AS_TOTAL_RETENTION.to_string())));
        } else if exceeds(&local) {
            // An explicit limit, so that the disks do not fill if the source raises its retention again.
            fitted.push((local.clone(), Some(total.to_string())));
        }
        if exceeds(&lag) {
            fitted.push((lag.clone(), Some(total.to_string())));
        }
    }
    fitted
}

/// Returns the target value of each mirrored setting; `None` unsets it. Settings unknown to the source are left alone.
fn target_settings(
    source: &[ConfigEntry],
    local: LocalCluster<'_>,
    unsupported: &mut Vec<String>,
) -> Vec<(String, Option<String>)> {
    let unset = Effective {
        broker: local.settings,
        overrides: &Overrides::new(),
        kind: TopicKind::User,
    };
    let mut wanted = Vec::new();
    for entry in source
        .iter()
        .filter(|it| !NEVER_MIRRORED.iter().any(|own| it.name.contains(own)))
    {
        let (name, is_set) = (&entry.name, entry.source == ConfigSource::TOPIC);
        let Some(text) = entry
            .value
            .as_ref()
            .filter(|_| is_set || ALWAYS_MIRRORED.contains(&name.as_str()))
        else {
            wanted.push((name.clone(), None));
            continue;
        };
        let may_differ = properties::topic_property(name).and_then(|property| {
            let value = checked_property(property, name, text, &Origin::Request("topic")).ok()?;
            Some(local.is_controller_only || value != unset.inherited(property))
        });
        match may_differ {
            Some(may_differ) => wanted.push((name.clone(), (is_set || may_differ).then(|| text.clone()))),
            None => unsupported.push(format!("{name}={text}")),
        }
    }
    wanted
}
