//! Errors, with PostgreSQL's SQLSTATE codes.

use crate::Type;

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error from evaluating a function or cast.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The SQLSTATE.
    pub code: &'static str,
    pub message: String,
}

impl Error {
    /// An error with this SQLSTATE.
    pub fn new(code: &'static str, message: impl Into<String>) -> Self {
        let message = message.into();
        Error { code, message }
    }

    /// An error for something that PostgreSQL may support but Weir does not.
    pub fn unsupported(what: impl std::fmt::Display) -> Self {
        Error::new("0A000", format!("{what} is not supported"))
    }

    /// An error for text that is not valid input for the type.
    pub fn syntax(of: Type, text: &str) -> Self {
        Error::new("22P02", format!("invalid input syntax for type {of}: \"{text}\""))
    }

    /// The result does not fit the type.
    pub fn out_of_range(of: Type) -> Self {
        Error::new("22003", format!("{of} out of range"))
    }

    /// An argument has a value that the function does not accept.
    pub fn invalid(message: impl Into<String>) -> Self {
        Error::new("22023", message)
    }
}
