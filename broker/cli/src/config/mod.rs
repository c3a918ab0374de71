//! `weir config …`: settings of topics, brokers, groups.

mod get;
pub(super) mod impact;
mod list;
mod set;

use clap::{ArgGroup, Args, Subcommand};
use clap_complete::ArgValueCompleter;
use weir_settings::hint::of_value;
use weir_settings::keeps_unit;

use super::cluster_args::existing_topic;
use super::dynamic_completion;
use super::error::{ToolError, did_you_mean, failed};
use client::admin::{ConfigEntry, Resource, ResourceKind};
use client::{ClientError, Cluster, ErrorCode};
pub(super) use set::{ACCEPT_LOSS, ChangeArgs, alter_after_confirmation, apply_changes, confirm_loss, send_changes};
use weir_config::properties::{broker_properties, find_broker_name, topic_properties};

/// Arguments of `weir config`.
#[derive(Debug, Args)]
pub struct ConfigArgs {
    #[command(subcommand)]
    command: ConfigCommand,
}

#[derive(Debug, Subcommand)]
enum ConfigCommand {
    /// List overridden settings, or all settings
    List(list::ListArgs),
    /// Print the value of one setting
    Get(get::GetArgs),
    /// Change settings
    Set(set::SetArgs),
}

pub(super) async fn run(args: &ConfigArgs) -> Result<(), ToolError> {
    match &args.command {
        ConfigCommand::List(args) => list::run(args).await,
        ConfigCommand::Get(args) => get::run(args).await,
        ConfigCommand::Set(args) => set::run(args).await,
    }
}

/// Selects the resource whose settings are read or changed.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("whose").required(true)))]
pub(super) struct ResourceArgs {
    /// Settings of this topic
    #[arg(long, group = "whose", value_name = "NAME", add = ArgValueCompleter::new(dynamic_completion::topics))]
    topic: Option<String>,
    /// Settings of the broker with this id
    #[arg(long, group = "whose", value_name = "ID")]
    broker: Option<i32>,
    /// Cluster-wide defaults for all brokers
    #[arg(long, group = "whose")]
    all_brokers: bool,
    /// Settings of this consumer group
    #[arg(long, group = "whose", value_name = "NAME", add = ArgValueCompleter::new(dynamic_completion::groups))]
    group: Option<String>,
    /// Log levels of the broker with this id
    #[arg(long, group = "whose", value_name = "ID")]
    loggers: Option<i32>,
    /// Settings of this client metrics subscription
    #[arg(long, group = "whose", value_name = "NAME")]
    client_metrics: Option<String>,
}

impl ResourceArgs {
    fn resource(&self) -> Resource {
        let id = |id: &Option<i32>| id.map(|id| id.to_string());
        let given = [
            (ResourceKind::Topic, self.topic.clone()),
            (ResourceKind::Broker, id(&self.broker)),
            (ResourceKind::Group, self.group.clone()),
            (ResourceKind::BrokerLogger, id(&self.loggers)),
            (ResourceKind::ClientMetrics, self.client_metrics.clone()),
        ];
        let mut given = given
            .into_iter()
            .filter_map(|(kind, name)| Some(Resource { kind, name: name? }));
        given.next().unwrap_or(Resource::broker(""))
    }

    /// The selected resource. A topic must exist.
    async fn existing_resource(&self, cluster: &Cluster) -> Result<Resource, ToolError> {
        if let Some(topic) = &self.topic {
            existing_topic(cluster, topic).await?;
        }
        Ok(self.resource())
    }
}

/// Returns the command-line option that selects the resource, with a leading space.
fn resource_flag(resource: &Resource) -> String {
    let name = match resource.kind {
        ResourceKind::Broker if resource.name.is_empty() => return " --all-brokers".to_owned(),
        ResourceKind::Broker => "broker",
        ResourceKind::Topic => "topic",
        ResourceKind::BrokerLogger => "loggers",
        ResourceKind::ClientMetrics => "client-metrics",
        ResourceKind::Group => "group",
        ResourceKind::Link => unreachable!("links are configured by `weir link`"),
    };
    format!(" --{name} {}", resource.name)
}

/// Suggests a similar setting name with the same unit.
fn suggest_setting<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> String {
    did_you_mean(name, known.filter(|known| keeps_unit(name, known)))
}

/// Builds the error for an unknown setting, with a suggestion.
fn unknown_setting_error(resource: &Resource, name: &str, entries: &[ConfigEntry]) -> ToolError {
    let near = suggest_setting(name, entries.iter().map(|entry| entry.name.as_str()));
    let option = resource_flag(resource);
    failed!("{resource} has no setting {name}{near}\n  list the settings with `weir config list --all{option}`")
}

/// All topic settings are writable. Weir reports its own as read-only so that other tools do not copy them.
fn is_read_only(resource: &Resource, entry: &ConfigEntry) -> bool {
    entry.read_only && resource.kind != ResourceKind::Topic
}

/// Adds a hint to a rejected config change: a similar name for an unknown setting, or the syntax for an invalid value.
/// `given` holds the names and values that were sent.
pub(super) async fn explain_config_error(
    cluster: &Cluster,
    resource: &Resource,
    given: &[(&str, &str)],
    problem: ClientError,
) -> ToolError {
    if !matches!(
        problem.code(),
        Some(ErrorCode::INVALID_CONFIG | ErrorCode::INVALID_REQUEST)
    ) {
        return problem.into();
    }
    // If the topic does not exist yet, take the setting names from another topic.
    let (shown, like) = match cluster.configs(resource, false).await {
        Ok(entries) => (Some(resource.clone()), entries),
        Err(_) => {
            let topics = cluster.topics().await.unwrap_or_default();
            let other = topics.first().map(|topic| Resource::topic(&topic.name));
            let entries = match &other {
                Some(other) => cluster.configs(other, false).await.unwrap_or_default(),
                None => Vec::new(),
            };
            (other, entries)
        }
    };
    // A broker lists neither the cluster-wide defaults nor the listener overrides that are not set.
    let is_broker = resource.kind == ResourceKind::Broker;
    let known: Vec<&str> = match like.is_empty() {
        _ if is_broker => broker_properties().map(|property| property.name).collect(),
        true => topic_properties().map(|property| property.name).collect(),
        false => like.iter().map(|entry| entry.name.as_str()).collect(),
    };
    let hint = shown.map(|shown| {
        let option = resource_flag(&shown);
        format!("\n  list the settings and their values with `weir config list --all{option}`")
    });
    let hint = hint.unwrap_or_default();
    let is_known = |name: &str| match is_broker {
        true => find_broker_name(name).is_some(),
        false => known.contains(&name.trim_start_matches(weir_view::PRECONDITION_PREFIX)),
    };
    ToolError::Failed(match given.iter().find(|(name, _)| !is_known(name)) {
        Some((name, _)) => {
            let near = suggest_setting(name, known.iter().copied());
            format!("{resource} has no setting {name}{near}\n  broker error: {problem}{hint}")
        }
        None => {
            let syntax = given
                .iter()
                .find_map(|(name, value)| Some(format!("\n  {name}: {}", of_value(name, value)?)));
            format!("{problem}{}{hint}", syntax.unwrap_or_default())
        }
    })
}
