//! What a session can SET and SHOW. None of it lifts a limit.

use std::collections::BTreeMap;
use std::time::Duration;

use values::Zone;

use crate::{Fault, Result};

/// The release of PostgreSQL whose catalogs and protocol clients may count on.
pub(crate) const VERSION: &str = "14.0";
const LONGEST_VALUE: usize = 256;

/// What a setting can be set to.
#[derive(Clone, Copy)]
enum Rule {
    /// What it is, also by these beginnings in lower case.
    Stays(&'static [&'static str]),
    /// Anything: it changes nothing here.
    Any,
    Zone,
    Time,
}

const ISOLATION: Rule = Rule::Stays(&["read uncommitted"]);

/// Name, default and rule. Clients are told the first [`TOLD`] unasked.
const KNOWN: &[(&str, &str, Rule)] = &[
    ("application_name", "", Rule::Any),
    ("client_encoding", "UTF8", Rule::Stays(&["utf-8", "unicode"])),
    ("DateStyle", "ISO, MDY", Rule::Stays(&["iso"])),
    ("integer_datetimes", "on", Rule::Stays(&[])),
    ("IntervalStyle", "postgres", Rule::Stays(&[])),
    ("is_superuser", "off", Rule::Stays(&[])),
    ("server_encoding", "UTF8", Rule::Stays(&[])),
    ("server_version", VERSION, Rule::Stays(&[])),
    ("standard_conforming_strings", "on", Rule::Stays(&[])),
    ("TimeZone", "UTC", Rule::Zone),
    ("bytea_output", "hex", Rule::Stays(&[])),
    ("client_min_messages", "notice", Rule::Any),
    ("default_transaction_isolation", "read committed", ISOLATION),
    (
        "default_transaction_read_only",
        "on",
        Rule::Stays(&["off", "true", "false"]),
    ),
    ("extra_float_digits", "1", Rule::Any),
    ("idle_in_transaction_session_timeout", "0", Rule::Any),
    ("jit", "off", Rule::Any),
    ("lock_timeout", "0", Rule::Any),
    ("max_identifier_length", "255", Rule::Stays(&[])),
    ("max_index_keys", "32", Rule::Stays(&[])),
    ("role", "none", Rule::Stays(&[])),
    ("search_path", "public", Rule::Any),
    ("server_version_num", "140000", Rule::Stays(&[])),
    ("statement_timeout", "0", Rule::Time),
    ("transaction_isolation", "read committed", ISOLATION),
    ("transaction_read_only", "on", Rule::Stays(&["off", "true", "false"])),
];
const TOLD: usize = 10;

/// The settings of a session.
#[derive(Debug, Clone, Default)]
pub(crate) struct Settings {
    zone: Option<Zone>,
    set: BTreeMap<&'static str, String>,
    /// What the client has called the database. There is one.
    pub(crate) database: Option<String>,
    /// The session's number.
    pub(crate) session: i32,
}

impl Settings {
    pub(crate) fn get(&self, name: &str) -> Result<&str> {
        let (name, default, _) = known(name)?;
        Ok(self.set.get(name).map_or(default, String::as_str))
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) -> Result<()> {
        let (name, default, rule) = known(name)?;
        let lower = value.to_lowercase();
        let problem = match rule {
            _ if value.len() > LONGEST_VALUE => "the value is too long".to_owned(),
            Rule::Stays(others)
                if value.eq_ignore_ascii_case(default) || others.iter().any(|it| lower.starts_with(it)) =>
            {
                return Ok(());
            }
            Rule::Stays(_) => format!("it is always '{default}'"),
            Rule::Zone => {
                let name_of_zone = self.zone.insert(Zone::parse(value)?).name().to_owned();
                return self.keep(name, &name_of_zone);
            }
            Rule::Time if time(value).is_none() => "use a duration such as '500ms', '30s' or '5min'".to_owned(),
            Rule::Any | Rule::Time => return self.keep(name, value),
        };
        Err(Fault::Unsupported.because(format!("cannot set {name} to '{value}': {problem}")))
    }

    fn keep(&mut self, name: &'static str, value: &str) -> Result<()> {
        self.set.insert(name, value.to_owned());
        Ok(())
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = (&'static str, &str)> {
        KNOWN
            .iter()
            .map(|(name, ..)| (*name, self.get(name).unwrap_or_default()))
    }

    /// Those that clients are told unasked.
    pub(crate) fn told(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.all().take(TOLD)
    }

    pub(crate) fn database(&self) -> &str {
        self.database.as_deref().unwrap_or("weir")
    }

    pub(crate) fn zone(&self) -> Zone {
        self.zone.clone().unwrap_or_default()
    }

    /// The time that the client gives a query, if it has said any.
    pub(crate) fn timeout(&self) -> Option<Duration> {
        time(self.get("statement_timeout").ok()?).filter(|time| !time.is_zero())
    }
}

fn known(name: &str) -> Result<(&'static str, &'static str, Rule)> {
    let found = KNOWN.iter().find(|(known, ..)| known.eq_ignore_ascii_case(name));
    let unknown = || Fault::Invalid.because(format!("unknown setting '{name}'; see SHOW ALL"));
    found.copied().ok_or_else(unknown)
}

fn time(text: &str) -> Option<Duration> {
    let (count, unit) = text.split_at(text.find(|it: char| !it.is_ascii_digit()).unwrap_or(text.len()));
    let ms = match unit.trim() {
        "" | "ms" => 1,
        "s" => 1_000,
        "min" => 60_000,
        "h" => 3_600_000,
        _ => return None,
    };
    Some(Duration::from_millis(count.parse::<u64>().ok()?.checked_mul(ms)?))
}
