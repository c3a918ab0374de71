//! The names of fields: one name, or several where a field lies in another.

use std::fmt;
use std::str::FromStr;

use super::Lexer;
use crate::{Error, Result};

/// The most names that a path may have when it is read from text.
pub(super) const DEEPEST: usize = 32;

/// Words that cannot stand for a field unless they are quoted, since a condition can begin with them.
const RESERVED: [&str; 6] = ["and", "false", "not", "null", "or", "true"];

/// A field of a row, perhaps inside others: `address.zip`. A name that is no plain word stands in double quotes, with a
/// quote inside it doubled.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FieldPath(Vec<String>);

impl FieldPath {
    /// The row's own field of this name. Dots in the name belong to it.
    pub fn named(name: impl Into<String>) -> Self {
        FieldPath(vec![name.into()])
    }

    /// The field of this name inside this one.
    pub fn child(mut self, name: impl Into<String>) -> Self {
        self.0.push(name.into());
        self
    }

    /// The names, outer ones first; one at least.
    pub fn names(&self) -> &[String] {
        &self.0
    }
}

pub(super) fn is_reserved(word: &str) -> bool {
    RESERVED.iter().any(|reserved| reserved.eq_ignore_ascii_case(word))
}

pub(super) fn begins_word(char: char) -> bool {
    char.is_alphabetic() || char == '_'
}

pub(super) fn continues_word(char: char) -> bool {
    char.is_alphanumeric() || char == '_'
}

fn is_plain(name: &str) -> bool {
    name.starts_with(begins_word) && name.chars().all(continues_word) && !is_reserved(name)
}

impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, name) in self.0.iter().enumerate() {
            if place > 0 {
                f.write_str(".")?;
            }
            if is_plain(name) {
                f.write_str(name)?;
            } else {
                write!(f, "\"{}\"", name.replace('"', "\"\""))?;
            }
        }
        Ok(())
    }
}

impl FromStr for FieldPath {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let mut lexer = Lexer::new(text, "field")?;
        let field = lexer.field()?;
        lexer.end("the end")?;
        Ok(field)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn names_that_are_no_words_are_quoted() {
        let zip = FieldPath::named("address").child("zip");
        assert_eq!(
            (zip.to_string().as_str(), "address.zip".parse()),
            ("address.zip", Ok(zip))
        );
        let odd = FieldPath::named("a.b")
            .child("say \"hi\"")
            .child("Not")
            .child("")
            .child("größe");
        assert_eq!(odd.to_string(), r#""a.b"."say ""hi"""."Not"."".größe"#);
        assert_eq!(odd.to_string().parse(), Ok(odd));
        for text in ["", ".", "a.", ".a", "a b", "a..b", "7", "not", "\"a", "a+b"] {
            assert!(text.parse::<FieldPath>().is_err(), "{text}");
        }
        assert!(vec!["a"; DEEPEST].join(".").parse::<FieldPath>().is_ok());
        assert!(vec!["a"; DEEPEST + 1].join(".").parse::<FieldPath>().is_err());
    }

    proptest! {
        #[test]
        fn a_path_is_read_as_it_is_written(names in prop::collection::vec(any::<String>(), 1..5)) {
            let path = FieldPath(names);
            prop_assert_eq!(path.to_string().parse(), Ok(path));
        }
    }
}
