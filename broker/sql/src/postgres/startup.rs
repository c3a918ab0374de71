//! The settings in a startup message.

use crate::settings::Settings;
use crate::{Error, Fault};

/// Applies startup parameters and returns warnings for ignored ones. As in PostgreSQL, named ones override `options`.
pub(super) fn apply(settings: &mut Settings, parameters: &[(String, String)]) -> Vec<Error> {
    let mut errors = Vec::new();
    for (_, options) in parameters.iter().filter(|(name, _)| name == "options") {
        let mut words = split_options(options).into_iter();
        while let Some(word) = words.next() {
            let assignment = match word.strip_prefix("--").or(word.strip_prefix("-c")) {
                Some("") => words.next(),
                attached => attached.map(str::to_owned),
            };
            errors.extend(match assignment.as_deref().and_then(|it| it.split_once('=')) {
                Some((name, value)) => set(settings, &name.replace('-', "_"), value),
                None => Some(Fault::Syntax.because(format!("invalid option \"{word}\": use -c name=value"))),
            });
        }
    }
    for (name, value) in parameters {
        match name.as_str() {
            "database" => settings.database = Some(value.clone()).filter(|name| !name.is_empty()),
            // These are not settings, and are handled elsewhere.
            _ if name == "user" || name == "options" || name.starts_with("_pq_.") => {}
            _ => errors.extend(set(settings, name, value)),
        }
    }
    errors
        .into_iter()
        .map(|error| {
            error
                .fault
                .with_code(error.code, format!("ignoring a startup setting: {error}"))
        })
        .collect()
}

/// Sets a parameter and returns any error worth a warning. Unknown settings are ignored silently, and so is an
/// unsupported encoding, because the actual encoding is reported to the client.
fn set(settings: &mut Settings, name: &str, value: &str) -> Option<Error> {
    let error = settings.set(name, value).err();
    error.filter(|error| error.code != "42704" && !name.eq_ignore_ascii_case("client_encoding"))
}

/// Splits at whitespace that is not escaped with a backslash.
fn split_options(options: &str) -> Vec<String> {
    let (mut words, mut letters) = (vec![String::new()], options.chars());
    while let Some(letter) = letters.next() {
        let last = words.len() - 1;
        match letter {
            '\\' => words[last].extend(letters.next()),
            _ if letter.is_ascii_whitespace() => words.push(String::new()),
            _ => words[last].push(letter),
        }
    }
    words.retain(|word| !word.is_empty());
    words
}
