//! Log levels that can be read and changed at run time (Kafka's broker loggers).
//!
//! A logger is named after a crate or module, such as `storage::log`, and covers its submodules; `root` covers everything.
//! `broker` also covers the crates `weir_*` and `broker::node`, which covers the crate `node`.
//! The loggers are those in [`NAMED`] and in `--log`. Changes last until the process exits. Invariant: the reported
//! levels are the effective ones.

use std::collections::BTreeMap;
use std::fmt;

use parking_lot::Mutex;
use tracing::level_filters::LevelFilter;

/// The ancestor of all loggers.
pub const ROOT: &str = "root";

/// The predefined loggers.
pub const NAMED: [&str; 18] = [
    "broker",
    "broker::node",
    "consensus",
    "link",
    "node",
    "security",
    "storage",
    "storage::journal",
    "storage::log",
    "tables",
    "weir_config",
    "weir_coordinator",
    "weir_gateways",
    "weir_kafka",
    "weir_network",
    "weir_registry",
    "weir_settings",
    "weir_view_runtime",
];

/// A log level, with Kafka's names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Level {
    /// Can be set only with `--log`.
    Off,
    /// Silences a logger, because nothing is logged at this level.
    Fatal,
    Error,
    Warn,
    Info,
    Debug,
    Trace,
}

impl Level {
    const SETTABLE: [Level; 6] = [
        Level::Debug,
        Level::Error,
        Level::Fatal,
        Level::Info,
        Level::Trace,
        Level::Warn,
    ];

