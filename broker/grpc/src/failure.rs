//! Errors as gRPC status codes and trailers.

use prost::Message;
use table_api::ApiError;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Status};

use crate::proto::Failure;

/// The trailer with the details of a failure.
pub(crate) const FAILURE_TRAILER: &str = "weir-failure-bin";
/// The maximum size of each text in the trailers. Clients accept 8 KiB in total, and escaping can triple the message.
const MAX_TRAILER_TEXT_BYTES: usize = 900;

/// The status of a call that failed with this error.
pub fn status(error: impl Into<ApiError>) -> Status {
    Failure::from(error.into()).into()
}

/// A status with an error code of the table API (`reason`) and a message.
pub fn failed(code: Code, reason: &str, message: &str) -> Status {
    Status::from(Failure {
        code: code as u32,
        reason: reason.to_owned(),
        message: message.to_owned(),
        ..Failure::default()
    })
}

/// A row has changed since it was read.
pub(crate) fn conflict(key: &str) -> Status {
    let message = format!("row '{key}' was modified concurrently: read it again");
    status(ApiError::new(412, "conflict", message).with("key", key))
}

pub(crate) fn invalid(message: &str) -> Status {
    failed(Code::InvalidArgument, "invalid", message)
}

pub(crate) fn too_large(message: &str) -> Status {
    failed(Code::ResourceExhausted, "too_large", message)
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        let code = match (error.field("error"), error.status) {
            ("too_large" | "full", _) | (_, 429) => Code::ResourceExhausted,
            ("not_found", _) => Code::NotFound,
            ("exists", _) => Code::AlreadyExists,
            ("conflict", _) => Code::Aborted,
            ("needs_index" | "decode", _) => Code::FailedPrecondition,
            ("timeout" | "late", _) => Code::DeadlineExceeded,
            ("unauthorized", _) => Code::Unauthenticated,
            ("forbidden", _) => Code::PermissionDenied,
            ("invalid", _) | (_, 400) => Code::InvalidArgument,
            ("unavailable", _) | (_, 503) => Code::Unavailable,
            _ => Code::Unknown,
        };
        let field = |name| error.field(name).to_owned();
        Failure {
            code: code as u32,
            reason: field("error"),
            message: field("message"),
            key: field("key"),
            current: field("current"),
            index: field("index"),
            field: field("field"),
        }
    }
}

impl From<Failure> for Status {
    fn from(mut failure: Failure) -> Self {
        let mut message = std::mem::take(&mut failure.message);
        if message.len() > MAX_TRAILER_TEXT_BYTES {
            // Cut out the middle, because the end of a message says how to fix the error.
            let begin = message.floor_char_boundary(MAX_TRAILER_TEXT_BYTES / 2);
            let end = message.ceil_char_boundary(message.len() - MAX_TRAILER_TEXT_BYTES / 2);
            message.replace_range(begin..end, "…");
        }
        for text in [&mut failure.key, &mut failure.index, &mut failure.field] {
            // Omit an overlong name; a truncated one could be mistaken for a different name.
            if text.len() > MAX_TRAILER_TEXT_BYTES {
                text.clear();
            }
        }
        let mut trailers = MetadataMap::new();
        trailers.insert_bin(FAILURE_TRAILER, MetadataValue::from_bytes(&failure.encode_to_vec()));
        Status::with_metadata(Code::from_i32(failure.code as i32), message, trailers)
    }
}
