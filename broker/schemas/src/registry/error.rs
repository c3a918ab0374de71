//! The API's error codes, and their HTTP statuses.

use serde_json::json;

use crate::validation_error::truncate_for_error;

/// The API's `error_code`. Its first three digits are the status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Code {
    BadRequest = 400,
    NoSuchPath = 404,
    NoSuchMethod = 405,
    Incompatible = 409,
    BodyTooLarge = 413,
    NoSuchMediaType = 415,
    Denied = 40301,
    NoSubject = 40401,
    NoVersion = 40402,
    NoSchema = 40403,
    SubjectIsDeleted = 40404,
    SubjectIsNotDeleted = 40405,
    VersionIsDeleted = 40406,
    VersionIsNotDeleted = 40407,
    NoConfig = 40408,
    NoMode = 40409,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidLevel = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    IsReferenced = 42206,
    InvalidSubject = 42208,
    SchemaTooLarge = 42209,
    StoreFailed = 50001,
    TimedOut = 50002,
}

/// An error response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// The machine-readable error code.
    pub code: Code,
    /// The human-readable description.
    pub message: String,
}

impl Code {
    /// Creates an error with this code.
    pub fn because(self, message: impl Into<String>) -> ApiError {
        let message = message.into();
        ApiError { code: self, message }
    }
}

impl ApiError {
    /// The HTTP status code.
    pub fn status(&self) -> u16 {
        match self.code as u16 {
            long @ 1000.. => long / 100,
            short => short,
        }
    }

    /// The JSON response body.
    pub fn body(&self) -> String {
        json!({"error_code": self.code as u16, "message": self.message}).to_string()
    }

    pub(super) fn no_subject(subject: &str) -> Self {
        Code::NoSubject.because(format!("Subject '{subject}' not found."))
    }

    pub(super) fn invalid_schema(reason: impl std::fmt::Display) -> Self {
        Code::InvalidSchema.because(format!("Invalid schema: {reason}"))
    }

    pub(super) fn invalid_version(text: &str) -> Self {
        let text = truncate_for_error(text);
        Code::InvalidVersion.because(format!(
            "Invalid version '{text}': use a number from 1 to 2147483647, or latest"
        ))
    }
}
