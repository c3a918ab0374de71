//! Which cluster a command talks to, and the runtime it runs on.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use clap_complete::ArgValueCandidates;
use security::client::Settings;

use super::command_config::CommandConfig;
use super::dynamic_completion;
use super::error::{ToolError, did_you_mean, explain};
use super::profile::Profiles;
use client::admin::{Resource, Topic};
use client::{ClientError, Cluster, Delay, ErrorCode, Options};
use weir_config::HostPort;

/// The port that Kafka's clients take where none is named.
const DEFAULT_PORT: u16 = 9092;
/// Seconds that anything may take where nothing else is said.
const DEFAULT_TIMEOUT: u64 = 30;

/// Which cluster, and how patiently.
#[derive(Debug, Clone, Default, Args)]
pub(super) struct ClusterArgs {
    /// Bootstrap brokers, Weir or Apache Kafka; one is enough [env: WEIR_BOOTSTRAP] [default: 127.0.0.1:9092]
    #[arg(
        long,
        short = 'b',
        value_delimiter = ',',
        value_name = "HOST:PORT",
        value_parser = address,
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

/// A cluster's addresses, security settings and timeout.
#[derive(Debug, Clone)]
pub(super) struct ConnectionSettings {
    /// Brokers to ask first.
    pub bootstrap: Vec<HostPort>,
    /// How long anything may take.
    pub timeout: Duration,
    /// TLS and the login.
    pub security: Settings,
}

impl ClusterArgs {
    /// Of the brokers named on a command line, or none, and a profile.
    pub(super) fn new(bootstrap_server: Vec<HostPort>, profile: Option<String>) -> Self {
        ClusterArgs {
            bootstrap_server,
            profile,
            ..ClusterArgs::default()
        }
    }

    /// The same with a file of a client's properties.
    pub(super) fn with_command_config(self, command_config: Option<PathBuf>) -> Self {
        ClusterArgs { command_config, ..self }
    }

    /// Whether the command line names a cluster.
    pub(super) fn is_named(&self) -> bool {
        !self.bootstrap_server.is_empty() || self.profile.is_some() || self.command_config.is_some()
    }

    /// `--timeout`.
    pub(super) fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout.unwrap_or(DEFAULT_TIMEOUT))
    }

    /// Connects.
    pub(super) async fn connect(&self) -> Result<Arc<Cluster>, ToolError> {
        let place = self.place()?;
        let options = Options {
            bootstrap: place.bootstrap,
            timeout: place.timeout,
            client_id: "weir".to_owned(),
            security: place.security,
            on_delay: Some(tell_delay),
        };
        Ok(Cluster::connect(options).await?)
    }

    /// Which cluster is meant.
    pub(super) fn place(&self) -> Result<ConnectionSettings, ToolError> {
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        self.choose(variable, Profiles::read)
    }

    /// What is nearest to the command wins: --bootstrap-server, --profile, the brokers in --command-config, WEIR_BOOTSTRAP,
    /// WEIR_PROFILE, the profile in use, the brokers in WEIR_COMMAND_CONFIG.
    fn choose(
        &self,
        variable: impl Fn(&str) -> Option<String>,
        profiles: impl Fn() -> Result<Profiles, ToolError>,
    ) -> Result<ConnectionSettings, ToolError> {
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
        let parse = |texts: &mut dyn Iterator<Item = &str>, whose: &str| {
            let parsed = texts.map(|text| {
                address(text.trim()).map_err(|problem| ToolError::Usage(format!("{whose}: {text:?}: {problem}")))
            });
            parsed.collect::<Result<Vec<_>, _>>()
        };
        let of_profile = profile.as_ref().and_then(|profile| profile.command_config.clone());
        let file = match (&self.command_config, variable("WEIR_COMMAND_CONFIG")) {
            (Some(file), _) => Some(file.clone()),
            (None, Some(file)) if self.profile.is_none() || of_profile.is_none() => Some(file.into()),
            _ => of_profile,
        };
        let config = file
            .as_deref()
            .map(CommandConfig::read)
            .transpose()?
            .unwrap_or_default();
        let is_nearest = self.command_config.is_some() && self.profile.is_none();
        let in_file = config
            .bootstrap
            .filter(|_| is_nearest || (profile.is_none() && from_variable.is_none()));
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
        Ok(ConnectionSettings {
            bootstrap,
            security: config.security,
            timeout: Duration::from_secs(timeout.unwrap_or(DEFAULT_TIMEOUT).max(1)),
        })
    }
}

