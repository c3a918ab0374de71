//! A broker's configured values and their origins, layered over the defaults.
//!
//! Invariant: every stored value of a known property is valid and supported. Unknown startup properties are kept as
//! text, for the warning and for DescribeConfigs. An invalid value of a property without effect does not prevent
//! startup: it is stored as [`Value::Null`], so the default applies.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::error::{ConfigError, InvalidValue};
use super::hint;
use super::properties::{self, BrokerName, Class, ConfigType, Property, Reason, Update};
use super::source::ConfigSource;
use super::typing_error::fatal_typo;
use super::value::Value;

/// Where a value was set.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    /// Not set: the default from the property table.
    Default,
    /// By the named flag, which selects different defaults.
    Preset(&'static str),
    /// In a properties file.
    File {
        /// The file's name, as the user gave it.
        name: String,
        /// The 1-based line number.
        line: usize,
    },
    /// In the environment variable named here.
    Environment(String),
    /// By `--set` on the command line.
    Set,
    /// By the named command-line flag.
    Flag(&'static str),
    /// Dynamically, on the named resource type.
    Request(&'static str),
}

impl Origin {
    /// The precedence. From highest to lowest: dynamic, flags, `--set`, environment, file, presets, defaults.
    pub fn layer(&self) -> u8 {
        match self {
            Origin::Default => 0,
            Origin::Preset(_) => 1,
            Origin::File { .. } => 2,
            Origin::Environment(_) => 3,
            Origin::Set => 4,
            Origin::Flag(_) => 5,
            Origin::Request(_) => 6,
        }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::Default => f.write_str("default"),
            Origin::File { name, line } => write!(f, "{name}, line {line}"),
            Origin::Environment(variable) => f.write_str(variable),
            Origin::Set => f.write_str("--set"),
            Origin::Preset(flag) | Origin::Flag(flag) => f.write_str(flag),
            Origin::Request(resource) => write!(f, "{resource} configuration"),
        }
    }
}

/// A `name=value` pair and its origin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    pub name: String,
    /// The unparsed value.
    pub value: String,
    pub origin: Origin,
}

#[derive(Debug, Clone, PartialEq)]
struct Setting {
    value: Value,
    origin: Origin,
}

/// A validated broker configuration.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Settings {
    /// Static configuration, set at startup.
    startup: BTreeMap<String, Setting>,
    /// Dynamic cluster-wide configuration.
    cluster_wide: BTreeMap<String, Value>,
    /// Dynamic per-broker configuration.
    this_broker: BTreeMap<String, Value>,
    /// Static values overridden by a higher-precedence layer. They are not validated.
    overridden: Vec<Assignment>,
    /// Warnings about static values that were overridden in a possibly surprising way.
    warnings: Vec<String>,
}

impl Settings {
    /// Validates the assignments and fails with the first error. See [`Settings::read`].
    pub fn new(assignments: impl IntoIterator<Item = Assignment>) -> Result<Self, ConfigError> {
        let (settings, problems) = Settings::read(assignments);
        problems
            .into_iter()
            .next()
            .map_or(Ok(settings), |(_, problem)| Err(problem))
    }

