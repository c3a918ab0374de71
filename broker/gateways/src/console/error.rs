//! Errors, worded for the user of the console.

use std::time::Duration;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use client::{ClientError, ErrorCode};
use serde_json::json;
use table_api::ApiError;

#[derive(Debug, Clone)]
pub(super) struct ConsoleError {
    pub(super) status: StatusCode,
    message: String,
    retry_after: Option<Duration>,
}

impl ConsoleError {
    pub(super) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        ConsoleError {
            status,
            message: message.into(),
            retry_after: None,
        }
    }

    pub(super) fn invalid(message: impl Into<String>) -> Self {
        ConsoleError::new(StatusCode::BAD_REQUEST, message)
    }

    pub(super) fn forbidden(message: impl Into<String>) -> Self {
        ConsoleError::new(StatusCode::FORBIDDEN, message)
    }

    pub(super) fn not_found(message: impl Into<String>) -> Self {
        ConsoleError::new(StatusCode::NOT_FOUND, message)
    }

    pub(super) fn unavailable(message: impl Into<String>) -> Self {
        ConsoleError::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    pub(super) fn over_quota(wait: Duration) -> Self {
        let seconds = wait.as_secs() + 1;
        let message = format!("you have exceeded your quota (consumer_byte_rate): reading resumes in {seconds} s");
        ConsoleError {
            retry_after: Some(wait),
            ..ConsoleError::new(StatusCode::TOO_MANY_REQUESTS, message)
        }
    }

    pub(super) fn into_response(self) -> Response {
        let wait_ms = self.retry_after.map(|wait| wait.as_millis() as u64);
        let text = json!({ "message": self.message, "wait_ms": wait_ms }).to_string();
        (self.status, [(header::CONTENT_TYPE, "application/json")], text).into_response()
    }
}

impl From<ApiError> for ConsoleError {
    fn from(error: ApiError) -> Self {
        let status = StatusCode::from_u16(error.status).unwrap_or(StatusCode::BAD_GATEWAY);
        ConsoleError::new(status, error.field("message"))
    }
}

/// Omits resource names: a request made for all callers can fail on a topic or group that this caller may not see.
impl From<ClientError> for ConsoleError {
    fn from(problem: ClientError) -> Self {
        tracing::debug!(%problem, "console request failed");
        let reason = match &problem {
            ClientError::Connect { .. }
            | ClientError::NoBroker { .. }
            | ClientError::Lost { .. }
            | ClientError::TimedOut { .. } => problem.to_string(),
            ClientError::Refused { code, .. } if *code == ErrorCode::GROUP_ID_NOT_FOUND => {
                return ConsoleError::not_found("the group does not exist: it may have been deleted or have expired");
            }
            ClientError::Refused { code, .. } => format!("a node returned {code}"),
            ClientError::NoLeader { .. } => "a partition has no leader".to_owned(),
            _ => "a partition cannot be read".to_owned(),
        };
        ConsoleError::unavailable(format!("the cluster is unavailable: {reason}"))
    }
}
