//! JAAS files, as Java reads them: `SECTION { MODULE required name="value" …; … };`.
//!
//! They hold passwords, so an error names a section at most, and quotes nothing else.

use std::collections::BTreeMap;
use std::fmt::Write;

use super::Mechanism;
use super::jaas::{CONTROL_FLAGS, LOGIN_MODULES, MALFORMED_OPTION, Token, take_options, tokenize_file};
use super::mechanism::is_kafka_class;
use crate::Properties;

/// A syntax error in JAAS text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct JaasError(String);

/// One login module with its options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoginModule {
    /// The module's Java class name.
    pub class: String,
    pub options: Properties,
}

/// The sections of a JAAS file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JaasFile(BTreeMap<String, Vec<LoginModule>>);

impl JaasFile {
    /// Parses the text of a file.
    pub fn parse(text: &str) -> Result<Self, JaasError> {
        let tokens = tokenize_file(text);
        let tokens = tokens.map_err(|problem| JaasError(format!("it {problem}")))?;
        let (mut sections, mut rest) = (BTreeMap::new(), tokens.as_slice());
        while !rest.is_empty() {
            let [Token::Text(name), Token::Open, body @ ..] = rest else {
                return Err(JaasError("expected a section, as in KafkaServer { … };".to_owned()));
            };
            let failed = |problem| JaasError(format!("section {name} {problem}"));
            let (modules, after) = parse_section(body).map_err(failed)?;
            if sections.insert(name.clone(), modules).is_some() {
                return Err(failed("appears twice"));
            }
            rest = after;
        }
        Ok(JaasFile(sections))
    }

    /// The modules that apply to a listener: those of `LISTENER.KafkaServer`, or else those of `KafkaServer`.
    pub fn of_listener(&self, listener: &str) -> Option<&[LoginModule]> {
        let own = format!("{}.KafkaServer", listener.to_ascii_lowercase());
        let section = |name: &str| self.0.get(name).filter(|modules| !modules.is_empty());
        section(&own).or_else(|| section("KafkaServer")).map(Vec::as_slice)
    }
}

impl LoginModule {
    /// Kafka's module for a mechanism.
    pub fn new(mechanism: Mechanism, options: Properties) -> Self {
        let class = match mechanism {
            Mechanism::Plain => "plain.PlainLoginModule",
            Mechanism::Scram(_) => "scram.ScramLoginModule",
            Mechanism::Bearer => "oauthbearer.OAuthBearerLoginModule",
        };
        let class = format!("org.apache.kafka.common.security.{class}");
        LoginModule { class, options }
    }

    /// Parses a value of `sasl.jaas.config`.
    pub fn parse(text: &str) -> Result<Self, JaasError> {
        let failed = |problem| JaasError(format!("it {problem}"));
        match parse_login_module(&tokenize_file(text).map_err(failed)?).map_err(failed)? {
            (module, []) => Ok(module),
            _ => Err(failed("has text after its semicolon")),
        }
    }

    /// Whether it is Kafka's module for this mechanism.
    pub fn serves(&self, mechanism: Mechanism) -> bool {
        let is_same = |other: Mechanism| std::mem::discriminant(&other) == std::mem::discriminant(&mechanism);
        LOGIN_MODULES
            .iter()
            .any(|(name, served)| is_same(*served) && is_kafka_class(&self.class, name))
    }

    /// The module as a value of `sasl.jaas.config`.
    pub fn to_config(&self) -> String {
        format!("{} required {};", self.class, write_options(&self.options))
    }
}

/// Parses options that stand alone: `name="value" name="value"`.
pub fn parse_options(text: &str) -> Result<Properties, JaasError> {
    let failed = |problem| JaasError(format!("it {problem}"));
    match take_options(&tokenize_file(text).map_err(failed)?) {
        (options, []) => Ok(options),
        _ => Err(failed(MALFORMED_OPTION)),
    }
}

/// The inverse of [`parse_options`].
pub fn write_options(options: &Properties) -> String {
    let quoted = |text: &str| {
        let mut quoted = String::from('"');
        for c in text.chars() {
            match c {
                '"' | '\\' => quoted.extend(['\\', c]),
                _ if c.is_ascii_control() => _ = write!(quoted, "\\{:03o}", u32::from(c)),
                _ => quoted.push(c),
            }
        }
        quoted + "\""
    };
    let option = |(name, value)| format!("{}={}", quoted(name), quoted(value));
    options.iter().map(option).collect::<Vec<_>>().join(" ")
}

/// The modules up to the closing brace, and the tokens after it.
fn parse_section(mut tokens: &[Token]) -> Result<(Vec<LoginModule>, &[Token]), &'static str> {
    let mut modules = Vec::new();
    loop {
        match tokens {
            [Token::Close, Token::End, rest @ ..] | [Token::Close, rest @ ..] => return Ok((modules, rest)),
            [] => return Err("has no closing brace"),
            _ => {
                let (next, rest) = parse_login_module(tokens)?;
                modules.push(next);
                tokens = rest;
            }
        }
    }
}

fn parse_login_module(tokens: &[Token]) -> Result<(LoginModule, &[Token]), &'static str> {
    let (class, rest) = match tokens {
        [Token::Text(class), Token::Text(flag), rest @ ..]
            if CONTROL_FLAGS.iter().any(|it| it.eq_ignore_ascii_case(flag)) =>
        {
            (class.clone(), rest)
        }
        _ => return Err("needs a login module, followed by the word required"),
    };
    match take_options(rest) {
        (options, [Token::End, rest @ ..]) => Ok((LoginModule { class, options }, rest)),
        (_, [] | [Token::Close, ..]) => Err("needs a semicolon after the last option of a login module"),
        _ => Err(MALFORMED_OPTION),
    }
}