    /// Returns the valid settings, and all errors with their property names, ordered by origin. If a name is assigned
    /// more than once, the highest-precedence layer wins, and within a layer the last assignment. Overridden values are
    /// not validated, so a higher layer can fix an error in a lower one.
    pub fn read(assignments: impl IntoIterator<Item = Assignment>) -> (Self, Vec<(String, ConfigError)>) {
        let mut settings = Settings::default();
        let mut effective: BTreeMap<String, Assignment> = BTreeMap::new();
        let mut hidden = Vec::new();
        for assignment in assignments {
            let earlier = effective.get(&assignment.name);
            if earlier.is_some_and(|earlier| earlier.origin.layer() > assignment.origin.layer()) {
                hidden.push(assignment);
                continue;
            }
            settings
                .warnings
                .extend(earlier.and_then(|earlier| duplicate_warning(earlier, &assignment)));
            hidden.extend(effective.insert(assignment.name.clone(), assignment));
        }
        hidden.retain(|hidden| hidden.origin.layer() < effective[&hidden.name].origin.layer());
        settings.overridden = hidden;
        let remark = drop_stale_advertised_listeners(&mut effective, &settings.overridden);
        settings.warnings.extend(remark);
        let names_directory = |it: &Assignment| ["log.dir", "log.dirs"].contains(&&*it.name) && it.origin.layer() > 1;
        let has_directory = effective.values().any(names_directory);
        let mut problems = Vec::new();
        for (name, Assignment { value, origin, .. }) in effective {
            match parse_static(&name, &value, &origin, has_directory) {
                Ok(value) => {
                    settings.startup.insert(name, Setting { value, origin });
                }
                Err(_) if !properties::has_effect(&name) => {
                    let value = Value::Null;
                    settings.startup.insert(name, Setting { value, origin });
                }
                Err(problem) => problems.push((name, problem)),
            }
        }
        problems.sort_by(|(_, one), (_, other)| one.origin().cmp(&other.origin()));
        (settings, problems)
    }

    /// The static settings and their origins, ordered by name.
    pub fn set_at_start(&self) -> impl Iterator<Item = (&str, &Value, &Origin)> {
        self.startup
            .iter()
            .map(|(name, setting)| (name.as_str(), &setting.value, &setting.origin))
    }

    /// Warnings about values that were overridden at startup.
    pub fn override_warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The static assignments that a higher-precedence layer overrides.
    pub fn hidden(&self) -> &[Assignment] {
        &self.overridden
    }

    /// Removes a static setting.
    pub fn forget(&mut self, name: &str) {
        self.startup.remove(name);
    }

    /// Returns these settings with the given dynamic configuration.
    pub fn with_dynamic(
        &self,
        cluster_wide: &BTreeMap<String, String>,
        this_broker: &BTreeMap<String, String>,
    ) -> Result<Self, ConfigError> {
        let checked_all = |texts: &BTreeMap<String, String>, is_cluster_wide: bool| {
            let check = |(name, text): (&String, &String)| {
                let value = parse_broker_value(name, text, &Origin::Request("broker"))?;
                // Provider references are resolved only at startup, so a dynamic value would have no effect.
                if name == "config.providers" && !value.to_string().is_empty() {
                    return Err(ConfigError::Refused {
                        origin: Origin::Request("broker"),
                        name: name.clone(),
                        reason: Reason::ConfigProvider,
                    });
                }
                check_dynamic(name, is_cluster_wide)?;
                Ok((name.clone(), value))
            };
            texts.iter().map(check).collect::<Result<BTreeMap<_, _>, ConfigError>>()
        };
        let (cluster_wide, this_broker) = (checked_all(cluster_wide, true)?, checked_all(this_broker, false)?);
        Ok(Settings {
            startup: self.startup.clone(),
            cluster_wide,
            this_broker,
            overridden: self.overridden.clone(),
            warnings: self.warnings.clone(),
        })
    }

    /// Where the effective value was set.
    pub fn origin(&self, name: &str) -> Origin {
        if self.this_broker.contains_key(name) || self.cluster_wide.contains_key(name) {
            return Origin::Request("broker");
        }
        self.startup
            .get(name)
            .map_or(Origin::Default, |setting| setting.origin.clone())
    }

    /// The value from one particular source, if it is set there.
    pub fn at(&self, source: ConfigSource, name: &str) -> Option<Value> {
        match source {
            ConfigSource::DynamicBroker => self.this_broker.get(name).cloned(),
            ConfigSource::DynamicDefaultBroker => self.cluster_wide.get(name).cloned(),
            ConfigSource::StaticBroker => self.startup.get(name).map(|setting| setting.value.clone()),
            ConfigSource::Default => properties::broker_property(name).map(Property::default_value),
            ConfigSource::DynamicTopic | ConfigSource::ClientMetrics | ConfigSource::Group => None,
        }
        .filter(|value| *value != Value::Null)
    }

