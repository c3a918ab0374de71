//! Methods, and the decoding of their messages into typed requests.

use bytes::Bytes;
use table_api::{ApiError, MAX_ROWS, Operation, Request, Table};
use tonic::{Code, Status};

use crate::failure::{conflict, failed, invalid, status};
use crate::proto::{DefineRequest, GetRequest};
use crate::reply::{Lines, Reply, ReplyKind};
use crate::{MAX_BYTES, Result, commit, find, frame, write};

/// The maximum size of a request without rows.
const MAX_QUERY_BYTES: usize = 1 << 20;
/// The maximum length of a topic name.
const MAX_TABLE_NAME_LEN: usize = 249;

/// The service's RPC methods, documented in `kv.proto`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    Get,
    Find,
    Count,
    Summarize,
    Explain,
    Write,
    Commit,
    Watch,
    Define,
}

impl Method {
    /// Parses the method from a request path.
    pub fn of(path: &str) -> Result<Self> {
        Ok(match path.strip_prefix("/weir.kv.v1.Kv/") {
            Some("Get") => Method::Get,
            Some("Find") => Method::Find,
            Some("Count") => Method::Count,
            Some("Summarize") => Method::Summarize,
            Some("Explain") => Method::Explain,
            Some("Write") => Method::Write,
            Some("Commit") => Method::Commit,
            Some("Watch") => Method::Watch,
            Some("Define") => Method::Define,
            _ => {
                let message = format!("unknown method {path}: `weir proto` prints the service definition");
                return Err(failed(Code::Unimplemented, "method", &message));
            }
        })
    }
}

/// A request, and the encoder of its reply.
pub type Decoded = (Request, Answer);

/// How the reply to a request is encoded.
#[derive(Debug)]
pub enum Answer {
    /// Encodes a complete reply.
    Whole(Reply),
    /// Encodes a stream of rows or watch events.
    Lines(Lines),
}

impl Answer {
    /// The status of the call if its request fails.
    pub fn status(&self, error: ApiError) -> Status {
        let is_existing_row = error.field("error") == "exists" && error.field("index").is_empty();
        match self {
            // The row was absent when read and has been created since. That is a conflict, not a failed precondition.
            Answer::Whole(Reply(ReplyKind::Commit { absent }))
                if is_existing_row && absent.contains(error.field("key")) =>
            {
                conflict(error.field("key"))
            }
            _ => status(error),
        }
    }
}

/// Decodes the body of a call.
pub fn decode(method: Method, body: Bytes) -> Result<Decoded> {
    let request = match method {
        Method::Get => decode_get(frame::read(body, MAX_BYTES)?),
        Method::Count => find::request_with_flag(&frame::read(body, MAX_QUERY_BYTES)?, "count"),
        Method::Explain => find::request_with_flag(&frame::read(body, MAX_QUERY_BYTES)?, "explain"),
        Method::Summarize => find::decode_summarize(frame::read_search(body, MAX_QUERY_BYTES)?),
        Method::Write => write::decode_write_batch(frame::read(body, MAX_BYTES)?),
        Method::Define => decode_define(frame::read(body, MAX_QUERY_BYTES)?),
        Method::Find => return find::decode_find(frame::read_search(body, MAX_QUERY_BYTES)?),
        Method::Watch => return find::decode_watch(frame::read_search(body, MAX_QUERY_BYTES)?),
        Method::Commit => return commit::decode(frame::read(body, MAX_BYTES)?),
    };
    Ok((request?, Answer::Whole(Reply(ReplyKind::Plain))))
}

pub(crate) fn parse_table_name(name: &str) -> Result<Table> {
    match name.len() {
        1..=MAX_TABLE_NAME_LEN => Ok(Table::named(name)),
        _ => Err(invalid(&format!(
            "a table name must have 1 to {MAX_TABLE_NAME_LEN} characters"
        ))),
    }
}

pub(crate) fn check_row_count(rows: usize) -> Result<()> {
    match rows > MAX_ROWS {
        true => Err(invalid(&format!("a request can have {MAX_ROWS} rows at most"))),
        false => Ok(()),
    }
}

fn decode_get(
    GetRequest {
        table: name,
        keys,
        written,
    }: GetRequest,
) -> Result<Request> {
    check_row_count(keys.len())?;
    Ok(Request::Table(
        parse_table_name(&name)?,
        Operation::Get { keys, written },
    ))
}

fn decode_define(request: DefineRequest) -> Result<Request> {
    let mut table = parse_table_name(&request.table)?;
    if !request.values.is_empty() {
        table.values = request.values.parse().map_err(status)?;
    }
    table.keys = Some(request.keys).filter(|keys| !keys.is_empty());
    table.indexes = request.indexes.join(" ");
    Ok(Request::Table(table, Operation::Define))
}
