//! `weir serve`: builds the broker configuration from flags, the environment and files.

use std::ffi::OsString;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, ValueEnum};
use thiserror::Error;

use weir_config::references::ExternalSources;
use weir_config::reloadable::Reloadable;
use weir_config::{
    Assignment, BrokerConfig, ConfigError, HostPort, Origin, Problems, environment, java_properties, references, vendor,
};

/// The maximum size of a configuration file.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// One setting, parsed from a file, an environment variable or a flag.
type ParsedSetting = Result<Assignment, ConfigError>;

/// Arguments of `weir serve`.
#[derive(Debug, Clone, Default, Args)]
pub struct ServeArgs {
    /// Configuration file in the format of Kafka's server.properties
    #[arg(long, value_name = "FILE", env = "WEIR_CONFIG")]
    pub config: Option<PathBuf>,
    /// Defaults file (lowest precedence), as installed by packages
    #[arg(long, value_name = "FILE", env = "WEIR_DEFAULTS")]
    pub defaults: Option<PathBuf>,
    /// Read KAFKA_* environment variables, as Apache Kafka's container image does (KAFKA_NUM_PARTITIONS sets num.partitions); they
    /// override the file
    #[arg(long, env = "WEIR_KAFKA_ENV", value_parser = clap::builder::FalseyValueParser::new())]
    pub kafka_env: bool,
    /// Data directory [default: data]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// For tests: keep the data in memory, or in DIR, remove it on exit, and listen on free ports
    #[arg(long, value_name = "DIR", num_args = 0..=1, require_equals = true, conflicts_with = "data_dir")]
    pub ephemeral: Option<Option<PathBuf>>,
    /// Stop when standard input closes, so that the broker exits with its parent process
    #[arg(long)]
    pub stop_with_stdin: bool,
    /// Cleanup process of an ephemeral broker: removes DIR when standard input closes
    #[arg(long, value_name = "DIR", hide = true)]
    pub remove_with_stdin: Option<PathBuf>,
    /// Listen address for clients; port 0 picks a free port [default: 127.0.0.1:9092]
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_address)]
    pub listen: Option<HostPort>,
    /// Address advertised to clients [default: the listen address]
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_address)]
    pub advertise: Option<HostPort>,
    /// Listen address for /livez, /readyz, /metrics, the console and the schema registry [default: 127.0.0.1:9644]
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_address)]
    pub admin_listen: Option<HostPort>,
    /// Id of this node in its cluster [default: 1]
    #[arg(long, value_name = "ID")]
    pub node_id: Option<i32>,
    /// Cluster nodes as 1@HOST:PORT,2@HOST:PORT; must be the same on every node and at every start
    #[arg(long, value_name = "NODES")]
    pub cluster: Option<String>,
    /// Listen address for other nodes [default: this node's address in --cluster]
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_address)]
    pub peer_listen: Option<HostPort>,
    /// File with the secret shared by all nodes of the cluster
    #[arg(long, value_name = "FILE")]
    pub cluster_secret_file: Option<PathBuf>,
    /// Super user, created if there are no users at startup; pass it at every start
    #[arg(long, value_name = "NAME", env = "WEIR_ADMIN_USER")]
    pub admin_user: Option<String>,
    /// File with that user's password [default: the WEIR_ADMIN_PASSWORD environment variable]
    #[arg(long, value_name = "FILE", env = "WEIR_ADMIN_PASSWORD_FILE")]
    pub admin_password_file: Option<PathBuf>,
    /// Set a property; overrides the configuration file
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// Log level, or directives such as info,broker=debug
    #[arg(long, value_name = "LEVEL", env = "WEIR_LOG", default_value = "info")]
    pub log: String,
    /// Log format
    #[arg(long, value_name = "FORMAT", env = "WEIR_LOG_FORMAT", value_enum, default_value_t)]
    pub log_format: LogFormat,
}

/// The form of log lines.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Human-readable lines.
    #[default]
    Human,
    /// One JSON object per line.
    Json,
}