    /// The effective value, or `Null` if there is none.
    pub fn value(&self, name: &str) -> Value {
        ConfigSource::OF_BROKERS
            .into_iter()
            .find_map(|source| self.at(source, name))
            .unwrap_or(Value::Null)
    }

    /// The sorted names of all static and dynamic settings.
    pub fn names(&self) -> Vec<&str> {
        let dynamic = self.cluster_wide.keys().chain(self.this_broker.keys());
        let names: BTreeSet<&str> = self.startup.keys().chain(dynamic).map(String::as_str).collect();
        names.into_iter().collect()
    }

    /// Reads an integer property that may be unset.
    pub fn optional_int(&self, name: &str) -> Option<i64> {
        match self.value(name) {
            Value::Int(value) => Some(value),
            _ => None,
        }
    }

    /// Reads a LONG property.
    pub fn long(&self, name: &str) -> i64 {
        self.optional_int(name)
            .expect("the property is an integer with a default")
    }

    /// Reads a SHORT or INT property.
    pub fn int(&self, name: &str) -> i32 {
        i32::try_from(self.long(name)).expect("the property was validated as an INT")
    }

    /// Reads an INT property that was validated as non-negative.
    pub fn count(&self, name: &str) -> usize {
        usize::try_from(self.long(name)).expect("the property was validated as non-negative")
    }

    /// Reads a DOUBLE property.
    pub fn double(&self, name: &str) -> f64 {
        match self.value(name) {
            Value::Double(value) => value,
            other => unreachable!("{name} is not a DOUBLE: {other:?}"),
        }
    }

    /// Reads a BOOLEAN property.
    pub fn bool(&self, name: &str) -> bool {
        self.value(name) == Value::Bool(true)
    }

    /// Reads a STRING property. Returns `None` if it is unset or empty.
    pub fn text(&self, name: &str) -> Option<String> {
        self.value(name).to_text().filter(|text| !text.is_empty())
    }

    /// Reads a LIST property.
    pub fn list(&self, name: &str) -> Vec<String> {
        match self.value(name) {
            Value::List(values) => values,
            _ => Vec::new(),
        }
    }
}

/// Warns if a file sets a property to two different values. The last wins, as in Kafka.
fn duplicate_warning(earlier: &Assignment, later: &Assignment) -> Option<String> {
    let (Origin::File { line, .. }, Origin::File { .. }) = (&earlier.origin, &later.origin) else {
        return None;
    };
    let name = &later.name;
    (earlier.value.trim() != later.value.trim())
        .then(|| format!("{}: {name} overrides the different value on line {line}", later.origin))
}

/// If the environment overrides a file's `listeners`, the file's `advertised.listeners` no longer match them and are
/// dropped.
fn drop_stale_advertised_listeners(
    effective: &mut BTreeMap<String, Assignment>,
    hidden: &[Assignment],
) -> Option<String> {
    const NAME: &str = "advertised.listeners";
    let listeners = effective.get("listeners")?.origin.clone();
    let advertised = effective.get(NAME)?.origin.clone();
    let are_apart = matches!((&listeners, &advertised), (Origin::Environment(_), Origin::File { .. }));
    let is_overridden = |it: &Assignment| it.name == "listeners" && matches!(it.origin, Origin::File { .. });
    (are_apart && hidden.iter().any(is_overridden)).then(|| {
        effective.remove(NAME);
        format!("{advertised}: {NAME} is ignored because {listeners} is set without KAFKA_ADVERTISED_LISTENERS")
    })
}

