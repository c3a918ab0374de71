//! `weir kv get`, `put` and `del`.

use std::io::Read;

use axum::http::{HeaderMap, HeaderValue, Method, header};
use clap::Args;
use files::split::RecordLimit;
use model::Revision;

use super::{TableArgs, missing_table};
use crate::cluster_args::ClusterArgs;
use crate::error::{ToolError, failed};
use crate::http_client::{HttpClient, HttpRequest, row_path};
use crate::output::print_stdout;
use crate::time::parse_seconds;

/// Up to this size, the buffer for standard input grows as needed.
const SMALL_VALUE_BYTES: u64 = 4 << 20;

#[derive(Debug, Args)]
pub(super) struct GetArgs {
    #[command(flatten)]
    table: TableArgs,
    /// Row key
    #[arg(allow_negative_numbers = true)]
    key: String,
    #[command(flatten)]
    reading: super::read_options::ReadOptionArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Args)]
pub(super) struct PutArgs {
    #[command(flatten)]
    table: TableArgs,
    /// Row key
    #[arg(allow_negative_numbers = true)]
    key: String,
    /// Row value, a JSON object [default: read from standard input]
    value: Option<String>,
    /// Write only if the row does not exist
    #[arg(long)]
    if_absent: bool,
    /// Only if the row is still at this revision (compare-and-set)
    #[arg(long, value_name = "REVISION", conflicts_with = "if_absent")]
    if_revision: Option<Revision>,
    /// Expire the row after this time: seconds, or 30m, 12h, 30d
    #[arg(long, value_name = "TIME", value_parser = parse_seconds)]
    ttl: Option<u64>,
    /// If this creates the table, store arbitrary bytes instead of JSON
    #[arg(long)]
    bytes: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Args)]
pub(super) struct DelArgs {
    #[command(flatten)]
    table: TableArgs,
    /// Row key
    #[arg(allow_negative_numbers = true)]
    key: String,
    /// Only if the row is still at this revision (compare-and-set)
    #[arg(long, value_name = "REVISION")]
    if_revision: Option<Revision>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) async fn get(args: &GetArgs) -> Result<(), ToolError> {
    let mut path = row_path(&args.table.table, &args.key)?;
    path.extend(args.reading.query_param().map(|param| format!("?{param}")));
    let response = HttpClient::new(&args.cluster)?.get(&path).await;
    let response = missing_table::refine_not_found(response, &args.cluster, &args.table.table, &args.key).await?;
    print_stdout(&response.body)?;
    print_stdout(if response.is_json() { b"\n" } else { b"" })
}

pub(super) async fn put(args: &PutArgs) -> Result<(), ToolError> {
    let mut path = row_path(&args.table.table, &args.key)?;
    path.extend(args.ttl.map(|ttl| format!("?ttl={ttl}")));
    let value = match &args.value {
        Some(value) => value.clone().into_bytes(),
        None => read_value()?,
    };
    let mut headers = if_match_header(args.if_revision);
    if args.if_absent {
        headers.insert(header::IF_NONE_MATCH, HeaderValue::from_static("*"));
    }
    let kind = if args.bytes {
        "application/octet-stream"
    } else {
        "application/json"
    };
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    let request = HttpRequest {
        method: Method::PUT,
        path,
        headers,
        body: value.into(),
    };
    let response = HttpClient::new(&args.cluster)?.send(request).await?;
    let revision = response.headers.get(header::ETAG).and_then(|tag| tag.to_str().ok());
    if let Some(revision) = revision {
        // Informational, so it goes to stderr.
        eprintln!("{} is at revision {}", args.key, revision.trim_matches('"'));
    }
    Ok(())
}

pub(super) async fn del(args: &DelArgs) -> Result<(), ToolError> {
    let request = HttpRequest {
        method: Method::DELETE,
        path: row_path(&args.table.table, &args.key)?,
        headers: if_match_header(args.if_revision),
        ..HttpRequest::default()
    };
    let deleted = HttpClient::new(&args.cluster)?.send(request).await.map(drop);
    missing_table::refine_not_found(deleted, &args.cluster, &args.table.table, &args.key).await
}

/// Reads standard input, up to the largest record size that any topic allows.
fn read_value() -> Result<Vec<u8>, ToolError> {
    let (limit, mut value) = (RecordLimit::default(), Vec::new());
    let mut input = std::io::stdin().take(limit.bytes() as u64 + 1);
    let mut read = || {
        // A large value gets its whole buffer at once: repeated doubling would take four times the limit.
        if input.by_ref().take(SMALL_VALUE_BYTES).read_to_end(&mut value)? as u64 == SMALL_VALUE_BYTES {
            value.try_reserve_exact(input.limit() as usize)?;
            input.read_to_end(&mut value)?;
        }
        std::io::Result::Ok(())
    };
    read().map_err(|problem| failed!("cannot read standard input: {problem}"))?;
    if value.len() > limit.bytes() {
        let advice = "it is stored as one row; to load many rows, use `weir kv import`";
        return Err(ToolError::Failed(limit.exceeded("standard input", advice)));
    }
    Ok(value)
}

fn if_match_header(revision: Option<Revision>) -> HeaderMap {
    let tag = revision.map(|revision| format!("\"{revision}\""));
    let tag = tag.and_then(|tag| HeaderValue::try_from(tag).ok());
    HeaderMap::from_iter(tag.map(|tag| (header::IF_MATCH, tag)))
}
