//! All that is wrong with a configuration, told at once, so that a file is mended in one go.

use std::fmt;

use super::broker::BrokerConfig;
use super::settings::{Assignment, Settings};
use super::{ConfigError, remote};

/// What is wrong with a configuration: at least one thing.
#[derive(Debug, Clone, PartialEq)]
pub struct Problems(Vec<ConfigError>);

/// One problem as its sentence, several as a line each.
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

/// Properties that are checked together: where one is wrong, what is said of the others may only follow from that.
const RELATED: [&[&str]; 6] = [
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
    /// Builds the configuration that a start is given, or tells all that is wrong with it, the problems with reading it among
    /// them. `host_name` as in [`BrokerConfig::new`].
    pub fn at_start(
        assignments: impl IntoIterator<Item = Assignment>,
        mut problems: Vec<ConfigError>,
        host_name: &str,
    ) -> Result<Self, Problems> {
        let (mut settings, found) = Settings::read(assignments);
        let mut warnings = Vec::new();
        for (name, problem) in found {
            forget(&mut settings, &name);
            match remote::tolerates(&settings, &problem) {
                true => warnings.push(format!("{problem}; the default applies")),
                false => problems.push(problem),
            }
        }
        // What does not fit together is found one by one. Each time the value is taken out that was found, for the rest to
        // be looked at.
        loop {
            let problem = match BrokerConfig::new(settings.clone(), host_name) {
                Ok(mut config) if problems.is_empty() => {
                    config.environment_warnings.extend(warnings);
                    return Ok(config);
                }
                Ok(_) => break,
                Err(problem) => problem,
            };
            let blamed = blamed(&settings, &problem);
            problems.push(problem);
            match blamed {
                Some(name) => forget(&mut settings, &name),
                None => break,
            }
        }
        problems.sort_by(|one, other| one.origin().cmp(&other.origin()));
        Err(Problems(problems))
    }
}

/// The name whose value a problem is about: the one that was set there. Only `--set` can stand for several.
fn blamed(settings: &Settings, problem: &ConfigError) -> Option<String> {
    let there = settings
        .set_at_start()
        .filter(|(_, _, origin)| Some(*origin) == problem.origin());
    let names: Vec<&str> = there.map(|(name, ..)| name).collect();
    let text = problem.to_string();
    let blamed = names.iter().find(|name| names.len() == 1 || text.contains(**name));
    blamed.map(|name| (*name).to_owned())
}

fn forget(settings: &mut Settings, name: &str) {
    settings.forget(name);
    for related in RELATED.iter().filter(|related| related.contains(&name)) {
        related.iter().for_each(|name| settings.forget(name));
    }
}