/// An error from loading the configuration.
#[derive(Debug, Error)]
pub enum LoadError {
    /// The file cannot be read.
    #[error("cannot read the configuration file {}: {source}", .path.display())]
    Read { path: PathBuf, source: io::Error },
    /// The file is too large to be a configuration file.
    #[error("{} has more than {MAX_FILE_BYTES} bytes: --config expects a properties file", .path.display())]
    TooLarge { path: PathBuf },
    /// The file, the environment or the command line has invalid settings.
    #[error(transparent)]
    Config(#[from] Problems),
}

impl ServeArgs {
    /// Loads the configuration files, then applies the environment and the command line on top. `host_name` is as in
    /// [`BrokerConfig::new`].
    pub fn load(&self, host_name: &str) -> Result<BrokerConfig, LoadError> {
        let (files, overrides) = (self.file_layers()?, self.override_layers());
        let mounted = match self.mounted_config_file()? {
            Some(path) => file_assignments(path, &read_config_file(path)?),
            None => Vec::new(),
        };
        let (mut assignments, mut problems) = (Vec::new(), Vec::new());
        for parsed in files.into_iter().chain(mounted).chain(overrides) {
            match parsed {
                Ok(assignment) => assignments.push(assignment),
                Err(problem) => problems.push(problem),
            }
        }
        problems.extend(references::of_unsupported_providers(&assignments));
        let reloadable = Reloadable::new(&assignments, Arc::new(HostEnv));
        let assignments = references::resolve(assignments, &HostEnv);
        let completed = vendor::complete(assignments, &HostEnv, self.kafka_env);
        problems.extend(completed.problems);
        let config = BrokerConfig::at_start(completed.assignments, problems, host_name)?;
        Ok(config.with_warnings(completed.warnings).with_reloadable(reloadable))
    }

    /// `--defaults`, then `--config`.
    fn file_layers(&self) -> Result<Vec<ParsedSetting>, LoadError> {
        let mut layers = Vec::new();
        if let Some(path) = &self.defaults {
            let preset = |assignment| Assignment {
                origin: Origin::Preset("--defaults"),
                ..assignment
            };
            let assignments = file_assignments(path, &read_config_file(path)?).into_iter();
            layers.extend(assignments.map(|it| it.map(preset)));
        }
        if let Some(path) = &self.config {
            layers.extend(file_assignments(path, &read_config_file(path)?));
        }
        Ok(layers)
    }

    /// The environment, then the command line.
    fn override_layers(&self) -> Vec<ParsedSetting> {
        let mut layers: Vec<ParsedSetting> = Vec::new();
        if self.kafka_env {
            let text = |text: OsString| text.to_string_lossy().into_owned();
            let variables = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
            layers.extend(environment::assignments(variables).into_iter().map(Ok));
        }
        if self.ephemeral.is_some() {
            layers.extend(ephemeral_defaults().map(Ok));
        }
        let set = |text: &String| parse_set_option(text).and_then(|set| self.reject_ephemeral_log_dirs(set));
        layers.extend(self.set.iter().map(set));
        layers.extend(self.flag_assignments());
        layers
    }

    /// Returns a file that is mounted where a Kafka image expects it. It is used only if `--config` is absent or empty,
    /// as in Weir's image.
    fn mounted_config_file(&self) -> Result<Option<&'static Path>, LoadError> {
        let mut paths = vendor::MOUNTED_FILES.into_iter().map(Path::new);
        let mounted = paths.find(|path| self.kafka_env && path.exists());
        match (mounted, &self.config) {
            (Some(_), Some(path)) if !java_properties::entries(&read_config_file(path)?).is_empty() => Ok(None),
            _ => Ok(mounted),
        }
    }

    /// Returns a copy with `--data-dir` set to `dir`.
    pub fn in_dir(&self, dir: PathBuf) -> Self {
        ServeArgs {
            data_dir: Some(dir),
            ..self.clone()
        }
    }

