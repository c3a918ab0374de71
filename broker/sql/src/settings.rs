//! Session settings (`SET` and `SHOW`).
//!
//! Invariant: a setting that would change a result in PostgreSQL either changes it here too or causes an error. The
//! exception is `search_path`, which always includes `public`. No setting can raise a limit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use values::Zone;

use crate::{Error, Fault, Result};

/// The PostgreSQL version whose catalogs and protocol Weir emulates.
pub(crate) const POSTGRES_VERSION: &str = "15.0";
const MAX_VALUE_BYTES: usize = 256;
/// The maximum number of application-defined settings, which have a dot in their name.
const MAX_CUSTOM_SETTINGS: usize = 32;

/// The values that a setting accepts.
#[derive(Clone, Copy)]
enum Rule {
    /// Only the default value.
    Fixed,
    Any,
    Bool,
    /// Only `on`.
    On,
    /// Any boolean is accepted, since writes fail anyway.
    ReadOnly,
    OneOf(&'static [&'static str]),
    Range(i64, i64),
    Duration,
    DateStyle,
    Encoding,
    User,
    Zone,
}

const ISOLATION_LEVELS: Rule = Rule::OneOf(&["read committed", "read uncommitted"]);
#[rustfmt::skip]
const MESSAGE_LEVELS: Rule = Rule::OneOf(&["debug5", "debug4", "debug3", "debug2", "debug1", "debug", "log", "info", "notice", "warning", "error"]);

/// Each setting's name, default and accepted values. Changes to the first [`REPORTED_SETTING_COUNT`] are sent to the client.
#[rustfmt::skip]
const DEFINITIONS: &[(&str, &str, Rule)] = &[
    ("application_name", "", Rule::Any),
    ("client_encoding", "UTF8", Rule::Encoding),
    ("DateStyle", "ISO, MDY", Rule::DateStyle),
    ("integer_datetimes", "on", Rule::On),
    ("IntervalStyle", "postgres", Rule::Fixed),
    ("is_superuser", "off", Rule::Fixed),
    ("server_encoding", "UTF8", Rule::Fixed),
    ("server_version", POSTGRES_VERSION, Rule::Fixed),
    ("session_authorization", "", Rule::User),
    ("standard_conforming_strings", "on", Rule::On),
    ("TimeZone", "UTC", Rule::Zone),
    ("bytea_output", "hex", Rule::Fixed),
    ("client_min_messages", "notice", MESSAGE_LEVELS),
    ("default_table_access_method", "heap", Rule::Fixed),
    ("default_tablespace", "", Rule::Fixed),
    ("default_transaction_isolation", "read committed", ISOLATION_LEVELS),
    ("default_transaction_read_only", "on", Rule::ReadOnly),
    ("extra_float_digits", "1", Rule::Range(-15, 3)),
    ("idle_in_transaction_session_timeout", "0", Rule::Duration),
    ("idle_session_timeout", "0", Rule::Duration),
    ("lc_collate", "C.UTF-8", Rule::Fixed),
    ("lc_ctype", "C.UTF-8", Rule::Fixed),
    ("lc_monetary", "C.UTF-8", Rule::Fixed),
    ("lc_numeric", "C.UTF-8", Rule::Fixed),
    ("lc_time", "C.UTF-8", Rule::Fixed),
    ("max_identifier_length", "255", Rule::Fixed),
    ("max_index_keys", "32", Rule::Fixed),
    ("role", "none", Rule::User),
    ("search_path", "\"$user\", public", Rule::Any),
    ("server_version_num", "150000", Rule::Fixed),
    ("statement_timeout", "0", Rule::Duration),
    ("transaction_isolation", "read committed", ISOLATION_LEVELS),
    ("transaction_read_only", "on", Rule::ReadOnly),
    // These affect only plans, locks and writes, so they cannot change a result.
    ("enable_seqscan", "on", Rule::Bool),
    ("geqo", "on", Rule::Bool),
    ("jit", "off", Rule::Bool),
    ("lock_timeout", "0", Rule::Duration),
    ("max_parallel_workers_per_gather", "2", Rule::Range(0, 1024)),
    ("plan_cache_mode", "auto", Rule::OneOf(&["auto", "force_generic_plan", "force_custom_plan"])),
    ("row_security", "on", Rule::Bool),
    ("synchronous_commit", "on", Rule::OneOf(&["on", "off", "local", "remote_write", "remote_apply"])),
    ("work_mem", "4MB", Rule::Any),
];
const REPORTED_SETTING_COUNT: usize = 11;
/// Each unit and its length in milliseconds, largest first.
const TIME_UNITS: [(&str, u64); 5] = [
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("min", 60_000),
    ("s", 1_000),
    ("ms", 1),
];

