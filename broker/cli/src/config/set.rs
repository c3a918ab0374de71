//! `weir config set`, whose implementation `weir topic alter` shares.

use std::sync::Arc;

use clap::Args;
use node::metadata::record::ConfigRecord;
use serde::Serialize;

use super::impact::{self, PARTITIONER};
use super::{ResourceArgs, explain_config_error, unknown_setting_error};
use crate::cluster_args::{ClientArgs, ClusterArgs};
use crate::confirm::{confirm_on_terminal, warn};
use crate::error::{ToolError, bail};
use crate::name_value::NameValue;
use crate::output::{Cell, Page, Report, Table, is_interactive};
use client::Cluster;
use client::admin::{ConfigChange, Resource, ResourceKind};
use model::KeyPartitioner;

#[derive(Debug, Args)]
pub(super) struct SetArgs {
    /// Settings to change
    #[arg(value_name = "NAME=VALUE")]
    values: Vec<NameValue>,
    #[command(flatten)]
    changes: ChangeArgs,
    #[command(flatten)]
    resource: ResourceArgs,
    #[command(flatten)]
    client: ClientArgs,
}

/// Changes of settings.
#[derive(Debug, Args)]
pub(crate) struct ChangeArgs {
    /// Set a value; may be repeated
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<NameValue>,
    /// Revert a setting to its default; may be repeated
    #[arg(long, value_name = "NAME")]
    unset: Vec<String>,
    /// Add an item to a list setting; may be repeated
    #[arg(long, value_name = "NAME=VALUE")]
    append: Vec<NameValue>,
    /// Remove an item from a list setting; may be repeated
    #[arg(long, value_name = "NAME=VALUE")]
    subtract: Vec<NameValue>,
    /// Only validate the change
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation, even if the change deletes or hides records
    #[arg(long, short)]
    yes: bool,
}

impl ChangeArgs {
    fn changes(&self, values: &[NameValue]) -> Vec<ConfigChange> {
        let with =
            |make: fn(String, String) -> ConfigChange| move |it: &NameValue| make(it.name.clone(), it.value.clone());
        let mut changes: Vec<_> = values.iter().chain(&self.set).map(with(ConfigChange::Set)).collect();
        changes.extend(self.unset.iter().cloned().map(ConfigChange::Unset));
        changes.extend(self.append.iter().map(with(ConfigChange::Append)));
        changes.extend(self.subtract.iter().map(with(ConfigChange::Subtract)));
        changes
    }
}

#[derive(Debug, Serialize)]
struct ChangeReport {
    of: String,
    dry_run: bool,
    changes: Vec<Change>,
}

#[derive(Debug, Serialize)]
struct Change {
    name: String,
    operation: &'static str,
    value: Option<String>,
}

impl Report for ChangeReport {
    fn draw(&self, page: &mut Page) {
        let verb = if self.dry_run { "would be changed" } else { "changed" };
        page.line(Cell::good(format!("{} {verb}", self.of)));
        Table::of(&self.changes)
            .column("setting", |it| Cell::plain(&it.name))
            .column("operation", |it| Cell::plain(it.operation))
            .column("value", |it| Cell::or_dash(it.value.as_ref()))
            .draw(page);
    }
}

pub(super) async fn run(args: &SetArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    let resource = args.resource.existing_resource(&cluster).await?;
    apply_changes(&cluster, &args.client, &resource, &args.values, &args.changes).await
}

/// Rejects `--unset` of an unknown setting. Brokers accept it silently, which would hide a typo.
async fn reject_unknown_unsets(
    cluster: &Cluster,
    resource: &Resource,
    changes: &[ConfigChange],
) -> Result<(), ToolError> {
    let mut unset = changes.iter().filter(|it| matches!(it, ConfigChange::Unset(_)));
    // For other resource types, brokers list only the settings that are set.
    let lists_all = matches!(resource.kind, ResourceKind::Topic | ResourceKind::Broker) && !resource.name.is_empty();
    let Some(first) = unset.next().filter(|_| lists_all) else {
        return Ok(());
    };
    let entries = cluster.configs(resource, false).await?;
    let is_unknown = |change: &&ConfigChange| !entries.iter().any(|entry| entry.name == change.name());
    match std::iter::once(first).chain(unset).find(is_unknown) {
        Some(unknown) => Err(unknown_setting_error(resource, unknown.name(), &entries)),
        None => Ok(()),
    }
}

