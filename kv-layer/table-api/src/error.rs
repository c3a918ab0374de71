//! Errors, with the HTTP status and the JSON fields that clients see.

use model::Error;
use serde_json::{Map, Value};

/// Why a request, or one write of a batch, failed.
#[derive(Debug, Clone, PartialEq)]
pub struct ApiError {
    pub status: u16,
    /// `error` (a code), `message`, and details. Unknown fields from another node are kept.
    pub fields: Map<String, Value>,
}

impl ApiError {
    pub fn new(status: u16, code: &str, message: impl Into<String>) -> Self {
        let fields = Map::new();
        ApiError { status, fields }.with("error", code).with("message", message)
    }

    pub fn forbidden(message: impl ToString) -> Self {
        ApiError::new(403, "forbidden", message.to_string())
    }

    pub fn unavailable(reason: impl Into<String>) -> Self {
        Error::Unavailable(reason.into()).into()
    }

    /// The `topic` field lets clients distinguish a missing table from a missing row.
    pub fn no_table(name: &str) -> Self {
        ApiError::new(404, "not_found", format!("table '{name}' does not exist")).with("topic", name)
    }

    /// Decodes another node's error response.
    pub fn from_json(status: u16, body: &[u8]) -> Self {
        match serde_json::from_slice(body) {
            Ok(fields) => ApiError { status, fields },
            Err(_) => ApiError::unavailable(
                "the node that has the rows does not serve tables: add http or grpc to its weir.doors",
            ),
        }
    }

    pub fn with(mut self, name: &str, value: impl Into<String>) -> Self {
        self.fields.insert(name.to_owned(), Value::String(value.into()));
        self
    }

    /// A text field; empty if it is absent.
    pub fn field(&self, name: &str) -> &str {
        self.fields.get(name).and_then(Value::as_str).unwrap_or_default()
    }

    /// The bare cause, without the surrounding message, for embedding in another error.
    pub fn reason(&self) -> &str {
        self.field(if self.fields.contains_key("reason") {
            "reason"
        } else {
            "message"
        })
    }

    /// Converts an error, with status 412 (Precondition Failed) instead of 404 or 409, except for a unique index
    /// violation.
    pub fn of_precondition(error: Error) -> Self {
        let mut error = ApiError::from(error);
        if matches!(error.status, 404 | 409) && !error.fields.contains_key("index") {
            error.status = 412;
        }
        error
    }

    /// Whether the request must go to another node. It had no effect on this one.
    pub fn is_misdirected(&self) -> bool {
        self.status == 421
    }
}

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        let status = match &error {
            Error::Invalid { .. } | Error::NeedsIndex { .. } | Error::Decode { .. } => 400,
            Error::NotFound { .. } => 404,
            Error::Exists { .. } => 409,
            Error::Conflict { .. } => 412,
            Error::TooLarge { .. } => 413,
            Error::Elsewhere(_) => 421,
            Error::Timeout => 504,
            Error::Full(_) => 507,
            _ => 503,
        };
        let fields = error.to_json();
        ApiError { status, fields }
    }
}