/// A session's settings, and the other session state that queries need.
#[derive(Debug, Clone, Default)]
pub(crate) struct Settings {
    zone: Zone,
    values: BTreeMap<&'static str, String>,
    custom: BTreeMap<String, String>,
    /// The database name that the client requested. All names refer to the same database.
    pub(crate) database: Option<String>,
    pub(crate) user: String,
    /// The session id, as `pg_backend_pid` returns it.
    pub(crate) backend_pid: i32,
    /// When the transaction began, as a `timestamptz`.
    pub(crate) transaction_start: Option<i64>,
    /// The calls of `set_config` in one query. The session applies them when that query ends.
    pub(crate) deferred: Arc<Mutex<Vec<Change>>>,
}

/// A change to one setting.
#[derive(Debug, Clone)]
pub(crate) struct Change {
    pub(crate) name: String,
    /// `None` resets the setting to its value at the start of the session.
    pub(crate) value: Option<String>,
    /// `SET LOCAL`: the change lasts until the transaction ends.
    pub(crate) is_local: bool,
}

/// A row of `pg_settings`.
pub(crate) struct PgSettingsRow {
    pub(crate) name: &'static str,
    pub(crate) value: String,
    pub(crate) default: &'static str,
    pub(crate) unit: Option<&'static str>,
    pub(crate) kind: &'static str,
}

impl Settings {
    pub(crate) fn get(&self, name: &str) -> Result<&str> {
        let Some((name, default, _)) = definition(name) else {
            let custom = self.custom.get(&name.to_ascii_lowercase());
            return custom.map(String::as_str).ok_or_else(|| unknown_setting(name));
        };
        match (self.values.get(name), name) {
            (Some(value), _) => Ok(value),
            (None, "transaction_isolation") => self.get("default_transaction_isolation"),
            (None, "session_authorization") => Ok(&self.user),
            (None, _) => Ok(default),
        }
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) -> Result<()> {
        if name.len().max(value.len()) > MAX_VALUE_BYTES {
            return Err(Fault::TooLarge.because(format!("a setting's name or value exceeds {MAX_VALUE_BYTES} bytes")));
        }
        match definition(name) {
            Some((name, default, rule)) => {
                let value = self.validate(name, default, rule, value)?;
                self.values.insert(name, value);
            }
            None if !is_custom(name) => return Err(unknown_setting(name)),
            None if self.custom.len() >= MAX_CUSTOM_SETTINGS && self.get(name).is_err() => {
                return Err(
                    Fault::TooLarge.because(format!("a session can have {MAX_CUSTOM_SETTINGS} custom settings"))
                );
            }
            None => _ = self.custom.insert(name.to_ascii_lowercase(), value.to_owned()),
        }
        Ok(())
    }

    /// `initial` has the values that a reset restores.
    pub(crate) fn apply(&mut self, change: &Change, initial: &Settings) -> Result<()> {
        let value = change.value.as_deref();
        self.set(
            &change.name,
            value.or(initial.get(&change.name).ok()).unwrap_or_default(),
        )
    }

    /// Validates a change and defers it until the query ends. Returns the value that `SHOW` will return.
    pub(crate) fn defer_change(&self, change: Change) -> Result<String> {
        let mut changed = self.clone();
        changed.apply(&change, self)?;
        let shown = changed.get(&change.name)?.to_owned();
        self.deferred.lock().push(change);
        Ok(shown)
    }

