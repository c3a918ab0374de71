//! Encodes typed replies and streams as messages.

use std::collections::HashSet;
use std::time::{SystemTime, UNIX_EPOCH};

use model::{KvRow, Revision, Values, WatchEvent};
use prost::Message;
use serde_json::value::RawValue;
use table_api::{ApiError, Chunk, Item, Reply as Typed, TimedRow};
use tonic::{Code, Status};

use crate::failure::{failed, status};
use crate::find::Pages;
use crate::frame::{Messages, PIECE_BYTES};
use crate::proto::{self, FindReply, GetReply, Row, change, row::Value};
use crate::{Decoded, Result};

/// The maximum size of the rows of a GetReply, unless the first is larger. Clients accept 4 MiB by default.
const MAX_GET_REPLY_BYTES: usize = 3 << 20;
/// The maximum size of the rows of a FindReply, so that it fits in one output buffer.
const MAX_FIND_REPLY_BYTES: usize = PIECE_BYTES - 1024;
/// The maximum size of the tag and length before a row in a list.
const ROW_PREFIX_BYTES: usize = 6;

/// Encodes a reply that is not a stream.
#[derive(Debug)]
pub struct Reply(pub(crate) ReplyKind);

/// What the encoder needs to know about the request.
#[derive(Debug)]
pub(crate) enum ReplyKind {
    Plain,
    Page(Box<Pages>),
    Commit {
        /// The keys of rows that were read as absent.
        absent: HashSet<String>,
    },
}

impl Reply {
    /// The messages, and the next request if the call is not finished.
    pub fn encode(self, reply: Typed) -> Result<(Messages, Option<Decoded>)> {
        let unexpected = || {
            failed(
                Code::Internal,
                "internal",
                "the table service returned an unexpected reply",
            )
        };
        let messages = match (self.0, reply) {
            (ReplyKind::Page(pages), Typed::Page(page)) => return pages.encode(page),
            (_, Typed::Rows(rows, values)) => Messages::of(&build_get_reply(rows, values)),
            (_, Typed::Count(count, _)) => Messages::of(&proto::CountReply { count }),
            (_, Typed::Plan(plan, _)) => Messages::of(&proto::ExplainReply { plan }),
            (_, Typed::Summary(columns, groups)) => {
                let groups: Vec<&RawValue> = serde_json::from_str(&groups).map_err(|_| unexpected())?;
                let groups = groups.iter().map(|group| group.get().to_owned()).collect();
                Messages::of(&proto::SummarizeReply { columns, groups })
            }
            (_, Typed::Results(results)) => {
                let results = results.into_iter().map(to_proto_write_result).collect();
                Messages::of(&proto::WriteReply { results })
            }
            (_, Typed::Committed(revisions)) => {
                let revisions = revisions.into_iter().map(revision_text).collect();
                Messages::of(&proto::CommitReply { revisions })
            }
            (_, Typed::Defined(values, indexes)) => {
                let values = values.to_string();
                Messages::of(&proto::DefineReply { values, indexes })
            }
            _ => return Err(unexpected()),
        };
        Ok((messages, None))
    }
}

/// Encodes a stream: unordered rows, or the events of a watch.
#[derive(Debug)]
pub struct Lines {
    pub(crate) is_watch: bool,
}

impl Lines {
    /// The messages for a chunk, and the error that ends the call after them, if any.
    pub fn encode(chunk: Chunk) -> (Messages, Result<()>) {
        let (mut messages, mut rows) = (Messages::default(), Vec::new());
        let result = chunk.0.into_iter().try_for_each(|item| {
            match item {
                Item::Row(stored, values) => rows.push(streamed_row(stored, values)),
                Item::Event(event) => messages.push(&to_proto_change(event)),
                Item::Error(error) => return Err(status(error)),
            }
            Ok(())
        });
        if !rows.is_empty() {
            let last = push_full_messages(rows, &mut messages);
            messages.push(&build_find_reply(last));
        }
        (messages, result)
    }

    /// The result of the call when the stream has ended. A watch never ends with OK.
    pub fn end(&self) -> Result<()> {
        match self.is_watch {
            true => Err(self.broken()),
            false => Ok(()),
        }
    }

