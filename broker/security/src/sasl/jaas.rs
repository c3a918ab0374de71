//! The text of `sasl.jaas.config`: `MODULE required name="value" … ;`.
//!
//! The text contains passwords, so errors never quote it.

use std::iter::Peekable;
use std::str::Chars;

use super::mechanism::is_kafka_class;
use super::{Hash, Mechanism, SaslError, kerberos};
use crate::Properties;

pub(super) const JAAS: &str = "sasl.jaas.config";

pub(super) const MALFORMED_OPTION: &str = "has an option that is not written as name=\"value\"";

pub(super) const CONTROL_FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];
pub(super) const LOGIN_MODULES: [(&str, Mechanism); 3] = [
    ("PlainLoginModule", Mechanism::Plain),
    ("ScramLoginModule", Mechanism::Scram(Hash::Sha512)),
    ("OAuthBearerLoginModule", Mechanism::Bearer),
];

/// One login module with its options.
#[derive(Debug, Default)]
pub(super) struct Jaas {
    /// `None` if `sasl.jaas.config` is not set, or is for Kerberos.
    pub(super) mechanism: Option<Mechanism>,
    pub(super) is_kerberos: bool,
    pub(super) options: Properties,
}

impl Jaas {
    pub(super) fn from_properties(properties: &Properties) -> Result<Self, SaslError> {
        let Some(text) = properties.get(JAAS) else {
            return Ok(Self::default());
        };
        Self::parse(text).map_err(|problem| SaslError::invalid_setting(JAAS, problem))
    }

    fn parse(text: &str) -> Result<Self, &'static str> {
        let tokens = tokenize(text)?;
        let [Token::Text(module), Token::Text(flag), rest @ ..] = tokens.as_slice() else {
            return Err("must begin with a login module, followed by the word required");
        };
        if !CONTROL_FLAGS.iter().any(|known| known.eq_ignore_ascii_case(flag)) {
            return Err("needs the word required after the login module");
        }
        let known = LOGIN_MODULES.iter().find(|(name, _)| is_kafka_class(module, name));
        let is_kerberos = module == kerberos::LOGIN_MODULE;
        if known.is_none() && !is_kerberos {
            return Err(
                "names an unsupported login module: use plain.PlainLoginModule, scram.ScramLoginModule or \
                 oauthbearer.OAuthBearerLoginModule of org.apache.kafka.common.security, or \
                 com.sun.security.auth.module.Krb5LoginModule",
            );
        }
        let (options, rest) = take_options(rest);
        match rest {
            [Token::End] => Ok(Jaas {
                mechanism: known.map(|(_, mechanism)| *mechanism),
                is_kerberos,
                options,
            }),
            [] => Err("must end with a semicolon"),
            [Token::End, ..] => Err("has text after its semicolon: only one login module is supported"),
            _ => Err(MALFORMED_OPTION),
        }
    }

    /// The options whose names start with `prefix`, with the prefix removed.
    pub(super) fn options_with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        let options = self.options.iter();
        options.filter_map(move |(name, value)| Some((name.strip_prefix(prefix)?, value)))
    }
}

/// Returns the leading `name="value"` pairs, and the tokens after them.
pub(super) fn take_options(mut tokens: &[Token]) -> (Properties, &[Token]) {
    let mut options = Properties::default();
    while let [Token::Text(name), Token::Equals, Token::Text(value), rest @ ..] = tokens {
        options.set(name, value);
        tokens = rest;
    }
    (options, tokens)
}

pub(super) enum Token {
    Text(String),
    Equals,
    End,
    /// The braces of a section, in a file.
    Open,
    Close,
}

fn tokenize(text: &str) -> Result<Vec<Token>, &'static str> {
    tokenize_with_delimiters(text, "=;\"'")
}

/// The tokens of a JAAS file, in which braces and comments also end a word.
pub(super) fn tokenize_file(text: &str) -> Result<Vec<Token>, &'static str> {
    tokenize_with_delimiters(text, "=;\"'{}/")
}

fn tokenize_with_delimiters(text: &str, delimiters: &str) -> Result<Vec<Token>, &'static str> {
    let (mut chars, mut tokens) = (text.chars().peekable(), Vec::new());
    while let Some(first) = chars.next() {
        match first {
            '=' => tokens.push(Token::Equals),
            ';' => tokens.push(Token::End),
            '{' if delimiters.contains(first) => tokens.push(Token::Open),
            '}' if delimiters.contains(first) => tokens.push(Token::Close),
            '"' | '\'' => tokens.push(Token::Text(read_quoted_string(&mut chars, first)?)),
            '/' if chars.next_if_eq(&'/').is_some() => while chars.next_if(|c| *c != '\n').is_some() {},
            '/' if chars.next_if_eq(&'*').is_some() => {
                while chars
                    .next()
                    .is_some_and(|c| c != '*' || chars.next_if_eq(&'/').is_none())
                {}
            }
            _ if first.is_whitespace() => {}
            _ => {
                let mut word = String::from(first);
                while let Some(next) = chars.next_if(|c| !c.is_whitespace() && !delimiters.contains(*c)) {
                    word.push(next);
                }
                tokens.push(Token::Text(word));
            }
        }
    }
    Ok(tokens)
}

/// Reads up to the closing quote, decoding Java's escapes.
fn read_quoted_string(chars: &mut Peekable<Chars<'_>>, quote: char) -> Result<String, &'static str> {
    const UNCLOSED: &str = "has an unclosed quote";
    let mut text = String::new();
    loop {
        match chars.next().ok_or(UNCLOSED)? {
            '\\' => text.push(match chars.next().ok_or(UNCLOSED)? {
                'a' => '\x07',
                'b' => '\x08',
                'f' => '\x0c',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'v' => '\x0b',
                first @ '0'..='7' => read_octal_escape(chars, first),
                other => other,
            }),
            c if c == quote => return Ok(text),
            c => text.push(c),
        }
    }
}

/// Decodes an octal escape of up to three digits that fits in one byte.
fn read_octal_escape(chars: &mut Peekable<Chars<'_>>, first: char) -> char {
    let mut value = first as u8 - b'0';
    for _ in 0..2 {
        let Some(digit) = chars.next_if(|c| c.is_digit(8) && value < 32) else {
            break;
        };
        value = value * 8 + (digit as u8 - b'0');
    }
    char::from(value)
}