    /// Rejects `--set log.dirs` together with `--ephemeral`.
    fn reject_ephemeral_log_dirs(&self, set: Assignment) -> Result<Assignment, ConfigError> {
        if self.ephemeral.is_none() || !["log.dir", "log.dirs"].contains(&set.name.as_str()) {
            return Ok(set);
        }
        let problem = format!(
            "{} cannot be used with --ephemeral, which removes the data on exit",
            set.name
        );
        Err(ConfigError::Syntax {
            origin: Origin::Set,
            problem,
        })
    }

    fn flag_assignments(&self) -> Vec<Result<Assignment, ConfigError>> {
        let flag = |flag, name: &str, value: Option<Result<String, ConfigError>>| {
            let assignment = |value| Assignment {
                name: name.to_owned(),
                value,
                origin: Origin::Flag(flag),
            };
            value.map(|value| value.map(assignment))
        };
        let listener =
            |address: &Option<HostPort>| address.as_ref().map(|address| Ok(format!("PLAINTEXT://{address}")));
        let admin_listen = self.admin_listen.as_ref().map(|address| Ok(address.to_string()));
        let has_ids = self.cluster.as_ref().is_some_and(|nodes| nodes.contains('@'));
        let quorum = match has_ids {
            true => "controller.quorum.voters",
            false => "controller.quorum.bootstrap.servers",
        };
        let assignments = [
            flag("--data-dir", "log.dirs", self.data_dir.as_deref().map(log_dirs_value)),
            flag("--listen", "listeners", listener(&self.listen)),
            flag("--advertise", "advertised.listeners", listener(&self.advertise)),
            flag("--admin-listen", "weir.admin.listen", admin_listen),
            flag("--node-id", "node.id", self.node_id.map(|id| Ok(id.to_string()))),
            flag("--cluster", quorum, self.cluster.clone().map(Ok)),
            flag(
                "--peer-listen",
                "weir.peer.listen",
                self.peer_listen.as_ref().map(|it| Ok(it.to_string())),
            ),
            flag(
                "--cluster-secret-file",
                "weir.cluster.secret.file",
                self.cluster_secret_file.as_deref().map(secret_path_text),
            ),
            flag("--admin-user", "weir.admin.user", self.admin_user.clone().map(Ok)),
            flag(
                "--admin-password-file",
                "weir.admin.password.file",
                self.admin_password_file
                    .as_ref()
                    .map(|path| Ok(path.display().to_string())),
            ),
        ];
        assignments.into_iter().flatten().collect()
    }
}

fn parse_set_option(text: &str) -> Result<Assignment, ConfigError> {
    match text.split_once('=') {
        Some((name, value)) if !name.trim().is_empty() => Ok(Assignment {
            name: name.trim().to_owned(),
            value: value.trim().to_owned(),
            origin: Origin::Set,
        }),
        _ => Err(ConfigError::Syntax {
            origin: Origin::Set,
            problem: format!("{text:?} is not key=value"),
        }),
    }
}

/// Resolves references in config values from this host's environment and files.
struct HostEnv;

impl ExternalSources for HostEnv {
    fn variable(&self, name: &str) -> Option<String> {
        std::env::var(name).ok()
    }

    fn file(&self, path: &Path) -> Option<Vec<u8>> {
        read_config_file(path).ok()
    }
}

/// The defaults for `--ephemeral`, such as free loopback ports and no initial rebalance delay.
fn ephemeral_defaults() -> impl Iterator<Item = Assignment> {
    let defaults = [
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("weir.admin.listen", "127.0.0.1:0"),
        ("group.initial.rebalance.delay.ms", "0"),
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
        ("weir.scrub.bytes.per.second", "0"),
    ];
    defaults.into_iter().map(|(name, value)| Assignment {
        name: name.to_owned(),
        value: value.to_owned(),
        origin: Origin::Preset("--ephemeral"),
    })
}

/// The host name to advertise, as in Kafka: fully qualified if `/etc/hosts` has the domain.
pub fn host_name() -> String {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    if name.is_empty() {
        return "localhost".to_owned();
    }
    let hosts = std::fs::read_to_string("/etc/hosts").unwrap_or_default();
    qualified_host_name(&name, &hosts).unwrap_or(name)
}

