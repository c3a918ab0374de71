//! Errors: from the words of the HTTP door to the status codes of gRPC.

use prost::Message;
use serde::Deserialize;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Status};

use crate::proto::Failure;

/// The trailer with what else is known of a failure.
pub(crate) const TRAILER: &str = "weir-failure-bin";
/// The most bytes of each text in the trailers. Clients take 8 KiB of them, and a byte of the message can become three.
const MAX_TEXT: usize = 900;

/// An error as the HTTP door writes it.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Told {
    error: String,
    message: String,
    key: String,
    current: Option<String>,
    index: String,
    field: String,
}

impl Told {
    /// `status`: that of its answer, where it had one of its own.
    pub(crate) fn into_failure(self, status: Option<u16>) -> Failure {
        Failure {
            code: code(&self.error, status) as u32,
            reason: self.error,
            message: self.message,
            key: self.key,
            current: self.current.unwrap_or_default(),
            index: self.index,
            field: self.field,
        }
    }
}

fn code(word: &str, status: Option<u16>) -> Code {
    match (word, status) {
        ("too_large" | "full", _) | (_, Some(429)) => Code::ResourceExhausted,
        ("not_found", _) => Code::NotFound,
        ("exists", _) => Code::AlreadyExists,
        ("conflict", _) => Code::Aborted,
        ("needs_index" | "decode", _) => Code::FailedPrecondition,
        ("timeout" | "late", _) => Code::DeadlineExceeded,
        ("forbidden", _) => Code::PermissionDenied,
        ("invalid", _) | (_, Some(400)) => Code::InvalidArgument,
        ("unavailable", _) | (_, Some(503)) => Code::Unavailable,
        _ => Code::Unknown,
    }
}

/// The end of a call whose request was answered with this status of HTTP, and this body.
pub fn refused(status: u16, body: &[u8]) -> Status {
    of_answer(status, body).into()
}

pub(crate) fn of_answer(status: u16, body: &[u8]) -> Failure {
    match serde_json::from_slice::<Told>(body) {
        Ok(told) => told.into_failure(Some(status)),
        Err(_) => Failure {
            code: Code::Unavailable as u32,
            reason: "unavailable".to_owned(),
            message: "the node that has the rows does not serve them: its weir.doors needs grpc or http".to_owned(),
            ..Failure::default()
        },
    }
}

/// A row is not as it was read.
pub(crate) fn conflict(key: String) -> Status {
    Status::from(Failure {
        code: Code::Aborted as u32,
        reason: "conflict".to_owned(),
        message: format!("row '{key}' was written meanwhile: read it again"),
        key,
        ..Failure::default()
    })
}

/// The end of a call, with a word and a sentence.
pub fn failed(code: Code, reason: &str, message: &str) -> Status {
    Status::from(Failure {
        code: code as u32,
        reason: reason.to_owned(),
        message: message.to_owned(),
        ..Failure::default()
    })
}

pub(crate) fn invalid(message: &str) -> Status {
    failed(Code::InvalidArgument, "invalid", message)
}

pub(crate) fn too_large(message: &str) -> Status {
    failed(Code::ResourceExhausted, "too_large", message)
}

/// The HTTP door has answered what it never does.
pub(crate) fn unreadable(error: impl std::fmt::Display) -> Status {
    let message = format!("the table's answer cannot be read: {error}");
    failed(Code::Internal, "internal", &message)
}

impl From<Failure> for Status {
    fn from(mut failure: Failure) -> Self {
        let mut message = std::mem::take(&mut failure.message);
        if message.len() > MAX_TEXT {
            // What to do stands at its end.
            let begin = message.floor_char_boundary(MAX_TEXT / 2);
            let end = message.ceil_char_boundary(message.len() - MAX_TEXT / 2);
            message.replace_range(begin..end, "…");
        }
        for text in [&mut failure.key, &mut failure.index, &mut failure.field] {
            // A part of a name would be another name.
            if text.len() > MAX_TEXT {
                text.clear();
            }
        }
        let mut trailers = MetadataMap::new();
        trailers.insert_bin(TRAILER, MetadataValue::from_bytes(&failure.encode_to_vec()));
        Status::with_metadata(Code::from_i32(failure.code as i32), message, trailers)
    }
}
