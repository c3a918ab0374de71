//! `weir link create` and `weir link alter`.

use std::path::PathBuf;

use clap::Args;
use client::admin::ConfigChange;
use link::definition::{self, is_of_security};

use super::report::LinkConfig;
use super::{NamedLinkArgs, delete, fresh_status, setting_names};
use crate::cluster_args::parse_address;
use crate::command_config::read_properties;
use crate::error::{ToolError, bail};
use crate::quota::parse_byte_rate;
use weir_config::HostPort;

/// Arguments of `weir link create`.
#[derive(Debug, Args)]
#[command(mut_arg("bootstrap", |it| it.required(true)), mut_arg("topics", |it| it.required(true)))]
pub(super) struct CreateArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    #[command(flatten)]
    named: NamedLinkArgs,
}

/// Arguments of `weir link alter`.
#[derive(Debug, Args)]
pub(super) struct AlterArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    #[command(flatten)]
    named: NamedLinkArgs,
}

#[derive(Debug, Args)]
struct SettingsArgs {
    /// Bootstrap brokers of the source cluster, as reachable from this cluster's nodes
    #[arg(long, value_delimiter = ',', value_name = "HOST:PORT", value_parser = parse_address)]
    bootstrap: Vec<HostPort>,
    /// Topics to mirror: names or patterns with *; a leading ! excludes
    #[arg(long, value_delimiter = ',', value_name = "PATTERN")]
    topics: Vec<String>,
    /// Groups whose offsets in these topics are mirrored, in the same syntax [default: none]
    #[arg(long, value_delimiter = ',', value_name = "PATTERN")]
    groups: Vec<String>,
    /// Kafka client properties file for TLS and SASL at the source; files that it refers to are read on each node
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    /// Maximum bytes per second that each broker fetches, such as 50MB; 0 for no limit [default: 0]
    #[arg(long, value_name = "BYTES", value_parser = parse_byte_rate)]
    max_rate: Option<u64>,
    /// Mirror the source's ACLs for these topics and groups [default: true]
    #[arg(long, value_name = "BOOL")]
    acls: Option<bool>,
    /// Take over existing topics of the same name: they become read-only, and continue as mirrors if their records match the source's
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    take_over: Option<bool>,
}

impl SettingsArgs {
    /// Converts the options to config changes. `present` names the link's existing settings.
    fn changes(&self, present: &[String]) -> Result<Vec<ConfigChange>, ToolError> {
        let list = |items: &[String]| (!items.is_empty()).then(|| items.join(","));
        let bootstrap: Vec<_> = self.bootstrap.iter().map(HostPort::to_string).collect();
        let given = [
            (definition::BOOTSTRAP, list(&bootstrap)),
            (definition::TOPICS, list(&self.topics)),
            (definition::GROUPS, list(&self.groups)),
            (definition::ACLS, self.acls.map(|it| it.to_string())),
            (definition::TAKE_OVER, self.take_over.map(|it| it.to_string())),
        ];
        let set = |(name, value): (&str, Option<String>)| Some(ConfigChange::Set(name.to_owned(), value?));
        let mut changes: Vec<_> = given.into_iter().filter_map(set).collect();
        changes.extend(self.max_rate.map(|rate| match rate {
            0 => ConfigChange::Unset(definition::MAX_RATE.to_owned()),
            rate => ConfigChange::Set(definition::MAX_RATE.to_owned(), rate.to_string()),
        }));
        if let Some(file) = &self.source_config {
            let properties = read_properties(file)?;
            let security = properties.iter().filter(|(name, _)| is_of_security(name));
            changes.extend(security.map(|(name, value)| ConfigChange::Set(name.to_owned(), value.to_owned())));
            let removed = present
                .iter()
                .filter(|name| is_of_security(name) && properties.exact(name).is_none());
            changes.extend(removed.cloned().map(ConfigChange::Unset));
        }
        Ok(changes)
    }
}

/// Creates a link, and deletes it again if its source is unreachable.
pub(super) async fn create(CreateArgs { settings, named }: &CreateArgs) -> Result<(), ToolError> {
    let (name, changes) = (&named.name, settings.changes(&[])?);
    let cluster = named.client.connect().await?;
    if link::names(&cluster).await?.contains(name) {
        bail!("link {name} already exists\n  change it with `weir link alter {name}`, or choose another name");
    }
    cluster.alter_configs(&link::resource(name), &changes, false).await?;
    let status = fresh_status(&cluster, name, cluster.timeout()).await?;
    if let Some(failure) = &status.failure
        && delete(&cluster, name).await.is_ok()
    {
        bail!(
            "{failure}\n  no link was created: the brokers connect to --bootstrap with the TLS and SASL settings of --source-config"
        );
    }
    named.show(&cluster, status).await
}

pub(super) async fn alter(AlterArgs { settings, named }: &AlterArgs) -> Result<(), ToolError> {
    let (name, cluster) = (&named.name, named.connect().await?);
    let changes = settings.changes(&setting_names(&cluster, name).await?)?;
    if changes.is_empty() {
        return Err(ToolError::usage(
            "nothing to change: pass an option such as --max-rate 50MB",
        ));
    }
    if LinkConfig::fetch(&cluster, name).await?.promoted {
        bail!("link {name} is promoted and no longer mirrors anything: create a new link");
    }
    cluster.alter_configs(&link::resource(name), &changes, false).await?;
    named
        .show(&cluster, fresh_status(&cluster, name, cluster.timeout()).await?)
        .await
}