/// Finds the fully qualified name on the line of `/etc/hosts` that lists `name`.
fn qualified_host_name(name: &str, hosts: &str) -> Option<String> {
    let is_qualified = |other: &&str| other.strip_prefix(name).is_some_and(|rest| rest.starts_with('.'));
    hosts
        .lines()
        .find_map(|line| {
            let line = line.split('#').next()?;
            let mut names = line.split_whitespace().skip(1);
            names
                .clone()
                .any(|other| other == name)
                .then(|| names.find(is_qualified))?
        })
        .map(str::to_owned)
}

fn parse_address(text: &str) -> Result<HostPort, String> {
    text.parse::<HostPort>().map_err(|problem| problem.to_string())
}

/// Converts a path to a value for `log.dirs`, which is a comma-separated list.
fn log_dirs_value(path: &Path) -> Result<String, ConfigError> {
    match path.to_str() {
        Some(text) if !text.contains(',') && text.trim() == text && !text.is_empty() => Ok(text.to_owned()),
        _ => {
            let problem = format!("{path:?} cannot be a data directory: use a UTF-8 path without a comma");
            Err(ConfigError::Syntax {
                origin: Origin::Flag("--data-dir"),
                problem,
            })
        }
    }
}

/// Converts `--cluster-secret-file` to a setting's value. Rejects a path that the conversion would change (not UTF-8,
/// or with surrounding spaces), and a blank one, which would leave the secret unset.
fn secret_path_text(path: &Path) -> Result<String, ConfigError> {
    let text = path.to_str().filter(|text| text.trim() == *text && !text.is_empty());
    text.map(str::to_owned).ok_or_else(|| ConfigError::Syntax {
        origin: Origin::Flag("--cluster-secret-file"),
        problem: format!("invalid path {path:?}: use a UTF-8 path without surrounding spaces"),
    })
}

fn read_config_file(path: &Path) -> Result<Vec<u8>, LoadError> {
    let failed = |source| LoadError::Read {
        path: path.to_owned(),
        source,
    };
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path).map_err(failed)?;
    file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(LoadError::TooLarge { path: path.to_owned() });
    }
    Ok(bytes)
}

fn file_assignments(path: &Path, bytes: &[u8]) -> Vec<Result<Assignment, ConfigError>> {
    let origin = |line| Origin::File {
        name: path.display().to_string(),
        line,
    };
    let assignment = |entry: Result<java_properties::Entry, java_properties::BadSyntax>| match entry {
        Ok(entry) => Ok(Assignment {
            name: entry.key,
            value: entry.value,
            origin: origin(entry.line),
        }),
        Err(error) => Err(ConfigError::Syntax {
            origin: origin(error.line),
            problem: error.to_string(),
        }),
    };
    java_properties::entries(bytes).into_iter().map(assignment).collect()
}

#[cfg(test)]
mod tests {
    use super::{ServeArgs, qualified_host_name};

    #[test]
    fn finds_qualified_host_name_in_etc_hosts() {
        let pod = "127.0.0.1\tlocalhost\n10.0.0.7\tkafka-0.kafka.default.svc.cluster.local\tkafka-0\n";
        assert_eq!(
            qualified_host_name("kafka-0", pod).as_deref(),
            Some("kafka-0.kafka.default.svc.cluster.local")
        );
        assert_eq!(
            qualified_host_name("db1", "127.0.1.1 db1.example.com db1 # db1.old").as_deref(),
            Some("db1.example.com")
        );
        for without in [
            "127.0.0.1 localhost db1",
            "10.0.0.1 db1.example.com",
            "# 10.0.0.1 db1.example.com db1",
            "",
        ] {
            assert_eq!(qualified_host_name("db1", without), None, "{without}");
        }
    }

    #[test]
    fn cluster_secret_path_may_contain_a_comma_but_not_be_blank() {
        let assignment = |path: &str| {
            let args = ServeArgs {
                cluster_secret_file: Some(path.into()),
                ..ServeArgs::default()
            };
            args.flag_assignments().remove(0)
        };
        assert_eq!(assignment("/run/a,b").unwrap().value, "/run/a,b");
        assert!(assignment(" ").is_err());
    }
}
