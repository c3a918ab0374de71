//! The values that were set for a broker, each with where it was set, over the table's defaults.
//!
//! Invariant: every value of a known name in here passed its check and is not a refused one. What the start was given
//! under an unknown name is kept as text, for the warning and for what DescribeConfigs lists. Of a setting without effect,
//! whose value stops nobody, a wrong one is kept as [`Value::Null`]: the default holds.

use std::collections::BTreeMap;
use std::fmt;

use super::error::{ConfigError, InvalidValue};
use super::hint;
use super::properties::{self, BrokerName, Class, ConfigType, Property, Reason, Update};
use super::source::ConfigSource;
use super::typing_error::refused_typing_error;
use super::value::Value;

/// Where a value was set.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    /// Nowhere: the table's default.
    Default,
    /// By a flag that stands for other defaults, named here.
    Preset(&'static str),
    /// In a properties file.
    File {
        /// The file's name, as the user gave it.
        name: String,
        /// The line, from 1.
        line: usize,
    },
    /// In the environment variable named here.
    Environment(String),
    /// By `--set` on the command line.
    Set,
    /// By a flag of its own on the command line, named here.
    Flag(&'static str),
    /// By a request to the running broker, on the resource named here.
    Request(&'static str),
}

impl Origin {
    /// How strong the place is: flags win over `--set`, that over the environment, that over the file, that over
    /// presets and defaults.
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

/// A name that was given a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    /// The property's name.
    pub name: String,
    /// Its value, as it was written.
    pub value: String,
    /// Where.
    pub origin: Origin,
}

#[derive(Debug, Clone, PartialEq)]
struct Setting {
    value: Value,
    origin: Origin,
}

/// A checked configuration of a broker.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Settings {
    /// Set at start.
    fixed: BTreeMap<String, Setting>,
    /// Set by request for every broker of the cluster.
    cluster_wide: BTreeMap<String, Value>,
    /// Set by request for this broker.
    this_broker: BTreeMap<String, Value>,
    /// Set at start, and replaced by a stronger layer: not checked.
    hidden: Vec<Assignment>,
    /// Sentences about what was set at start and was passed over for a stronger or a later value, where that may surprise.
    remarks: Vec<String>,
}

impl Settings {
    /// Checks what was set; the first of several problems is told. See [`Settings::read`].
    pub fn new(assignments: impl IntoIterator<Item = Assignment>) -> Result<Self, ConfigError> {
        let (settings, problems) = Settings::read(assignments);
        problems
            .into_iter()
            .next()
            .map_or(Ok(settings), |(_, problem)| Err(problem))
    }

    /// Checks what was set, and gives what is sound with all problems, each with the name that has it, in the order of
    /// where they stand. Of several assignments of a name, the one of the strongest layer holds, within a layer the last;
    /// the others are not even looked at, so that a stronger layer can mend a weaker one.
    pub fn read(assignments: impl IntoIterator<Item = Assignment>) -> (Self, Vec<(String, ConfigError)>) {
        let mut settings = Settings::default();
        let mut strongest: BTreeMap<String, Assignment> = BTreeMap::new();
        let mut hidden = Vec::new();
        for assignment in assignments {
            let earlier = strongest.get(&assignment.name);
            if earlier.is_some_and(|earlier| earlier.origin.layer() > assignment.origin.layer()) {
                hidden.push(assignment);
                continue;
            }
            settings
                .remarks
                .extend(earlier.and_then(|earlier| said_twice(earlier, &assignment)));
            hidden.extend(strongest.insert(assignment.name.clone(), assignment));
        }
        hidden.retain(|hidden| hidden.origin.layer() < strongest[&hidden.name].origin.layer());
        settings.hidden = hidden;
        let remark = drop_advertised(&mut strongest, &settings.hidden);
        settings.remarks.extend(remark);
        let names_directory = |it: &Assignment| ["log.dir", "log.dirs"].contains(&&*it.name) && it.origin.layer() > 1;
        let has_directory = strongest.values().any(names_directory);
        let mut problems = Vec::new();
        for (name, Assignment { value, origin, .. }) in strongest {
            match checked_at_start(&name, &value, &origin, has_directory) {
                Ok(value) => {
                    settings.fixed.insert(name, Setting { value, origin });
                }
                Err(_) if !properties::has_effect(&name) => {
                    let value = Value::Null;
                    settings.fixed.insert(name, Setting { value, origin });
                }
                Err(problem) => problems.push((name, problem)),
            }
        }
        problems.sort_by(|(_, one), (_, other)| one.origin().cmp(&other.origin()));
        (settings, problems)
    }

    /// What was set at start, with where, ordered by name.
    pub fn set_at_start(&self) -> impl Iterator<Item = (&str, &Value, &Origin)> {
        self.fixed
            .iter()
            .map(|(name, setting)| (name.as_str(), &setting.value, &setting.origin))
    }

    /// Sentences about values that were passed over at start.
    pub fn remarks(&self) -> &[String] {
        &self.remarks
    }

    /// What was set at start and does not hold, for a stronger layer sets the same.
    pub fn hidden(&self) -> &[Assignment] {
        &self.hidden
    }

    /// Takes back what was set at start under a name.
    pub fn forget(&mut self, name: &str) {
        self.fixed.remove(name);
    }

    /// The same, with what requests have set on the cluster and on this broker.
    pub fn with_dynamic(
        &self,
        cluster_wide: &BTreeMap<String, String>,
        this_broker: &BTreeMap<String, String>,
    ) -> Result<Self, ConfigError> {
        let checked_all = |texts: &BTreeMap<String, String>, for_all: bool| {
            let check = |(name, text): (&String, &String)| {
                let value = checked(name, text, &Origin::Request("broker"))?;
                // References are resolved at startup only, so the value would promise what does not happen.
                if name == "config.providers" && !value.to_string().is_empty() {
                    return Err(ConfigError::Refused {
                        origin: Origin::Request("broker"),
                        name: name.clone(),
                        reason: Reason::ConfigProvider,
                    });
                }
                check_dynamic(name, for_all)?;
                Ok((name.clone(), value))
            };
            texts.iter().map(check).collect::<Result<BTreeMap<_, _>, ConfigError>>()
        };
        let (cluster_wide, this_broker) = (checked_all(cluster_wide, true)?, checked_all(this_broker, false)?);
        Ok(Settings {
            fixed: self.fixed.clone(),
            cluster_wide,
            this_broker,
            hidden: self.hidden.clone(),
            remarks: self.remarks.clone(),
        })
    }

    /// Where the value that holds was set.
    pub fn origin(&self, name: &str) -> Origin {
        if self.this_broker.contains_key(name) || self.cluster_wide.contains_key(name) {
            return Origin::Request("broker");
        }
        self.fixed
            .get(name)
            .map_or(Origin::Default, |setting| setting.origin.clone())
    }

    /// What a source alone says of a name, `None` where it says nothing.
    pub fn at(&self, source: ConfigSource, name: &str) -> Option<Value> {
        match source {
            ConfigSource::DynamicBroker => self.this_broker.get(name).cloned(),
            ConfigSource::DynamicDefaultBroker => self.cluster_wide.get(name).cloned(),
            ConfigSource::StaticBroker => self.fixed.get(name).map(|setting| setting.value.clone()),
            ConfigSource::Default => properties::broker_property(name).map(Property::default_value),
            ConfigSource::DynamicTopic | ConfigSource::ClientMetrics | ConfigSource::Group => None,
        }
        .filter(|value| *value != Value::Null)
    }

    /// The value that holds; `Null` where none does.
    pub fn value(&self, name: &str) -> Value {
        ConfigSource::OF_BROKERS
            .into_iter()
            .find_map(|source| self.at(source, name))
            .unwrap_or(Value::Null)
    }

    /// The names that were set, at start or by request, ordered.
    pub fn names(&self) -> Vec<&str> {
        let all = self
            .fixed
            .keys()
            .chain(self.cluster_wide.keys())
            .chain(self.this_broker.keys());
        let mut names: Vec<&str> = all.map(String::as_str).collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    /// A number that may have no value.
    pub fn optional_int(&self, name: &str) -> Option<i64> {
        match self.value(name) {
            Value::Int(value) => Some(value),
            _ => None,
        }
    }

    /// A LONG.
    pub fn long(&self, name: &str) -> i64 {
        self.optional_int(name)
            .expect("a number with a default: a test reads them all")
    }

    /// A SHORT or an INT.
    pub fn int(&self, name: &str) -> i32 {
        i32::try_from(self.long(name)).expect("the table says INT, and the value was read as one")
    }

    /// An INT that its check keeps from being negative.
    pub fn count(&self, name: &str) -> usize {
        usize::try_from(self.long(name)).expect("the table says that it is at least 0")
    }

    /// A DOUBLE.
    pub fn double(&self, name: &str) -> f64 {
        match self.value(name) {
            Value::Double(value) => value,
            other => unreachable!("{name} is no DOUBLE but {other:?}"),
        }
    }

    /// A BOOLEAN.
    pub fn bool(&self, name: &str) -> bool {
        self.value(name) == Value::Bool(true)
    }

    /// A STRING that is not empty.
    pub fn text(&self, name: &str) -> Option<String> {
        self.value(name).to_text().filter(|text| !text.is_empty())
    }

    /// A LIST.
    pub fn list(&self, name: &str) -> Vec<String> {
        match self.value(name) {
            Value::List(values) => values,
            _ => Vec::new(),
        }
    }
}

/// A file that gives a name two values: the later one holds, as in Kafka.
fn said_twice(earlier: &Assignment, later: &Assignment) -> Option<String> {
    let (Origin::File { line, .. }, Origin::File { .. }) = (&earlier.origin, &later.origin) else {
        return None;
    };
    let name = &later.name;
    (earlier.value.trim() != later.value.trim())
        .then(|| format!("{}: {name} overrides the different value on line {line}", later.origin))
}

/// If the environment overrides a file's listeners, the file's advertised addresses belong to the overridden ones.
fn drop_advertised(strongest: &mut BTreeMap<String, Assignment>, hidden: &[Assignment]) -> Option<String> {
    const NAME: &str = "advertised.listeners";
    let listeners = strongest.get("listeners")?.origin.clone();
    let advertised = strongest.get(NAME)?.origin.clone();
    let are_apart = matches!((&listeners, &advertised), (Origin::Environment(_), Origin::File { .. }));
    let is_overridden = |it: &Assignment| it.name == "listeners" && matches!(it.origin, Origin::File { .. });
    (are_apart && hidden.iter().any(is_overridden)).then(|| {
        strongest.remove(NAME);
        format!("{advertised}: {NAME} is ignored because {listeners} is set without KAFKA_ADVERTISED_LISTENERS")
    })
}

/// Reads a value that was set at start. An unknown name is an error only if it is a dangerous typing error: Kafka ignores
/// what it does not know, and plug-ins, other releases and distributions have names of their own.
fn checked_at_start(name: &str, text: &str, origin: &Origin, has_directory: bool) -> Result<Value, ConfigError> {
    if let Some(known) = properties::find_broker_name(name) {
        return checked_with_hint(known, name, text, origin);
    }
    match refused_typing_error(name, origin, has_directory) {
        Some(nearest) => Err(ConfigError::Unknown {
            origin: origin.clone(),
            name: name.to_owned(),
            nearest,
        }),
        None => Ok(Value::Text(text.to_owned())),
    }
}

/// Reads the value of a known name. What people's files have and Kafka's types have not is told with the right way to
/// write it, but for a comma too many, which means nothing.
fn checked_with_hint(known: BrokerName, name: &str, text: &str, origin: &Origin) -> Result<Value, ConfigError> {
    let (BrokerName::Property(property) | BrokerName::OfListener(property)) = known else {
        return checked(name, text, origin);
    };
    let hinted = |hint| InvalidValue::Hinted { hint };
    if let Some(hint) = hint::of_free_text(name, text, origin) {
        return Err(invalid(property, name, text, origin, hinted(hint)));
    }
    let listed: Vec<&str> = text.split(',').filter(|element| !element.trim().is_empty()).collect();
    let text = match property.kind {
        ConfigType::List => &listed.join(","),
        _ => text,
    };
    checked(name, text, origin).map_err(|error| match (error, hint::of_refused(property, text, origin)) {
        (ConfigError::Invalid { .. }, Some(hint)) => invalid(property, name, text, origin, hinted(hint)),
        (error, _) => error,
    })
}

fn invalid(property: &Property, name: &str, text: &str, origin: &Origin, problem: InvalidValue) -> ConfigError {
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

/// Reads the value of a broker's property, unless it is unknown, wrong or refused.
fn checked(name: &str, text: &str, origin: &Origin) -> Result<Value, ConfigError> {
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

/// Reads the value of a property that is written under `name`, unless it is wrong or refused.
pub fn checked_property(property: &Property, name: &str, text: &str, origin: &Origin) -> Result<Value, ConfigError> {
    let value = parsed(property, name, text, origin)?;
    match property.class {
        // An empty text promises nothing, whatever the default is.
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

fn parsed(property: &Property, name: &str, text: &str, origin: &Origin) -> Result<Value, ConfigError> {
    property
        .parse(text)
        .map_err(|problem| invalid(property, name, text, origin, problem))
}

fn check_dynamic(name: &str, for_all: bool) -> Result<(), ConfigError> {
    let not = |how| {
        Err(ConfigError::NotDynamic {
            name: name.to_owned(),
            how,
        })
    };
    match properties::find_broker_name(name) {
        Some(BrokerName::Property(property)) => match property.update {
            _ if property.needs_restart() => {
                not("at run time: set it in the configuration file and restart the broker")
            }
            Update::PerBroker if for_all => not("cluster-wide: specify a broker"),
            _ => Ok(()),
        },
        Some(BrokerName::OfListener(_)) if for_all => not("cluster-wide: specify a broker"),
        _ => Ok(()),
    }
}