/// Parses a static setting. An unknown name is an error only if it is a dangerous typo: Kafka ignores unknown names,
/// and plugins, other releases and distributions define their own.
fn parse_static(name: &str, text: &str, origin: &Origin, has_directory: bool) -> Result<Value, ConfigError> {
    if let Some(known) = properties::find_broker_name(name) {
        return parse_with_hint(known, name, text, origin);
    }
    match fatal_typo(name, origin, has_directory) {
        Some(nearest) => Err(ConfigError::Unknown {
            origin: origin.clone(),
            name: name.to_owned(),
            nearest,
        }),
        None => Ok(Value::Text(text.to_owned())),
    }
}

/// Parses a known property, and suggests a correction for common syntax mistakes. Extra commas in lists are ignored.
fn parse_with_hint(known: BrokerName, name: &str, text: &str, origin: &Origin) -> Result<Value, ConfigError> {
    let (BrokerName::Property(property) | BrokerName::OfListener(property)) = known else {
        return parse_broker_value(name, text, origin);
    };
    let hinted = |hint| InvalidValue::Hinted { hint };
    if let Some(hint) = hint::of_free_text(name, text, origin) {
        return Err(invalid_value_error(property, name, text, origin, hinted(hint)));
    }
    let listed: Vec<&str> = text.split(',').filter(|element| !element.trim().is_empty()).collect();
    let text = match property.kind {
        ConfigType::List => &listed.join(","),
        _ => text,
    };
    parse_broker_value(name, text, origin).map_err(|error| match (error, hint::of_refused(property, text, origin)) {
        (ConfigError::Invalid { .. }, Some(hint)) => invalid_value_error(property, name, text, origin, hinted(hint)),
        (error, _) => error,
    })
}

fn invalid_value_error(
    property: &Property,
    name: &str,
    text: &str,
    origin: &Origin,
    problem: InvalidValue,
) -> ConfigError {
    ConfigError::Invalid {
        origin: origin.clone(),
        name: name.to_owned(),
        value: if property.is_sensitive() {
            "(hidden)".to_owned()
        } else {
            text.trim().to_owned()
        },
        problem,
    }
}

/// Parses a broker property. Fails if it is unknown, invalid or unsupported.
fn parse_broker_value(name: &str, text: &str, origin: &Origin) -> Result<Value, ConfigError> {
    let property = match properties::find_broker_name(name) {
        Some(BrokerName::Property(property) | BrokerName::OfListener(property)) => property,
        Some(BrokerName::OfPlugin(_)) => return Ok(Value::Text(text.to_owned())),
        None => {
            let nearest = properties::nearest_broker_name(name);
            return Err(ConfigError::Unknown {
                origin: origin.clone(),
                name: name.to_owned(),
                nearest,
            });
        }
    };
    checked_property(property, name, text, origin)
}

/// Parses a value of `property`, which was set as `name`. Fails if it is invalid or unsupported.
pub fn checked_property(property: &Property, name: &str, text: &str, origin: &Origin) -> Result<Value, ConfigError> {
    let invalid = |problem| invalid_value_error(property, name, text, origin, problem);
    let value = property.parse(text).map_err(invalid)?;
    match property.class {
        // An empty value enables nothing, so it is accepted whatever the default is.
        Class::Refused(reason) if value != property.default_value() && !value.to_string().is_empty() => {
            Err(ConfigError::Refused {
                origin: origin.clone(),
                name: name.to_owned(),
                reason,
            })
        }
        _ => Ok(value),
    }
}

fn check_dynamic(name: &str, is_cluster_wide: bool) -> Result<(), ConfigError> {
    let how = match properties::find_broker_name(name) {
        Some(BrokerName::Property(property)) if property.needs_restart() => {
            "at run time: set it in the configuration file and restart the broker"
        }
        Some(BrokerName::Property(property)) if property.update != Update::PerBroker => return Ok(()),
        Some(BrokerName::Property(_) | BrokerName::OfListener(_)) if is_cluster_wide => {
            "cluster-wide: specify a broker"
        }
        _ => return Ok(()),
    };
    let name = name.to_owned();
    Err(ConfigError::NotDynamic { name, how })
}
