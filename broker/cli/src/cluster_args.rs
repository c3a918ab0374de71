//! Cluster connection options, and the async runtime of client commands.

use std::collections::BTreeSet;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use clap_complete::ArgValueCandidates;

use super::command_config::CommandConfig;
use super::dynamic_completion;
use super::error::{ToolError, did_you_mean, explain, failed};
use super::profile::Profiles;
use crate::output::{OutputArgs, Report, print_stderr};
use client::admin::{ConfigEntry, Resource, Topic};
use client::{ClientError, Cluster, Delay, ErrorCode, Options};
use weir_config::HostPort;

const DEFAULT_PORT: u16 = 9092;
const DEFAULT_TIMEOUT_SECS: u64 = 30;

/// The cluster to connect to, and the request timeout.
#[derive(Debug, Clone, Default, Args)]
pub(super) struct ClusterArgs {
    /// Bootstrap brokers, Weir or Apache Kafka; one is enough [env: WEIR_BOOTSTRAP] [default: 127.0.0.1:9092]
    #[arg(
        long,
        short = 'b',
        value_delimiter = ',',
        value_name = "HOST:PORT",
        value_parser = parse_address,
        help_heading = "Cluster"
    )]
    bootstrap_server: Vec<HostPort>,
    /// Connection profile (see `weir profile add`) [env: WEIR_PROFILE] [default: the one set by `weir profile use`]
    #[arg(long, value_name = "NAME", help_heading = "Cluster", add = ArgValueCandidates::new(dynamic_completion::profiles))]
    profile: Option<String>,
    /// Kafka client properties file for TLS and SASL [env: WEIR_COMMAND_CONFIG]
    #[arg(long, aliases = ["consumer.config", "producer.config"], value_name = "FILE", help_heading = "Cluster")]
    command_config: Option<PathBuf>,
    /// Timeout for each operation [default: 30]
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=86400), help_heading = "Cluster")]
    timeout: Option<u64>,
}

// The options of a command that queries a cluster and prints a report. Clap would take a doc comment as help text.
#[derive(Debug, Args)]
pub(super) struct ClientArgs {
    #[command(flatten)]
    pub cluster: ClusterArgs,
    #[command(flatten)]
    pub output: OutputArgs,
}

impl ClientArgs {
    pub(super) async fn connect(&self) -> Result<Arc<Cluster>, ToolError> {
        self.cluster.connect().await
    }

    pub(super) fn show(&self, report: &impl Report) -> Result<(), ToolError> {
        self.output.show(report)
    }

    pub(super) fn note(&self, text: &str) {
        self.output.note(text);
    }
}

impl ClusterArgs {
    /// Builds the arguments from `--bootstrap-server` (may be empty) and `--profile`.
    pub(super) fn new(bootstrap_server: Vec<HostPort>, profile: Option<String>) -> Self {
        ClusterArgs {
            bootstrap_server,
            profile,
            ..ClusterArgs::default()
        }
    }

    pub(super) fn with_command_config(self, command_config: Option<PathBuf>) -> Self {
        ClusterArgs { command_config, ..self }
    }

    /// Whether the command line names a cluster.
    pub(super) fn is_specified(&self) -> bool {
        !self.bootstrap_server.is_empty() || self.profile.is_some() || self.command_config.is_some()
    }

