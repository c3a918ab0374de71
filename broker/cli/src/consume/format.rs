//! The kcat-compatible format string of `weir consume -f`.

use std::str::FromStr;

use crate::escapes::{Delimiter, decode_escape};

/// A parsed format string.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Format(pub(super) Vec<Token>);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Token {
    Literal(Vec<u8>),
    Topic,
    Partition,
    Offset,
    Key,
    KeySize,
    Value,
    ValueSize,
    /// The value's length as a big-endian i32.
    ValueSizeBinary,
    Headers,
    Timestamp,
}

impl Format {
    /// The default format: the value, preceded by the key if there is a key delimiter.
    pub(super) fn from_delimiters(key_delimiter: Option<&Delimiter>, delimiter: &Delimiter) -> Self {
        let mut tokens = Vec::new();
        if let Some(key_delimiter) = key_delimiter {
            tokens.extend([Token::Key, Token::Literal(key_delimiter.0.clone())]);
        }
        tokens.extend([Token::Value, Token::Literal(delimiter.0.clone())]);
        Format(tokens)
    }
}

impl FromStr for Format {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut tokens = Vec::new();
        let mut rest = text.as_bytes();
        while let [byte, tail @ ..] = rest {
            let (next, length) = match (byte, tail) {
                (b'\\', _) => decode_escape(tail).map(|(byte, length)| (Token::Literal(vec![byte]), length))?,
                (b'%', []) => return Err("trailing %; use %% for a literal percent sign".to_owned()),
                (b'%', [letter, ..]) => (parse_specifier(*letter)?, 1),
                _ => (Token::Literal(vec![*byte]), 0),
            };
            match (tokens.last_mut(), next) {
                (Some(Token::Literal(literal)), Token::Literal(more)) => literal.extend(more),
                (_, next) => tokens.push(next),
            }
            rest = &tail[length..];
        }
        Ok(Format(tokens))
    }
}

fn parse_specifier(letter: u8) -> Result<Token, String> {
    Ok(match letter {
        b'%' => Token::Literal(vec![b'%']),
        b't' => Token::Topic,
        b'p' => Token::Partition,
        b'o' => Token::Offset,
        b'k' => Token::Key,
        b'K' => Token::KeySize,
        b's' => Token::Value,
        b'S' => Token::ValueSize,
        b'R' => Token::ValueSizeBinary,
        b'h' => Token::Headers,
        b'T' => Token::Timestamp,
        other => {
            return Err(format!(
                "unknown token %{}; expected %t %p %o %k %K %s %S %R %h %T or %%",
                char::from(other)
            ));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::{Format, Token};

    #[test]
    fn parses_tokens_and_literals() {
        let format: Format = "%t [%p] 100%% at %o\\t%k=%s\\x00\\n".parse().unwrap();
        let literal = |text: &str| Token::Literal(text.into());
        assert_eq!(
            format.0,
            [
                Token::Topic,
                literal(" ["),
                Token::Partition,
                literal("] 100% at "),
                Token::Offset,
                literal("\t"),
                Token::Key,
                literal("="),
                Token::Value,
                literal("\0\n"),
            ]
        );
        assert_eq!("%K%S%R%h%T".parse::<Format>().unwrap().0.len(), 5);
        assert_eq!("".parse::<Format>().unwrap().0, []);
        for wrong in ["%", "%q", "\\", "\\x0", "%ö"] {
            assert!(wrong.parse::<Format>().is_err(), "{wrong}");
        }
    }
}
