//! Environment variables, and validation of values that would make `object_store` panic.

use std::collections::BTreeMap;
use std::path::PathBuf;

use reqwest::Url;

use crate::LocationError;

/// Trimmed, because secrets read from files often end with a newline. Empty variables count as unset.
#[derive(Clone)]
pub(crate) struct Variables(BTreeMap<String, String>);

pub(crate) fn environment() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
}

impl Variables {
    pub(crate) fn new(variables: impl IntoIterator<Item = (String, String)>) -> Self {
        let trimmed = variables
            .into_iter()
            .map(|(name, value)| (name, value.trim().to_owned()));
        Variables(trimmed.filter(|(_, value)| !value.is_empty()).collect())
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The value of the first of these that is set.
    pub(crate) fn first_set(&self, names: &[&str]) -> Option<&str> {
        names.iter().find_map(|name| self.get(name))
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(crate) fn is_true(&self, name: &str) -> bool {
        let value = self.get(name).unwrap_or_default().to_ascii_lowercase();
        ["1", "true", "on", "yes", "y"].contains(&value.as_str())
    }

    /// Sets a variable if it is unset.
    pub(crate) fn default_to(&mut self, name: &str, value: Option<&str>) {
        if let Some(value) = value {
            self.0.entry(name.to_owned()).or_insert_with(|| value.to_owned());
        }
    }

    /// The variables with this prefix that are configuration keys of a builder.
    pub(crate) fn config_entries<K: std::str::FromStr>(&self, prefix: &str) -> impl Iterator<Item = (K, &str)> {
        let ours = self.0.iter().filter(move |(name, _)| name.starts_with(prefix));
        ours.filter_map(|(name, value)| Some((name.to_ascii_lowercase().parse().ok()?, value.as_str())))
    }

    /// A path, with `~/` expanded. `None` if that needs `HOME` and it is unset.
    pub(crate) fn expand_tilde(&self, path: &str) -> Option<PathBuf> {
        match path.strip_prefix("~/") {
            Some(rest) => Some(PathBuf::from(self.get("HOME")?).join(rest)),
            None => Some(path.into()),
        }
    }
}

/// Parses a service URL. The error does not echo the URL.
pub(crate) fn parse_endpoint(setting: &str, url: &str) -> Result<Url, LocationError> {
    let is_usable = |url: &Url| {
        let has_extras = url.authority().contains('@') || url.query().is_some() || url.fragment().is_some();
        matches!(url.scheme(), "http" | "https") && !has_extras && url.as_str().parse::<hyper::Uri>().is_ok()
    };
    let reason = "it must be a URL like https://HOST:PORT, without credentials or a query";
    let url = Url::parse(url).ok().filter(is_usable);
    url.ok_or_else(|| LocationError::unusable(setting, reason))
}

/// Validates a credential for use in an HTTP header. The error does not echo the value.
pub(crate) fn check_header_value(setting: &str, value: Option<&str>) -> Result<(), LocationError> {
    match value.is_some_and(|it| it.contains(char::is_control)) {
        true => Err(LocationError::unusable(
            setting,
            "it contains a line break or control character",
        )),
        false => Ok(()),
    }
}
