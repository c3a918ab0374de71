//! Errors of the test client.

use std::io;

use thiserror::Error;

/// Why a request failed.
#[derive(Debug, Error)]
pub enum ClientError {
    /// The connection was lost. In-flight requests may or may not have taken effect.
    #[error("lost the connection to the broker: {0}")]
    Io(#[from] io::Error),
    /// The response is malformed or unexpected, or the request cannot be encoded.
    #[error("{0}")]
    Protocol(String),
    /// The broker returned an error code.
    #[error("{api} of {subject}: error {code} ({name}){message}", name = error_name(*.code))]
    Refused {
        api: &'static str,
        /// The topic, partition or group that the error refers to.
        subject: String,
        /// Kafka's error code.
        code: i16,
        /// The response's error message, if any.
        message: String,
    },
}

impl ClientError {
    /// Whether the request may or may not have taken effect.
    pub fn is_indeterminate(&self) -> bool {
        matches!(self, ClientError::Io(_))
    }

    /// Whether the broker returned an error code that Kafka clients retry.
    pub fn is_retriable(&self) -> bool {
        let ClientError::Refused { code, .. } = self else {
            return false;
        };
        kafka_protocol::ResponseError::try_from_code(*code).is_some_and(|error| error.is_retriable())
    }
}

/// Returns an error unless `code` is 0.
pub(super) fn check(api: &'static str, subject: &str, code: i16, message: Option<&str>) -> Result<(), ClientError> {
    if code == 0 {
        return Ok(());
    }
    Err(ClientError::Refused {
        api,
        subject: subject.to_owned(),
        code,
        message: message.map_or_else(String::new, |message| format!(": {message}")),
    })
}

/// The error for a response that omits the requested topic, partition or group.
pub(super) fn omitted(api: &str, subject: &str) -> ClientError {
    ClientError::Protocol(format!("the {api} response omits {subject}"))
}

fn error_name(code: i16) -> String {
    kafka_protocol::ResponseError::try_from_code(code).map_or_else(|| "unknown".to_owned(), |error| error.to_string())
}
