//! Reports all configuration errors at once, so that they can be fixed in one pass.

use std::fmt;

use super::broker::BrokerConfig;
use super::settings::{Assignment, Settings};
use super::{ConfigError, remote};

/// A non-empty list of configuration errors.
#[derive(Debug, Clone, PartialEq)]
pub struct Problems(Vec<ConfigError>);

/// Prints a single error as is, and several errors one per line.
impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let [problem] = self.0.as_slice() {
            return problem.fmt(f);
        }
        write!(f, "{} settings prevent startup:", self.0.len())?;
        self.0.iter().try_for_each(|problem| write!(f, "\n  {problem}"))
    }
}

impl std::error::Error for Problems {}

/// Properties that are validated together. If one is invalid, the rest are dropped too, to avoid follow-on errors.
const RELATED_PROPERTY_GROUPS: [&[&str]; 6] = [
    &[
        "advertised.listeners",
        "controller.listener.names",
        "inter.broker.listener.name",
        "listener.security.protocol.map",
        "listeners",
    ],
    &["broker.id", "node.id"],
    &["group.max.session.timeout.ms", "group.min.session.timeout.ms"],
    &["log.cleaner.dedupe.buffer.size", "log.cleaner.threads"],
    &["log.cleaner.max.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms"],
    &["log.dir", "log.dirs"],
];

impl BrokerConfig {
    /// Builds the startup configuration, or returns all its errors together with the earlier `problems`. See
    /// [`BrokerConfig::new`] for `host_name`.
    pub fn at_start(
        assignments: impl IntoIterator<Item = Assignment>,
        mut problems: Vec<ConfigError>,
        host_name: &str,
    ) -> Result<Self, Problems> {
        let (mut settings, found) = Settings::read(assignments);
        let mut warnings = Vec::new();
        for (name, problem) in found {
            drop_with_related(&mut settings, &name);
            match remote::is_tolerated_error(&settings, &problem) {
                true => warnings.push(format!("{problem}; the default applies")),
                false => problems.push(problem),
            }
        }
        // `new` reports only the first conflict, so drop the offending value and retry to find the rest.
        loop {
            let problem = match BrokerConfig::new(settings.clone(), host_name) {
                Ok(mut config) if problems.is_empty() => {
                    config.environment_warnings.extend(warnings);
                    return Ok(config);
                }
                Ok(_) => break,
                Err(problem) => problem,
            };
            let blamed = offending_property(&settings, &problem);
            problems.push(problem);
            match blamed {
                Some(name) => drop_with_related(&mut settings, &name),
                None => break,
            }
        }
        problems.sort_by(|one, other| one.origin().cmp(&other.origin()));
        Err(Problems(problems))
    }
}

/// The property that caused an error, identified by its origin. Only `--set` can be the origin of several properties.
fn offending_property(settings: &Settings, problem: &ConfigError) -> Option<String> {
    let same_origin = settings
        .set_at_start()
        .filter(|(_, _, origin)| Some(*origin) == problem.origin());
    let names: Vec<&str> = same_origin.map(|(name, ..)| name).collect();
    let text = problem.to_string();
    let blamed = names.iter().find(|name| names.len() == 1 || text.contains(**name));
    blamed.map(|name| (*name).to_owned())
}

fn drop_with_related(settings: &mut Settings, name: &str) {
    settings.forget(name);
    for related in RELATED_PROPERTY_GROUPS.iter().filter(|related| related.contains(&name)) {
        related.iter().for_each(|name| settings.forget(name));
    }
}
