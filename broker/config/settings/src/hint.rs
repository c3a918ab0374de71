//! Suggests corrections for values that are not in properties-file syntax.
//!
//! Values are never corrected automatically: the error message shows the right syntax.

use super::properties::{self, ConfigType, Property};
use super::settings::Origin;
use super::unit::{bytes_per_unit, millis_per_unit};

/// Properties that accept any text, so validation would not catch a mistake.
const FREE_TEXT_PROPERTIES: [&str; 3] = ["broker.rack", "log.dir", "log.dirs"];

const UNRESOLVED_REFERENCE_HINT: &str =
    "unresolved ${…} reference: use the value itself, or list its provider in config.providers";

/// Suggests a replacement for a rejected value.
pub fn of_refused(property: &Property, text: &str, origin: &Origin) -> Option<String> {
    let text = text.trim();
    let is_number = matches!(
        property.kind,
        ConfigType::Int | ConfigType::Short | ConfigType::Long | ConfigType::Double
    );
    of_form(text, origin).or_else(|| is_number.then(|| number_hint(property.name, text)).flatten())
}

/// Like [`of_refused`], for command-line tools whose value a broker has rejected.
pub fn of_value(name: &str, text: &str) -> Option<String> {
    let property = properties::topic_property(name).or_else(|| properties::broker_property(name))?;
    of_refused(property, text, &Origin::Set)
}

/// Detects an unresolved `${…}` reference, which would be a guessable secret.
pub fn of_secret(text: &str) -> Option<String> {
    let mut references = text.split("${").skip(1).filter_map(|rest| rest.split_once('}'));
    references
        .any(|(it, _)| it.contains(':'))
        .then(|| UNRESOLVED_REFERENCE_HINT.to_owned())
}

/// Detects likely mistakes in the value of a free-text property.
pub fn of_free_text(name: &str, text: &str, origin: &Origin) -> Option<String> {
    if !FREE_TEXT_PROPERTIES.contains(&name) {
        return None;
    }
    let text = text.trim();
    let is_path = name != "broker.rack";
    let is_home = text == "~" || text.starts_with("~/");
    let has_drive = || {
        let mut start = text.chars();
        start.next().is_some_and(|c| c.is_ascii_alphabetic()) && start.next() == Some(':')
    };
    if text.contains(char::is_control) {
        return Some("it contains a control character; in a properties file, write a backslash as \\\\".to_owned());
    }
    if is_path && is_home {
        let rest = text.trim_start_matches(['~', '/']);
        return Some(format!(
            "~ is not expanded: use the full path of the home directory, or ./~/{rest} for a directory named ~"
        ));
    }
    if is_path && has_drive() {
        return Some("this is a Windows path; use a Unix path such as /var/lib/weir".to_owned());
    }
    of_form(text, origin)
}

/// Detects quotes, trailing comments and unresolved references in any value.
pub fn of_form(text: &str, origin: &Origin) -> Option<String> {
    let is_quoted = |quote: char| text.len() > 1 && text.starts_with(quote) && text.ends_with(quote);
    if is_quoted('"') || is_quoted('\'') {
        return Some("remove the quotes; they are read as part of the value".to_owned());
    }
    let has_comment = [" #", "\t#"].iter().any(|comment| text.contains(comment));
    if has_comment && matches!(origin, Origin::File { .. }) {
        return Some("move the comment to its own line; after a value it is read as part of the value".to_owned());
    }
    if text.contains("${") {
        return Some(UNRESOLVED_REFERENCE_HINT.to_owned());
    }
    None
}

/// Suggests the plain form of a number written with a unit or digit separators.
fn number_hint(name: &str, text: &str) -> Option<String> {
    let joined: String = text.chars().filter(|c| !matches!(c, '_' | ',' | ' ' | '\'')).collect();
    let digits = joined
        .find(|c: char| !c.is_ascii_digit() && c != '.')
        .unwrap_or(joined.len());
    let (amount, unit) = joined.split_at(digits);
    let amount: f64 = amount.parse().ok()?;
    if unit.is_empty() {
        let plain = amount.to_string();
        return (amount.fract() == 0.0 && plain != text).then(|| format!("write it as {plain}"));
    }
    let own_unit = name
        .rsplit('.')
        .find_map(|word| Some((word, bytes_per_unit(word).or_else(|| millis_per_unit(word))?)));
    let is_size = name.contains("bytes") || name.ends_with("buffer.size");
    let (unit_name, factor, own) = match own_unit {
        _ if is_size => ("bytes", bytes_per_unit(&unit.to_ascii_lowercase())?, 1.0),
        Some((word, own)) => (word, millis_per_unit(&unit.to_ascii_lowercase())?, own),
        None => return None,
    };
    let value = amount * factor / own;
    let unit_name = if unit_name == "ms" { "milliseconds" } else { unit_name };
    (value.fract() == 0.0).then(|| format!("the unit is {unit_name}: write {text} as {value}"))
}