    pub(crate) fn pg_settings_rows(&self) -> impl Iterator<Item = PgSettingsRow> {
        let listed = DEFINITIONS.iter().filter(|(.., rule)| !matches!(rule, Rule::User));
        listed.map(|&(name, default, rule)| {
            let value = self.get(name).unwrap_or_default();
            let milliseconds = parse_millis(value).filter(|_| matches!(rule, Rule::Duration));
            PgSettingsRow {
                name,
                value: milliseconds.map_or_else(|| value.to_owned(), |it| it.to_string()),
                default,
                unit: milliseconds.map(|_| "ms"),
                kind: match rule {
                    Rule::Bool | Rule::On | Rule::ReadOnly => "bool",
                    Rule::OneOf(_) => "enum",
                    _ if default.parse::<i64>().is_ok() => "integer",
                    _ => "string",
                },
            }
        })
    }

    /// The settings that are reported to the client in `ParameterStatus` messages.
    pub(crate) fn reported_to_client(&self) -> impl Iterator<Item = (&'static str, &str)> {
        (DEFINITIONS[..REPORTED_SETTING_COUNT].iter()).map(|(name, ..)| (*name, self.get(name).unwrap_or_default()))
    }

    pub(crate) fn database(&self) -> &str {
        self.database.as_deref().unwrap_or("weir")
    }

    pub(crate) fn zone(&self) -> Zone {
        self.zone.clone()
    }

    pub(crate) fn search_path(&self) -> Vec<String> {
        let mut path = split_names(self.get("search_path").unwrap_or_default(), ',').unwrap_or_default();
        path.push("public".to_owned());
        path
    }

    pub(crate) fn options(&self) -> values::Options {
        let digits = self.get("extra_float_digits").ok().and_then(|it| it.parse().ok());
        values::Options {
            extra_float_digits: digits.filter(|it| *it < 1),
            has_other_date_order: self.get("DateStyle").is_ok_and(|it| !it.ends_with("MDY")),
        }
    }

    pub(crate) fn statement_timeout(&self) -> Option<Duration> {
        self.duration("statement_timeout")
    }

    /// The value of a timeout, unless it is disabled, which is the default.
    pub(crate) fn duration(&self, name: &str) -> Option<Duration> {
        let milliseconds = parse_millis(self.values.get(name)?);
        milliseconds.filter(|it| *it > 0).map(Duration::from_millis)
    }

    /// Validates a value and returns its canonical form, as `SHOW` prints it.
    fn validate(&mut self, name: &str, default: &str, rule: Rule, value: &str) -> Result<String> {
        let lower = value.trim().to_ascii_lowercase();
        let invalid = || Fault::Data.with_code("22023", format!("invalid value for parameter \"{name}\": \"{value}\""));
        let reject =
            |reason: &str| Err(Fault::Unsupported.because(format!("cannot set {name} to '{value}': {reason}")));
        let truth = || match lower.as_str() {
            "on" | "true" | "t" | "yes" | "y" | "1" => Ok(true),
            "off" | "false" | "f" | "no" | "n" | "0" => Ok(false),
            _ => Err(invalid()),
        };
        match rule {
            Rule::Any => Ok(value.to_owned()),
            Rule::Bool => Ok(if truth()? { "on" } else { "off" }.to_owned()),
            Rule::ReadOnly => truth().map(|_| default.to_owned()),
            Rule::On if truth()? => Ok(default.to_owned()),
            Rule::Fixed if lower.eq_ignore_ascii_case(default) => Ok(default.to_owned()),
            Rule::DateStyle => {
                let mut style = self.get(name)?;
                for word in lower.split([',', ' ']) {
                    style = match word {
                        "" | "iso" => style,
                        "mdy" | "us" | "noneuro" | "noneuropean" | "default" => default,
                        "dmy" | "euro" | "european" => "ISO, DMY",
                        "ymd" => "ISO, YMD",
                        _ => return reject("the output format is always ISO"),
                    };
                }
                Ok(style.to_owned())
            }
            Rule::On | Rule::Fixed => reject(&format!("it is always '{default}'")),
            Rule::OneOf(choices) if choices.contains(&lower.as_str()) => Ok(lower.clone()),
            Rule::OneOf(choices) => reject(&format!("the supported values are {}", choices.join(", "))),
            Rule::Range(min, max) => match lower.parse::<i64>().map_err(|_| invalid())? {
                number if (min..=max).contains(&number) => Ok(number.to_string()),
                _ => reject(&format!("the supported values are {min} to {max}")),
            },
            Rule::Duration => parse_millis(value).map(format_duration).ok_or_else(invalid),
            // PostgreSQL converts nothing for SQL_ASCII either.
            Rule::Encoding => match lower.replace(|it: char| !it.is_ascii_alphanumeric(), "").as_str() {
                "utf8" | "unicode" => Ok(default.to_owned()),
                "sqlascii" => Ok("SQL_ASCII".to_owned()),
                _ => reject("only UTF8 is supported"),
            },
            Rule::User if value == self.user || (name == "role" && value == default) => Ok(value.to_owned()),
            Rule::User => reject("a session cannot change its user"),
            Rule::Zone => {
                self.zone = Zone::parse(value)?;
                Ok(self.zone.name().to_owned())
            }
        }
    }
}

