//! Paths to top-level and nested fields.

use std::fmt;
use std::str::FromStr;

use super::Lexer;
use crate::typed::Collation;
use crate::{Error, Result};

/// Maximum number of names in a parsed path.
pub(super) const MAX_DEPTH: usize = 32;

/// Keywords that can start a condition, and so must be quoted when used as field names.
const RESERVED_WORDS: [&str; 6] = ["and", "false", "not", "null", "or", "true"];

/// The path to a possibly nested field: `address.zip`. A name that is not a plain identifier is double-quoted, with
/// embedded quotes doubled. In conditions and indexes, `[]` after a name means each element of that array:
/// `items[].sku`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FieldPath {
    names: Vec<String>,
    /// For each `[]`, the number of names before it. Strictly ascending.
    lists: Vec<usize>,
    /// Set if the path is bound to a declared column.
    collation: Option<Collation>,
}

impl FieldPath {
    /// The path to a top-level field. Dots are treated as part of the name.
    pub fn named(name: impl Into<String>) -> Self {
        FieldPath {
            names: vec![name.into()],
            lists: Vec::new(),
            collation: None,
        }
    }

    /// Appends a nested field to the path.
    pub fn child(mut self, name: impl Into<String>) -> Self {
        self.names.push(name.into());
        self
    }

    /// Each element of the list at this field, written `[]`. A second call in a row has no effect.
    pub fn elements(mut self) -> Self {
        if self.lists.last() != Some(&self.names.len()) {
            self.lists.push(self.names.len());
        }
        self
    }

    /// The path's names, outermost first and without `[]`. Never empty.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Whether the path has a `[]`.
    pub fn has_lists(&self) -> bool {
        !self.lists.is_empty()
    }

    /// This path without its binding to a declared column.
    pub fn untyped(&self) -> Self {
        self.with_collation(None)
    }

    pub(crate) fn with_collation(&self, collation: Option<Collation>) -> Self {
        FieldPath {
            collation,
            ..self.clone()
        }
    }

    pub(crate) fn collation(&self) -> Option<Collation> {
        self.collation
    }

    /// Finds the first `[]` deeper than `after`, and returns its depth: the number of names before it.
    pub(super) fn next_list_depth(&self, after: usize) -> Option<usize> {
        self.lists.iter().copied().find(|names| *names > after)
    }
}

pub(super) fn is_reserved(word: &str) -> bool {
    RESERVED_WORDS
        .iter()
        .any(|reserved| reserved.eq_ignore_ascii_case(word))
}

pub(super) fn begins_word(char: char) -> bool {
    char.is_alphabetic() || char == '_'
}

pub(super) fn continues_word(char: char) -> bool {
    char.is_alphanumeric() || char == '_'
}

fn is_identifier(name: &str) -> bool {
    name.starts_with(begins_word) && name.chars().all(continues_word) && !is_reserved(name)
}

impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, name) in self.names.iter().enumerate() {
            if index > 0 {
                f.write_str(".")?;
            }
            if is_identifier(name) {
                f.write_str(name)?;
            } else {
                write!(f, "\"{}\"", name.replace('"', "\"\""))?;
            }
            if self.lists.contains(&(index + 1)) {
                f.write_str("[]")?;
            }
        }
        Ok(())
    }
}

/// Rejects a path with `[]`, which names no single value.
impl FromStr for FieldPath {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let mut lexer = Lexer::new(text, "field")?;
        let field = lexer.parse_field()?;
        lexer.expect_end("the end")?;
        Ok(field)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn quotes_names_that_are_not_identifiers() {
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
        assert!(vec!["a"; MAX_DEPTH].join(".").parse::<FieldPath>().is_ok());
        assert!(vec!["a"; MAX_DEPTH + 1].join(".").parse::<FieldPath>().is_err());
    }

    proptest! {
        #[test]
        fn path_round_trips_through_text(names in prop::collection::vec(any::<String>(), 1..5)) {
            let path = FieldPath { names, ..FieldPath::named("") };
            prop_assert_eq!(path.to_string().parse(), Ok(path));
        }
    }
}
