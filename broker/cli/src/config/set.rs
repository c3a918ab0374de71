//! `weir config set`, whose implementation `weir topic alter` shares.

use std::sync::Arc;

use clap::Args;
use node::metadata::record::ConfigRecord;
use serde::Serialize;

use super::impact;
use super::{ResourceArgs, explain_config_error, unknown_setting_error};
use crate::cluster_args::{ClientArgs, ClusterArgs, topic_setting};
use crate::confirm::{confirm, warn};
use crate::error::{ToolError, bail};
use crate::name_value::NameValue;
use crate::output::{Cell, Page, Report, Table, is_interactive};
use client::admin::{ConfigChange, Resource, ResourceKind};
use client::{ClientError, Cluster, ErrorCode};

const PARTITIONER: &str = "kv.partitioner";
/// Tells the broker to apply a change that hides or deletes rows, or that rows do not fit.
pub(crate) const ACCEPT_LOSS: &str = "kv.accept.loss";
/// The broker refuses a change because it would hide or delete rows.
const POLICY_VIOLATION: ErrorCode = ErrorCode(44);
/// The broker has checked only a part of the rows so far.
const OPERATION_NOT_ATTEMPTED: ErrorCode = ErrorCode(55);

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
    /// Confirm a change that deletes or hides records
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

/// Sends the changes, and repeats them until the broker has checked all rows.
pub(crate) async fn send_changes(
    cluster: &Cluster,
    resource: &Resource,
    changes: &[ConfigChange],
    dry_run: bool,
) -> Result<(), ClientError> {
    loop {
        match cluster.alter_configs(resource, changes, dry_run).await {
            Err(problem) if problem.code() == Some(OPERATION_NOT_ATTEMPTED) => {}
            result => return result,
        }
    }
}

async fn explain(cluster: &Cluster, resource: &Resource, changes: &[ConfigChange], problem: ClientError) -> ToolError {
    let given = changes.iter().map(|it| (it.name(), it.value()));
    let given: Vec<_> = given.filter(|(name, _)| *name != ACCEPT_LOSS).collect();
    explain_config_error(cluster, resource, &given, problem).await
}

async fn alter(
    cluster: &Cluster,
    resource: &Resource,
    changes: &[ConfigChange],
    dry_run: bool,
) -> Result<(), ToolError> {
    match send_changes(cluster, resource, changes, dry_run).await {
        Ok(()) => Ok(()),
        Err(problem) => Err(explain(cluster, resource, changes, problem).await),
    }
}

/// Applies the changes. If they would delete or hide records, prints which, and requires confirmation. Adds the partitioner that the
/// broker has chosen for a new table to `changes`.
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
    let names = |name: &str| changes.iter().any(|it| it.name() == name);
    let mut accepting = changes.clone();
    if names("kv.enable") || names("kv.ttl.ms") || names(model::columns::SETTING) {
        accepting.push(ConfigChange::Set(ACCEPT_LOSS.to_owned(), "true".to_owned()));
    }
    let may_get_partitioner = names("kv.enable") && !names(PARTITIONER);
    let partitioner = async || match may_get_partitioner {
        true => topic_setting(cluster, &resource.name, PARTITIONER).await.ok().flatten(),
        false => None,
    };
    // Validate first: a rejected change needs no impact check.
    alter(cluster, resource, &accepting, true).await?;
    let old_partitioner = partitioner().await;
    let mut impact = impact::assess(cluster, cluster_args, resource, changes).await;
    impact.warnings.iter().for_each(|warning| warn(warning));
    let mut confirmed = &*changes;
    match send_changes(cluster, resource, changes, dry_run || !impact.blockers.is_empty()).await {
        Ok(()) => {}
        Err(ClientError::Refused {
            code: POLICY_VIOLATION,
            message: Some(loss),
            ..
        }) => {
            // Here the way to accept the loss is --yes.
            let loss = loss.trim_start_matches("Nothing was changed: ");
            impact
                .blockers
                .extend(loss.split(". To accept that").next().map(str::to_owned));
            confirmed = &accepting;
        }
        Err(problem) => return Err(explain(cluster, resource, changes, problem).await),
    }
    if !impact.blockers.is_empty() {
        confirm_loss(&impact.blockers, &format!("Change {resource}?"), yes, dry_run)?;
        alter(cluster, resource, confirmed, dry_run).await?;
    }
    if let Some(new) = partitioner().await.filter(|new| Some(new) != old_partitioner.as_ref()) {
        changes.push(ConfigChange::Set(PARTITIONER.to_owned(), new));
    }
    Ok(())
}

/// Requires `--yes` or an answer on a terminal. A dry run fails where a script would.
pub(crate) fn confirm_loss(losses: &[String], question: &str, yes: bool, dry_run: bool) -> Result<(), ToolError> {
    if !yes && (dry_run || !is_interactive()) {
        bail!("{}\nnothing was changed; to accept this, add --yes", losses.join("\n"));
    }
    losses.iter().for_each(|loss| warn(loss));
    confirm(yes, question)
}