    /// The level's name in Kafka.
    pub fn name(self) -> &'static str {
        match self {
            Level::Off => "OFF",
            Level::Fatal => "FATAL",
            Level::Error => "ERROR",
            Level::Warn => "WARN",
            Level::Info => "INFO",
            Level::Debug => "DEBUG",
            Level::Trace => "TRACE",
        }
    }

    fn to_level_filter(self) -> LevelFilter {
        match self {
            Level::Off | Level::Fatal => LevelFilter::OFF,
            Level::Error => LevelFilter::ERROR,
            Level::Warn => LevelFilter::WARN,
            Level::Info => LevelFilter::INFO,
            Level::Debug => LevelFilter::DEBUG,
            Level::Trace => LevelFilter::TRACE,
        }
    }

    fn from_level_filter(filter: LevelFilter) -> Self {
        match filter {
            LevelFilter::OFF => Level::Off,
            LevelFilter::ERROR => Level::Error,
            LevelFilter::WARN => Level::Warn,
            LevelFilter::INFO => Level::Info,
            LevelFilter::DEBUG => Level::Debug,
            LevelFilter::TRACE => Level::Trace,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change<'a> {
    Set(&'a str),
    /// Inherits the parent logger's level.
    Unset,
    /// APPEND or SUBTRACT, which are invalid for a level.
    OfList,
}

/// Why a set of logger changes was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LoggerError {
    #[error("Logger {0} does not exist")]
    Unknown(String),
    #[error("invalid level {level:?} for logger {logger}: use {}", Level::SETTABLE.map(Level::name).join(", "))]
    NotALevel { logger: String, level: String },
    /// The root logger has no parent to inherit from.
    #[error("the level of {ROOT} cannot be removed; set a different level instead")]
    Root,
    /// APPEND or SUBTRACT.
    #[error("a log level is not a list: use SET or DELETE")]
    NotAList,
}

/// Installs a tracing filter, given as directives.
type ApplyFilter = Box<dyn Fn(&str) + Send + Sync>;

pub struct Loggers {
    levels: Mutex<Levels>,
    apply: ApplyFilter,
}

#[derive(Clone)]
struct Levels {
    root: Level,
    /// `None` inherits the parent's level.
    modules: BTreeMap<String, Option<Level>>,
    /// Directives that are not plain module levels, such as span filters.
    others: Vec<String>,
}

impl Loggers {
    /// Parses directives such as `info,broker::node=debug`. After each change, `apply` receives all directives.
    pub fn new(directives: &str, apply: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Loggers {
            levels: Mutex::new(Levels::parse(directives)),
            apply: Box::new(apply),
        }
    }

    /// Every logger with its effective level, sorted by name.
    pub fn levels(&self) -> Vec<(String, Level)> {
        let levels = self.levels.lock();
        let root = std::iter::once((ROOT.to_owned(), levels.root));
        let modules = levels
            .modules
            .keys()
            .map(|name| (name.clone(), levels.module_level(name).unwrap_or(levels.root)));
        let mut all: Vec<_> = modules.chain(root).collect();
        all.sort_by(|one, other| one.0.cmp(&other.0));
        all
    }

    /// Applies the changes atomically, or only checks them if `validate_only`.
    pub fn alter(&self, changes: &[(&str, Change<'_>)], validate_only: bool) -> Result<(), LoggerError> {
        let mut levels = self.levels.lock();
        let mut altered = levels.clone();
        for (name, change) in changes {
            altered.change_level(name, *change)?;
        }
        if !validate_only {
            (self.apply)(&altered.directives());
            *levels = altered;
        }
        Ok(())
    }
}

/// The tracing filter for directives such as `info,broker=debug`.
pub fn filter_directives(directives: &str) -> String {
    Levels::parse(directives).directives()
}

fn parent(logger: &str) -> Option<&str> {
    match logger.rsplit_once("::") {
        Some((parent, _)) => Some(parent),
        None if logger == "node" => Some("broker::node"),
        None => logger.starts_with("weir_").then_some("broker"),
    }
}

impl Levels {
    fn parse(directives: &str) -> Self {
        let mut levels = Levels {
            root: Level::Off,
            modules: NAMED.map(|name| (name.to_owned(), None)).into(),
            others: Vec::new(),
        };
        let directives = directives.split(',').map(str::trim).filter(|it| !it.is_empty());
        let mut is_empty = true;
        for directive in directives {
            is_empty = false;
            if let Ok(filter) = directive.parse::<LevelFilter>() {
                levels.root = Level::from_level_filter(filter);
                continue;
            }
            let (module, level) = directive.split_once('=').unwrap_or((directive, "trace"));
            let is_module = module
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"_:".contains(&byte));
            match level.parse::<LevelFilter>() {
                Ok(filter) if is_module && module != ROOT => {
                    levels
                        .modules
                        .insert(module.to_owned(), Some(Level::from_level_filter(filter)));
                }
                _ => levels.others.push(directive.to_owned()),
            }
        }
        if is_empty {
            levels.root = Level::Error;
        }
        levels
    }

    fn change_level(&mut self, name: &str, change: Change<'_>) -> Result<(), LoggerError> {
        if change == Change::OfList {
            return Err(LoggerError::NotAList);
        }
        if name != ROOT && !self.modules.contains_key(name) {
            return Err(LoggerError::Unknown(name.to_owned()));
        }
        let level = match change {
            Change::Set(text) => {
                let settable = Level::SETTABLE.into_iter().find(|level| level.name() == text);
                Some(settable.ok_or_else(|| LoggerError::NotALevel {
                    logger: name.to_owned(),
                    level: text.to_owned(),
                })?)
            }
            _ => None,
        };
        match level {
            Some(level) if name == ROOT => self.root = level,
            None if name == ROOT => return Err(LoggerError::Root),
            level => {
                self.modules.insert(name.to_owned(), level);
            }
        }
        Ok(())
    }

    /// A module's own level, or that of its nearest ancestor below the root.
    fn module_level(&self, module: &str) -> Option<Level> {
        std::iter::successors(Some(module), |&name| parent(name)).find_map(|name| *self.modules.get(name)?)
    }

    fn directives(&self) -> String {
        let modules = self
            .modules
            .keys()
            .filter_map(|name| Some((name, self.module_level(name)?)));
        let modules = modules.map(|(name, level)| format!("{name}={}", level.to_level_filter()));
        let all: Vec<String> = std::iter::once(self.root.to_level_filter().to_string())
            .chain(modules)
            .chain(self.others.iter().cloned())
            .collect();
        all.join(",")
    }
}

impl Default for Loggers {
    /// For a process without logging: changes are stored but have no effect.
    fn default() -> Self {
        Loggers::new("info", |_| {})
    }
}

impl fmt::Debug for Loggers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.levels()).finish()
    }
}

#[cfg(test)]
mod tests;