    pub(super) fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout.unwrap_or(DEFAULT_TIMEOUT_SECS))
    }

    pub(super) async fn connect(&self) -> Result<Arc<Cluster>, ToolError> {
        Ok(Cluster::connect(self.settings()?).await?)
    }

    /// Resolves the connection settings from flags, the environment and profiles.
    pub(super) fn settings(&self) -> Result<Options, ToolError> {
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        self.resolve_settings(variable, Profiles::read)
    }

    /// Precedence, highest first: --bootstrap-server, --profile, the brokers in --command-config, WEIR_BOOTSTRAP,
    /// WEIR_PROFILE, the current profile, the brokers in WEIR_COMMAND_CONFIG.
    fn resolve_settings(
        &self,
        variable: impl Fn(&str) -> Option<String>,
        profiles: impl Fn() -> Result<Profiles, ToolError>,
    ) -> Result<Options, ToolError> {
        let named = |name: &str| Ok::<_, ToolError>(Some(profiles()?.get(name)?.clone()));
        let from_variable = variable("WEIR_BOOTSTRAP").filter(|_| self.bootstrap_server.is_empty());
        let profile = match (&self.profile, variable("WEIR_PROFILE")) {
            (Some(name), _) => named(name)?,
            _ if !self.bootstrap_server.is_empty() || from_variable.is_some() => None,
            (None, Some(name)) => named(&name)?,
            (None, None) => {
                let all = profiles()?;
                let current = all.current.as_deref();
                current.map(|name| all.get(name)).transpose()?.cloned()
            }
        };
        let parse = |texts: &mut dyn Iterator<Item = &str>, source: &str| {
            let parsed = texts.map(|text| {
                parse_address(text.trim()).map_err(|problem| ToolError::Usage(format!("{source}: {text:?}: {problem}")))
            });
            parsed.collect::<Result<Vec<_>, _>>()
        };
        let profile_file = profile.as_ref().and_then(|profile| profile.command_config.clone());
        let file = match (&self.command_config, variable("WEIR_COMMAND_CONFIG")) {
            (Some(file), _) => Some(file.clone()),
            (None, Some(file)) if self.profile.is_none() || profile_file.is_none() => Some(file.into()),
            _ => profile_file,
        };
        let config = file
            .as_deref()
            .map(CommandConfig::read)
            .transpose()?
            .unwrap_or_default();
        let file_wins = self.command_config.is_some() && self.profile.is_none();
        let in_file = config
            .bootstrap
            .filter(|_| file_wins || (profile.is_none() && from_variable.is_none()));
        let bootstrap = match (&profile, from_variable) {
            _ if !self.bootstrap_server.is_empty() => self.bootstrap_server.clone(),
            _ if let Some(text) = in_file => parse(&mut text.split(','), "bootstrap.servers")?,
            (Some(profile), _) if !profile.bootstrap_server.is_empty() => {
                parse(&mut profile.bootstrap_server.iter().map(String::as_str), "the profile")?
            }
            (_, Some(text)) => parse(&mut text.split(','), "WEIR_BOOTSTRAP")?,
            _ => vec![HostPort {
                host: "127.0.0.1".to_owned(),
                port: DEFAULT_PORT,
            }],
        };
        let timeout = self.timeout.or(profile.and_then(|profile| profile.timeout));
        Ok(Options {
            bootstrap,
            client_id: "weir".to_owned(),
            on_delay: Some(report_delay),
            security: config.security,
            timeout: Duration::from_secs(timeout.unwrap_or(DEFAULT_TIMEOUT_SECS).max(1)),
        })
    }
}

/// Explains a delay on stderr. Write errors are ignored, because stderr may be closed.
fn report_delay(delay: &Delay) {
    let text = match delay {
        Delay::Connecting { broker } => format!("still connecting to {broker}, which is not responding"),
        Delay::Overtaken { partition, from, to } => {
            format!("{partition}: offsets {from} to {to} were deleted before they were read")
        }
        Delay::Failing { problem, left } => {
            format!("{}\n  retrying for {} s", explain(problem), left.as_secs())
        }
    };
    print_stderr(format_args!("weir: {text}"));
}

/// Parses `HOST:PORT`, or `HOST` with the default port.
pub(super) fn parse_address(text: &str) -> Result<HostPort, String> {
    let lacks_port = !text.contains(':') || (text.starts_with('[') && text.ends_with(']'));
    let text = if lacks_port {
        format!("{text}:{DEFAULT_PORT}")
    } else {
        text.to_owned()
    };
    let address: HostPort = text.parse().map_err(|problem| format!("{problem}"))?;
    match address.host.is_empty() {
        true => Err("the host is missing".to_owned()),
        false => Ok(address),
    }
}

/// Runs a command's future to completion. Installs no signal handler, so Ctrl-C kills the process.
pub(super) fn block_on<T>(work: impl Future<Output = Result<T, ToolError>>) -> Result<T, ToolError> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name("weir-tool")
        .build();
    let runtime = runtime.map_err(|problem| failed!("cannot start threads: {problem}"))?;
    let result = runtime.block_on(work);
    // Do not wait for a thread that is still blocked on stdin.
    runtime.shutdown_background();
    result
}

/// Returns the topic, or an error that suggests a similar name.
pub(super) async fn existing_topic(cluster: &Cluster, name: &str) -> Result<Topic, ToolError> {
    match find_topic(cluster, name).await? {
        Some(topic) => Ok(topic),
        None => Err(unknown_topic_error(cluster, name).await),
    }
}

pub(super) async fn find_topic(cluster: &Cluster, name: &str) -> Result<Option<Topic>, ClientError> {
    match cluster.topic(name).await {
        Err(problem) if problem.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => Ok(None),
        found => found.map(Some),
    }
}

/// Builds the error for a missing topic, with a suggestion.
pub(super) async fn unknown_topic_error(cluster: &Cluster, name: &str) -> ToolError {
    let topics = cluster.topics().await.unwrap_or_default();
    let near = did_you_mean(name, topics.iter().map(|topic| topic.name.as_str()));
    failed!(
        "topic {name} does not exist{near}\n  list the topics with `weir topic list`, or create it with `weir topic create {name}`"
    )
}

