//! The settings in a startup message.

use crate::settings::Settings;
use crate::{Fault, Result};

/// Applies them, or refuses the connection. As in PostgreSQL, named parameters override `options`.
pub(super) fn apply(settings: &mut Settings, parameters: &[(String, String)]) -> Result<()> {
    for (_, options) in parameters.iter().filter(|(name, _)| name == "options") {
        let mut words = words(options).into_iter();
        while let Some(word) = words.next() {
            let assignment = match word.strip_prefix("--").or(word.strip_prefix("-c")) {
                Some("") => words.next(),
                attached => attached.map(str::to_owned),
            };
            let invalid = || Fault::Syntax.because(format!("invalid startup option \"{word}\": use -c name=value"));
            let (name, value) = assignment
                .as_deref()
                .and_then(|it| it.split_once('='))
                .ok_or_else(invalid)?;
            set(settings, &name.replace('-', "_"), value)?;
        }
    }
    for (name, value) in parameters {
        match name.as_str() {
            "database" => settings.database = Some(value.clone()).filter(|name| !name.is_empty()),
            "replication" if matches!(value.as_str(), "false" | "off" | "no" | "0") => {}
            "replication" => return Err(Fault::Unsupported.because("replication connections are not supported")),
            // The login has answered these.
            _ if name == "user" || name == "options" || name.starts_with("_pq_.") => {}
            _ => set(settings, name, value)?,
        }
    }
    Ok(())
}

/// Released versions let clients connect with any setting. That remains so for unknown ones, such as the planner's, and for the
/// encoding, whose actual value the client is told.
fn set(settings: &mut Settings, name: &str, value: &str) -> Result<()> {
    match settings.set(name, value) {
        Err(error) if error.code == "42704" || name.eq_ignore_ascii_case("client_encoding") => Ok(()),
        result => result,
    }
}

/// Splits at spaces that no backslash escapes.
fn words(options: &str) -> Vec<String> {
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
