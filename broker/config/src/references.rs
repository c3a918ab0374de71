//! Resolves references as Kafka's built-in config providers do: `${env:NAME}` is an environment variable,
//! `${file:PATH:NAME}` a property in another file, and `${directory:DIR:NAME}` a file's contents. `config.providers`
//! defines the provider names.
//!
//! An unresolvable reference is left unchanged. If it is in a supported setting, validation rejects it later.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::path::{Component, Path};
use std::sync::LazyLock;

use regex::{Captures, Regex};

use super::properties::has_effect;
use super::settings::{Assignment, Settings};
use super::{ConfigError, java_properties, properties, secured};

const PROVIDERS: &str = "config.providers";

/// `${PROVIDER:KEY}` or `${PROVIDER:PATH:KEY}`.
static REFERENCE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"\$\{(?<provider>[^}:]*):(?:(?<path>[^}:]*):)?(?<key>[^}]*)\}").expect("the pattern is valid")
});

/// Access to environment variables and files.
pub trait ExternalSources {
    /// An environment variable.
    fn variable(&self, name: &str) -> Option<String>;
    /// A file's contents, if it is readable.
    fn file(&self, path: &Path) -> Option<Vec<u8>>;
}

enum Provider {
    Variables { allowed: Option<Regex> },
    File { allowed: Vec<String> },
    Directory { allowed: Vec<String> },
}

/// Resolves the references in all values, and removes the `config.providers*` settings.
pub fn resolve(assignments: Vec<Assignment>, outside: &dyn ExternalSources) -> Vec<Assignment> {
    // Assignments are in ascending order of precedence, so the last wins.
    let settings: BTreeMap<String, String> = assignments
        .iter()
        .filter(|assignment| assignment.name.starts_with(PROVIDERS))
        .map(|assignment| (assignment.name.clone(), assignment.value.trim().to_owned()))
        .collect();
    let Some(names) = settings.get(PROVIDERS) else {
        return assignments;
    };
    let provider = |name: &str| Some((name.to_owned(), builtin_provider(name, &settings)?));
    let providers: BTreeMap<String, Provider> = names.split(',').map(str::trim).filter_map(provider).collect();
    let resolved = |mut assignment: Assignment| {
        let value = |reference: &Captures<'_>| {
            look_up(&providers, reference, outside).unwrap_or_else(|| reference[0].to_owned())
        };
        assignment.value = REFERENCE.replace_all(&assignment.value, value).into_owned();
        assignment
    };
    let is_own = |assignment: &Assignment| !assignment.name.starts_with(PROVIDERS);
    assignments.into_iter().filter(is_own).map(resolved).collect()
}

/// Returns an error for each setting in use that refers to a provider that is not built into Kafka, such as Strimzi's
/// provider for Kubernetes Secrets.
pub fn of_unsupported_providers(assignments: &[Assignment]) -> Vec<ConfigError> {
    let unsupported = |provider: &str| {
        let name = format!("{PROVIDERS}.{provider}.class");
        let class = assignments.iter().rfind(|it| it.name == name)?.value.trim();
        let short = class.rsplit('.').next()?;
        let is_supported = ["EnvVarConfigProvider", "FileConfigProvider", "DirectoryConfigProvider"].contains(&short);
        (!is_supported).then_some(class)
    };
    let settings = LazyCell::new(|| Settings::read(assignments.iter().cloned()).0);
    let problem = |Assignment { name, value, origin }: &Assignment| {
        let mut references = REFERENCE.captures_iter(value);
        let class = references.find_map(|reference| unsupported(&reference["provider"]))?;
        let is_known = properties::find_broker_name(name).is_some() && has_effect(name);
        let is_used = is_known && settings.origin(name) == *origin && secured::unused_reason(&settings, name).is_none();
        is_used.then(|| ConfigError::Conflict {
            origin: origin.clone(),
            problem: format!(
                "{name} refers to {class}, but Weir cannot load Java classes: mount the value as a file, and use Kafka's \
                 DirectoryConfigProvider"
            ),
        })
    };
    let with_reference = assignments.iter().filter(|it| it.value.contains("${"));
    with_reference.filter_map(problem).collect()
}

/// The provider with this name, if its class is one of Kafka's built-in providers.
fn builtin_provider(name: &str, settings: &BTreeMap<String, String>) -> Option<Provider> {
    let setting = |what: &str| settings.get(&format!("{PROVIDERS}.{name}.{what}"));
    let allowed_paths = || {
        let paths = setting("param.allowed.paths")
            .into_iter()
            .flat_map(|paths| paths.split(','));
        paths
            .map(|path| path.trim().to_owned())
            .filter(|path| !path.is_empty())
            .collect()
    };
    match setting("class")?.rsplit('.').next()? {
        "EnvVarConfigProvider" => {
            let pattern = setting("param.allowlist.pattern").map(|pattern| Regex::new(&format!("^(?:{pattern})$")));
            // An invalid pattern allows nothing.
            let allowed = pattern.transpose().ok()?;
            Some(Provider::Variables { allowed })
        }
        "FileConfigProvider" => Some(Provider::File {
            allowed: allowed_paths(),
        }),
        "DirectoryConfigProvider" => Some(Provider::Directory {
            allowed: allowed_paths(),
        }),
        _ => None,
    }
}

fn look_up(
    providers: &BTreeMap<String, Provider>,
    reference: &Captures<'_>,
    outside: &dyn ExternalSources,
) -> Option<String> {
    let path = reference.name("path").map(|path| Path::new(path.as_str()));
    let key = &reference["key"];
    match providers.get(&reference["provider"])? {
        Provider::Variables { allowed } => {
            let is_allowed = allowed.as_ref().is_none_or(|allowed| allowed.is_match(key));
            (path.is_none() && is_allowed).then(|| outside.variable(key)).flatten()
        }
        Provider::File { allowed } => {
            let bytes = outside.file(path.filter(|path| is_allowed(path, allowed))?)?;
            let entries = java_properties::parse(&bytes).ok()?;
            entries
                .into_iter()
                .rfind(|entry| entry.key == key)
                .map(|entry| entry.value)
        }
        Provider::Directory { allowed } => {
            let file = path?.join(key);
            let is_there = !key.contains('/') && is_allowed(&file, allowed);
            let bytes = is_there.then(|| outside.file(&file)).flatten()?;
            String::from_utf8(bytes).ok()
        }
    }
}

/// Whether `path` is under an allowed path. An empty list allows all paths.
fn is_allowed(path: &Path, allowed: &[String]) -> bool {
    let goes_up = path.components().any(|component| component == Component::ParentDir);
    allowed.is_empty() || (!goes_up && allowed.iter().any(|allowed| path.starts_with(allowed)))
}

#[cfg(test)]
mod tests;
