//! `NAME=VALUE` arguments.

/// An argument, split at the first `=`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NameValue {
    pub name: String,
    pub value: String,
}

impl std::str::FromStr for NameValue {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            Some((name, value)) if !name.trim().is_empty() => Ok(NameValue {
                name: name.trim().to_owned(),
                value: value.to_owned(),
            }),
            _ => Err("expected NAME=VALUE".to_owned()),
        }
    }
}
