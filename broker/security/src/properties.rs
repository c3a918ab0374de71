//! Kafka-style string properties.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The explicit settings of a listener or client, without defaults. `Debug` prints only the names.
#[derive(Clone, Default)]
pub struct Properties {
    values: BTreeMap<String, String>,
    sources: BTreeMap<String, ValueSource>,
}

/// Re-reads a property's value from its source, such as a config provider's file.
pub type ValueSource = Arc<dyn Fn() -> Result<String, String> + Send + Sync>;

impl Properties {
    /// The trimmed value, or `None` if it is unset or empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.exact(name).map(str::trim).filter(|value| !value.is_empty())
    }

    /// The raw value, for properties where an empty string is meaningful.
    pub fn exact(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    /// Whether a property is `true`, ignoring case.
    pub(crate) fn is_true(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Splits a comma-separated value.
    pub fn list(&self, name: &str) -> Vec<&str> {
        let elements = self.get(name).unwrap_or_default().split(',').map(str::trim);
        elements.filter(|element| !element.is_empty()).collect()
    }

    /// Sets a property, replacing its previous value and source.
    pub fn set(&mut self, name: impl Into<String>, value: impl Into<String>) {
        let name = name.into();
        self.sources.remove(&name);
        self.values.insert(name, value.into());
    }

    /// Records where a property's value came from. Key stores, trust stores and their passwords are reloaded from there.
    pub fn set_source(&mut self, name: impl Into<String>, source: ValueSource) {
        self.sources.insert(name.into(), source);
    }

    /// The value that the property's source has now, or else the value that was set.
    pub(crate) fn current_value(&self, name: &str) -> Result<Option<String>, String> {
        match self.sources.get(name) {
            Some(source) => source().map(Some),
            None => Ok(self.values.get(name).cloned()),
        }
    }

    /// All names with their values, ordered.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.values.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

impl<N: Into<String>, V: Into<String>> FromIterator<(N, V)> for Properties {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(pairs: I) -> Self {
        let pairs = pairs.into_iter().map(|(name, value)| (name.into(), value.into()));
        Properties {
            values: pairs.collect(),
            sources: BTreeMap::new(),
        }
    }
}

impl PartialEq for Properties {
    fn eq(&self, other: &Self) -> bool {
        self.values == other.values && self.sources.keys().eq(other.sources.keys())
    }
}

impl Eq for Properties {}

impl fmt::Debug for Properties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.values.keys()).finish()
    }
}