    /// The status of the call if the stream is interrupted.
    pub fn broken(&self) -> Status {
        let message = match self.is_watch {
            true => "the watch has ended on this node: resume after the last place",
            false => "the stream of rows was interrupted: repeat the query",
        };
        failed(Code::Unavailable, "unavailable", message)
    }
}

pub(crate) fn to_proto_row(row: KvRow, written: Option<SystemTime>, values: Values) -> Row {
    let ms = |time: Option<SystemTime>| {
        time.and_then(|time| time.duration_since(UNIX_EPOCH).ok())
            .unwrap_or_default()
    };
    Row {
        key: row.key,
        revision: row.revision.to_string(),
        value: Some(match values {
            // A protobuf string must be UTF-8, which a producer's value may not be.
            Values::Json => Value::Json(String::from_utf8_lossy(row.value.trim_ascii()).into_owned()),
            Values::Bytes => Value::Data(row.value),
        }),
        expires_ms: ms(row.expires).as_millis() as u64,
        written_ms: ms(written).as_millis() as u64,
    }
}

/// Replaces line breaks in JSON values with spaces, as forwarding does, so that every node returns the same bytes.
fn streamed_row(stored: KvRow, values: Values) -> Row {
    let mut row = to_proto_row(stored, None, values);
    if let Some(Value::Json(json)) = &mut row.value
        && json.contains(['\n', '\r'])
    {
        *json = json.replace(['\n', '\r'], " ");
    }
    row
}

fn to_proto_change(WatchEvent { change, place, values }: WatchEvent) -> proto::Change {
    let (kind, row) = match change {
        None => (change::Kind::Place, None),
        Some(model::Change::Restart) => (change::Kind::Restart, None),
        Some(model::Change::Put(row)) => (change::Kind::Put, Some(streamed_row(row, values))),
        Some(model::Change::Delete { key, revision, expired }) => {
            let kind = if expired {
                change::Kind::Expire
            } else {
                change::Kind::Delete
            };
            let revision = revision.to_string();
            (
                kind,
                Some(Row {
                    key,
                    revision,
                    ..Row::default()
                }),
            )
        }
    };
    let (kind, place) = (kind.into(), place.to_string());
    proto::Change { kind, row, place }
}

fn build_get_reply(found: Vec<Option<TimedRow>>, values: Values) -> GetReply {
    let (mut rows, mut bytes) = (Vec::new(), 0);
    for stored in found {
        let row = stored
            .map(|(stored, written)| to_proto_row(stored, written, values))
            .unwrap_or_default();
        bytes += ROW_PREFIX_BYTES + row.encoded_len();
        if bytes > MAX_GET_REPLY_BYTES && !rows.is_empty() {
            break;
        }
        rows.push(row);
    }
    GetReply { rows }
}

/// Packs rows into FindReply messages, and returns the rows for the last message without sending them.
pub(crate) fn push_full_messages(all: Vec<Row>, messages: &mut Messages) -> Vec<Row> {
    let (mut rows, mut taken) = (Vec::new(), 0);
    for row in all {
        let bytes = ROW_PREFIX_BYTES + row.encoded_len();
        if taken + bytes > MAX_FIND_REPLY_BYTES && !rows.is_empty() {
            messages.push(&build_find_reply(std::mem::take(&mut rows)));
            taken = 0;
        }
        taken += bytes;
        rows.push(row);
    }
    rows
}

fn build_find_reply(rows: Vec<Row>) -> FindReply {
    FindReply {
        rows,
        ..FindReply::default()
    }
}

fn to_proto_write_result(result: Result<table_api::Written, ApiError>) -> proto::Written {
    let written = result.as_ref().copied().unwrap_or_default();
    proto::Written {
        revision: revision_text(written.revision),
        number: written.sum.unwrap_or_default(),
        failure: result.err().map(Into::into),
    }
}

fn revision_text(revision: Option<Revision>) -> String {
    revision.map(|revision| revision.to_string()).unwrap_or_default()
}