/// Converts a client error, reporting `UNKNOWN_TOPIC_OR_PARTITION` as a missing topic.
pub(super) async fn with_topic_hint(cluster: &Cluster, name: &str, problem: ClientError) -> ToolError {
    match problem.code() {
        Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => unknown_topic_error(cluster, name).await,
        _ => problem.into(),
    }
}

/// The value of one setting of a topic.
pub(super) async fn topic_setting(cluster: &Cluster, topic: &str, name: &str) -> Result<Option<String>, ClientError> {
    let entries = cluster.configs(&Resource::topic(topic), false).await?;
    Ok(setting_in(&entries, name).map(str::to_owned))
}

pub(super) fn setting_in<'a>(entries: &'a [ConfigEntry], name: &str) -> Option<&'a str> {
    entries.iter().find(|entry| entry.name == name)?.value.as_deref()
}

/// The names of those topics that are tables.
pub(super) async fn tables_among(cluster: &Cluster, topics: &[Topic]) -> Result<BTreeSet<String>, ClientError> {
    let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
    let mut enabled = cluster.setting_of_topics(&names, "kv.enable").await?;
    enabled.retain(|_, value| value == "true");
    Ok(enabled.into_keys().collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::profile::Profile;

    #[test]
    fn address_port_defaults_to_9092() {
        let said = |text: &str| parse_address(text).map(|address| address.to_string());
        assert_eq!(said("kafka").as_deref(), Ok("kafka:9092"));
        assert_eq!(said("kafka:1").as_deref(), Ok("kafka:1"));
        assert_eq!(said("[::1]").as_deref(), Ok("[::1]:9092"));
        assert_eq!(said("[::1]:7").as_deref(), Ok("[::1]:7"));
        assert!(said(":9").is_err() && said("a:b").is_err() && said("::1").is_err());
    }

    fn profiles() -> Result<Profiles, ToolError> {
        let profile = |port: u16, timeout| Profile {
            bootstrap_server: vec![format!("h:{port}")],
            timeout,
            command_config: None,
        };
        let all = [("a", profile(1, Some(7))), ("b", profile(2, None))];
        Ok(Profiles {
            current: Some("b".to_owned()),
            profiles: all.map(|(name, profile)| (name.to_owned(), profile)).into(),
        })
    }

    #[test]
    fn flags_override_environment_and_current_profile() {
        let chosen = |flag: &str, profile: &str, variables: &[(&str, &str)]| {
            let some = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
            let args = ClusterArgs {
                bootstrap_server: some(flag).iter().map(|text| parse_address(text).unwrap()).collect(),
                profile: some(profile),
                ..ClusterArgs::default()
            };
            let variable = |name: &str| {
                variables
                    .iter()
                    .find(|(it, _)| *it == name)
                    .map(|(_, value)| (*value).to_owned())
            };
            let settings = args.resolve_settings(variable, profiles).unwrap();
            let bootstrap: Vec<_> = settings.bootstrap.iter().map(HostPort::to_string).collect();
            (bootstrap.join(","), settings.timeout.as_secs())
        };
        let said = |text: &str, seconds| (text.to_owned(), seconds);
        let both = [("WEIR_BOOTSTRAP", "v:1, v"), ("WEIR_PROFILE", "a")];
        assert_eq!(chosen("f:1", "", &both), said("f:1", 30));
        assert_eq!(chosen("f:1", "a", &both), said("f:1", 7));
        assert_eq!(chosen("", "a", &both), said("h:1", 7));
        assert_eq!(chosen("", "", &both), said("v:1,v:9092", 30));
        assert_eq!(chosen("", "", &both[1..]), said("h:1", 7));
        assert_eq!(chosen("", "", &[]), said("h:2", 30));
        let args = ClusterArgs::default();
        let nothing = || Ok(Profiles::default());
        let settings = args.resolve_settings(|_| None, nothing).unwrap();
        assert_eq!(settings.bootstrap, [parse_address("127.0.0.1").unwrap()]);
        let wrong = args.resolve_settings(|name| (name == "WEIR_BOOTSTRAP").then(|| "a:b".to_owned()), nothing);
        assert!(matches!(wrong, Err(ToolError::Usage(said)) if said.starts_with("WEIR_BOOTSTRAP: \"a:b\": ")));
        let missing = args.resolve_settings(|name| (name == "WEIR_PROFILE").then(|| "aa".to_owned()), profiles);
        assert!(
            matches!(missing, Err(ToolError::Failed(said)) if said.contains("profile aa does not exist; did you mean a?"))
        );
    }
}