/// A setting's name as `SHOW` labels it.
pub(crate) fn canonical_name(name: &str) -> &str {
    definition(name).map_or(name, |(name, ..)| name)
}

/// Splits a list of identifiers, folding unquoted ones to lower case. Returns `None` if the list is empty or malformed.
pub(crate) fn split_names(mut text: &str, separator: char) -> Option<Vec<String>> {
    let mut names = Vec::new();
    loop {
        text = text.trim_start();
        let (name, rest) = match text.strip_prefix('"') {
            Some(quoted) => {
                let mut end = quoted.find('"')?;
                while quoted[end..].starts_with("\"\"") {
                    end += 2 + quoted[end + 2..].find('"')?;
                }
                (quoted[..end].replace("\"\"", "\""), &quoted[end + 1..])
            }
            None => {
                let end = text.find(|it: char| it == separator || it.is_whitespace());
                let (name, rest) = text.split_at(end.unwrap_or(text.len()));
                (Some(name).filter(|name| !name.is_empty())?.to_ascii_lowercase(), rest)
            }
        };
        names.push(name);
        if rest.trim_start().is_empty() {
            return Some(names);
        }
        text = rest.trim_start().strip_prefix(separator)?;
    }
}

fn definition(name: &str) -> Option<(&'static str, &'static str, Rule)> {
    DEFINITIONS
        .iter()
        .find(|(known, ..)| known.eq_ignore_ascii_case(name))
        .copied()
}

fn is_custom(name: &str) -> bool {
    let is_word = |part: &str| !part.is_empty() && part.chars().all(|it| it.is_alphanumeric() || it == '_');
    name.contains('.') && name.split('.').all(is_word)
}

fn unknown_setting(name: &str) -> Error {
    let message = format!("unrecognized or unsupported configuration parameter \"{name}\"; see SHOW ALL");
    Fault::Invalid.with_code("42704", message)
}

fn parse_millis(text: &str) -> Option<u64> {
    let (count, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let factor = match unit.trim() {
        "" => 1,
        unit => TIME_UNITS.iter().find(|(name, _)| *name == unit)?.1,
    };
    let total = (count.trim().parse::<f64>().ok()? * factor as f64).round_ties_even();
    (total >= 0.0).then_some(total.min(i32::MAX.into()) as u64)
}

fn format_duration(milliseconds: u64) -> String {
    let unit = (TIME_UNITS.iter()).find(|(_, factor)| milliseconds > 0 && milliseconds.is_multiple_of(*factor));
    unit.map_or_else(
        || "0".to_owned(),
        |(name, factor)| format!("{}{name}", milliseconds / factor),
    )
}
