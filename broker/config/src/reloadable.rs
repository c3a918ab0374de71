//! TLS settings that a config provider reads from files, which may change while the broker runs.
//!
//! The configuration keeps the startup values. A listener rereads them whenever it checks its key and trust stores for
//! changes.

use std::fmt;
use std::sync::Arc;

use security::{Properties, ValueSource};

use super::references::{ExternalSources, resolve};
use super::settings::{Assignment, Settings};

const PROVIDERS: &str = "config.providers";

/// The `ssl.*` settings whose values contain references.
#[derive(Clone, Default)]
pub struct Reloadable(Vec<(Assignment, ValueSource)>);

impl Reloadable {
    /// Collects the reloadable settings. `assignments` must still contain their references.
    pub fn new(assignments: &[Assignment], outside: Arc<dyn ExternalSources + Send + Sync>) -> Self {
        let providers = assignments.iter().filter(|it| it.name.starts_with(PROVIDERS));
        let providers: Vec<Assignment> = providers.cloned().collect();
        let is_of_tls = |it: &&Assignment| it.name.starts_with("ssl.") || it.name.contains(".ssl.");
        let with_source = |assignment: &Assignment| {
            let mut input = providers.clone();
            input.push(assignment.clone());
            let (template, outside) = (assignment.value.clone(), outside.clone());
            let source: ValueSource = Arc::new(move || {
                let value = resolve(input.clone(), &*outside).pop().map(|it| it.value);
                let value = value.unwrap_or_default();
                match references(&template).find(|reference| value.contains(reference)) {
                    Some(unresolved) => Err(format!("cannot read {unresolved}")),
                    None => Ok(value),
                }
            });
            // A reference that does not resolve at startup is literal text, perhaps part of a password.
            source().is_ok().then(|| (assignment.clone(), source))
        };
        let referring = assignments.iter().filter(is_of_tls);
        let referring = referring.filter(|it| references(&it.value).next().is_some());
        Reloadable(referring.filter_map(with_source).collect())
    }

    /// Attaches reload sources to a listener's properties, unless a higher-precedence, dynamic or listener-specific
    /// value overrides them.
    pub(super) fn attach_reload_sources(&self, settings: &Settings, listener: &str, properties: &mut Properties) {
        let (prefix, names) = (format!("listener.name.{listener}."), settings.names());
        let short_names: Vec<_> = properties.iter().map(|(name, _)| name.to_owned()).collect();
        for short in short_names {
            let prefixed = format!("{prefix}{short}");
            let name = names.iter().copied().find(|it| it.eq_ignore_ascii_case(&prefixed));
            let name = name.unwrap_or(&short);
            let is_in_effect = |it: &Assignment| it.name == name && it.origin == settings.origin(name);
            if let Some((_, source)) = self.0.iter().rfind(|(it, _)| is_in_effect(it)) {
                properties.set_source(short, source.clone());
            }
        }
    }

    fn assignments(&self) -> impl Iterator<Item = &Assignment> {
        self.0.iter().map(|(assignment, _)| assignment)
    }
}

impl PartialEq for Reloadable {
    fn eq(&self, other: &Self) -> bool {
        self.assignments().eq(other.assignments())
    }
}

impl fmt::Debug for Reloadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.assignments().map(|it| &it.name)).finish()
    }
}

/// Each `${…}` in a value.
fn references(value: &str) -> impl Iterator<Item = &str> {
    let reference = move |(start, _): (usize, _)| value[start..].find('}').map(|length| &value[start..=start + length]);
    value.match_indices("${").filter_map(reference)
}