pub(crate) async fn apply_changes(
    cluster: &Arc<Cluster>,
    client: &ClientArgs,
    resource: &Resource,
    values: &[NameValue],
    args: &ChangeArgs,
) -> Result<(), ToolError> {
    let mut changes = args.changes(values);
    if changes.is_empty() {
        let message = "nothing to change: pass --set NAME=VALUE, --unset NAME, --append or --subtract";
        return Err(ToolError::usage(message));
    }
    reject_unknown_unsets(cluster, resource, &changes).await?;
    alter_after_confirmation(cluster, &client.cluster, resource, &mut changes, args.dry_run, args.yes).await?;
    let change = |change: ConfigChange| {
        let (name, operation, value) = match change {
            ConfigChange::Set(name, value) => (name, "set", Some(value)),
            ConfigChange::Unset(name) => (name, "unset", None),
            ConfigChange::Append(name, value) => (name, "append", Some(value)),
            ConfigChange::Subtract(name, value) => (name, "subtract", Some(value)),
        };
        let record = ConfigRecord {
            resource_type: resource.kind as i8,
            resource_name: String::new(),
            name,
            value: None,
        };
        // Hide secrets, because the output often ends up in deployment logs.
        let is_secret = weir_config::is_secret(&record);
        Change {
            name: record.name,
            operation,
            value: value.map(|value| if is_secret { "(hidden)".to_owned() } else { value }),
        }
    };
    client.show(&ChangeReport {
        of: resource.to_string(),
        dry_run: args.dry_run,
        changes: changes.into_iter().map(change).collect(),
    })
}

async fn alter(
    cluster: &Cluster,
    resource: &Resource,
    changes: &[ConfigChange],
    dry_run: bool,
) -> Result<(), ToolError> {
    let Err(problem) = cluster.alter_configs(resource, changes, dry_run).await else {
        return Ok(());
    };
    let given: Vec<_> = changes.iter().map(|it| (it.name(), it.value())).collect();
    Err(explain_config_error(cluster, resource, &given, problem).await)
}

/// Prints what the changes would delete or hide, asks for confirmation, and applies them. Adds the partitioner that a
/// new table needs.
pub(crate) async fn alter_after_confirmation(
    cluster: &Arc<Cluster>,
    cluster_args: &ClusterArgs,
    resource: &Resource,
    changes: &mut Vec<ConfigChange>,
    dry_run: bool,
    yes: bool,
) -> Result<(), ToolError> {
    if !changes.iter().any(|change| impact::is_risky(resource, change)) {
        return alter(cluster, resource, changes, dry_run).await;
    }
    // Validate first: a rejected change needs no impact check.
    alter(cluster, resource, changes, true).await?;
    let impact = impact::assess(cluster, cluster_args, resource, changes).await;
    if let Some(partitioner) = impact.partitioner {
        changes.push(ConfigChange::Set(PARTITIONER.to_owned(), partitioner.to_string()));
        warn(&format!(
            "the keys of {resource} are partitioned the way {} do it, so the table gets {PARTITIONER}={partitioner}\n  every producer must {}",
            partitioner.clients(),
            partitioner.producer_advice()
        ));
    }
    let is_fnv1a =
        |it: &ConfigChange| it.name() == PARTITIONER && it.value().trim().parse() == Ok(KeyPartitioner::Fnv1a);
    if changes.iter().any(is_fnv1a) {
        check_fnv1a_support(cluster, resource).await?;
    }
    impact.warnings.iter().for_each(|warning| warn(warning));
    if !impact.blockers.is_empty() && !yes && (dry_run || !is_interactive()) {
        bail!(
            "{}\nnothing was changed; to accept this, add --yes",
            impact.blockers.join("\n")
        );
    }
    impact.blockers.iter().for_each(|blocker| warn(blocker));
    let is_harmless = impact.warnings.is_empty() && impact.blockers.is_empty();
    confirm_on_terminal(yes || dry_run || is_harmless, &format!("Change {resource}?"))?;
    alter(cluster, resource, changes, dry_run).await
}

/// Fails unless every broker supports `kv.partitioner=fnv1a`, because an older one would silently use murmur2. Support
/// is detected from the broker's documentation of the setting.
async fn check_fnv1a_support(cluster: &Cluster, topic: &Resource) -> Result<(), ToolError> {
    for node in cluster.nodes().await {
        let entries = cluster.broker(node.id).await?.configs(topic, true).await?;
        let entry = entries.into_iter().find(|entry| entry.name == PARTITIONER);
        if !entry
            .and_then(|entry| entry.documentation)
            .is_some_and(|text| text.contains("fnv1a"))
        {
            bail!(
                "broker {} runs a release without {PARTITIONER}=fnv1a: upgrade all brokers first",
                node.id
            );
        }
    }
    Ok(())
}
