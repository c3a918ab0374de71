//! Startup warnings about settings that have no effect.

use std::collections::BTreeMap;

use super::properties::{self, BrokerName, Class, Property, Reason};
use super::settings::{Origin, Settings};
use super::topic::SYNONYMS;
use super::typing_error::typing_error;
use super::{Value, secured};

/// Returns one warning per combination of reason and source.
pub(super) fn ignored_settings(settings: &Settings) -> Vec<String> {
    let mut groups: BTreeMap<(String, &str), Vec<(&Origin, &str)>> = BTreeMap::new();
    for (name, value, origin) in settings.set_at_start() {
        if let Some(reason) = no_effect_reason(settings, name, value) {
            groups
                .entry((origin_label(origin), reason))
                .or_default()
                .push((origin, name));
        }
    }
    let mut groups: Vec<_> = groups.into_iter().collect();
    for (_, names) in &mut groups {
        names.sort();
    }
    groups.sort_by(|(_, one), (_, other)| one.cmp(other));
    groups
        .iter()
        .map(|((source, reason), names)| format_warning(source, reason, names))
        .collect()
}

fn no_effect_reason(settings: &Settings, name: &str, value: &Value) -> Option<&'static str> {
    // An invalid value is stored as `Null`.
    let differs = |property: &Property| *value == Value::Null || *value != property.default_value();
    match properties::find_broker_name(name) {
        Some(BrokerName::Property(property)) if !differs(property) => None,
        Some(BrokerName::Property(property) | BrokerName::OfListener(property)) => match property.class {
            Class::Ignored(reason) => Some(reason.text()),
            Class::Refused(_) => None,
            Class::Served => secured::unused_reason(settings, name),
        },
        Some(BrokerName::OfPlugin(reason)) => Some(reason.text()),
        None => Some(Reason::Unknown.text()),
    }
}

fn origin_label(origin: &Origin) -> String {
    match origin {
        Origin::File { name, .. } => name.clone(),
        Origin::Environment(_) => "environment".to_owned(),
        other => other.to_string(),
    }
}

fn format_warning(source: &str, text: &str, names: &[(&Origin, &str)]) -> String {
    if let [(origin, name)] = names {
        let note = suggestion(origin, name).map_or(String::new(), |note| format!(" ({note})"));
        return format!("{origin}: {name}{note} has no effect: {text}");
    }
    let each = |(origin, name): &(&Origin, &str)| {
        let line = match origin {
            Origin::File { line, .. } => Some(format!("line {line}")),
            _ => None,
        };
        let notes: Vec<String> = line.into_iter().chain(suggestion(origin, name)).collect();
        let shown = match origin {
            Origin::Environment(variable) => variable,
            _ => *name,
        };
        match notes.is_empty() {
            true => shown.to_owned(),
            false => format!("{shown} ({})", notes.join("; ")),
        }
    };
    let names: Vec<String> = names.iter().map(each).collect();
    format!("{source}: each of {} has no effect: {text}", names.join(", "))
}

/// A suggestion for an unknown property name.
fn suggestion(origin: &Origin, name: &str) -> Option<String> {
    if properties::find_broker_name(name).is_some() {
        return None;
    }
    if let Some((_, brokers)) = SYNONYMS.iter().find(|(topic, _)| *topic == name) {
        return Some(format!("a topic setting; the broker setting is {}", brokers[0].name));
    }
    let nearest = typing_error(name)?;
    Some(match origin {
        Origin::Environment(_) => format!("did you mean {}?", super::environment::variable(&nearest)),
        _ => format!("did you mean {nearest}?"),
    })
}