/// Says why nothing is seen yet. Nobody may be reading.
fn tell_delay(delay: &Delay) {
    let text = match delay {
        Delay::Connecting { broker } => format!("still connecting to {broker}, which is not responding"),
        Delay::Overtaken { partition, from, to } => {
            format!("{partition}: offsets {from} to {to} were deleted before they were read")
        }
        Delay::Failing { problem, left } => {
            format!("{}\n  retrying for {} s", explain(problem), left.as_secs())
        }
    };
    let _ = writeln!(std::io::stderr(), "weir: {text}");
}

/// `HOST:PORT`, or a host alone.
pub(super) fn address(text: &str) -> Result<HostPort, String> {
    let is_alone = !text.contains(':') || (text.starts_with('[') && text.ends_with(']'));
    let text = if is_alone {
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

/// Runs a command's future to its end; Ctrl-C ends the process as it would without.
pub(super) fn block_on<T>(work: impl Future<Output = Result<T, ToolError>>) -> Result<T, ToolError> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name("weir-tool")
        .build();
    let runtime = runtime.map_err(|problem| ToolError::Failed(format!("cannot start threads: {problem}")))?;
    let result = runtime.block_on(work);
    // A thread may still read standard input, and nobody waits for it.
    runtime.shutdown_background();
    result
}

/// A topic, or an error that names the most similar one.
pub(super) async fn existing_topic(cluster: &Cluster, name: &str) -> Result<Topic, ToolError> {
    match cluster.topic(name).await {
        Err(problem) if problem.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
            Err(unknown_topic(cluster, name).await)
        }
        answer => Ok(answer?),
    }
}

/// What is said where a topic is not there.
pub(super) async fn unknown_topic(cluster: &Cluster, name: &str) -> ToolError {
    let topics = cluster.topics().await.unwrap_or_default();
    let near = did_you_mean(name, topics.iter().map(|topic| topic.name.as_str()));
    ToolError::Failed(format!(
        "topic {name} does not exist{near}\n  list the topics with `weir topic list`, or create it with `weir topic create {name}`"
    ))
}

/// Takes an "unknown topic" for what it is, whatever was asked.
pub(super) async fn with_topic_hint(cluster: &Cluster, name: &str, problem: ClientError) -> ToolError {
    match problem.code() {
        Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => unknown_topic(cluster, name).await,
        _ => problem.into(),
    }
}

/// The value of one setting of a topic.
pub(super) async fn topic_setting(cluster: &Cluster, topic: &str, name: &str) -> Result<Option<String>, ClientError> {
    let mut entries = cluster.configs(&Resource::topic(topic), false).await?.into_iter();
    Ok(entries.find(|entry| entry.name == name).and_then(|entry| entry.value))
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
    fn a_port_may_be_left_out() {
        let said = |text: &str| address(text).map(|address| address.to_string());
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
    fn what_is_nearest_to_the_command_wins() {
        let chosen = |flag: &str, profile: &str, variables: &[(&str, &str)]| {
            let some = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
            let args = ClusterArgs {
                bootstrap_server: some(flag).iter().map(|text| address(text).unwrap()).collect(),
                profile: some(profile),
                ..ClusterArgs::default()
            };
            let variable = |name: &str| {
                variables
                    .iter()
                    .find(|(it, _)| *it == name)
                    .map(|(_, value)| (*value).to_owned())
            };
            let place = args.choose(variable, profiles).unwrap();
            let bootstrap: Vec<_> = place.bootstrap.iter().map(HostPort::to_string).collect();
            (bootstrap.join(","), place.timeout.as_secs())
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
        let place = args.choose(|_| None, nothing).unwrap();
        assert_eq!(place.bootstrap, [address("127.0.0.1").unwrap()]);
        let wrong = args.choose(|name| (name == "WEIR_BOOTSTRAP").then(|| "a:b".to_owned()), nothing);
        assert!(matches!(wrong, Err(ToolError::Usage(said)) if said.starts_with("WEIR_BOOTSTRAP: \"a:b\": ")));
        let missing = args.choose(|name| (name == "WEIR_PROFILE").then(|| "aa".to_owned()), profiles);
        assert!(
            matches!(missing, Err(ToolError::Failed(said)) if said.contains("profile aa does not exist; did you mean a?"))
        );
    }
}
