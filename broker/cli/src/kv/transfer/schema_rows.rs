//! Transfers the rows of a table with `kv.value=schema` as JSON. Uses HTTP, because only the broker has the schemas.

use std::borrow::Cow;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use client::Cluster;
use files::{Row, Rows, Spool};
use schemas::registry::{SchemaCache, Values};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::{plural, run_blocking, with_hint};
use crate::error::{ToolError, failed};
use crate::http_client::{HttpClient, table_path, table_query};

/// A request is sent when it reaches either limit.
const CHUNK_ROWS: usize = 2_000;
const CHUNK_BYTES: usize = 1 << 20;

/// One row of a streamed scan response.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ScannedRow<'l> {
    #[serde(borrow)]
    key: Cow<'l, str>,
    key_bytes: Option<String>,
    expires: Option<i64>,
    #[serde(borrow)]
    value: &'l RawValue,
}

#[derive(Deserialize)]
struct WriteResponse {
    results: Vec<Value>,
}

/// Scans all rows into `spool`. This is not a point-in-time snapshot.
pub(in crate::kv) async fn read(http: &HttpClient, table: &str, spool: &mut Spool) -> Result<(), ToolError> {
    scan(http, table, |row| spool.put(row).map(|_| true)).await
}

/// Scans rows until `visit` returns false.
pub(super) async fn scan(
    http: &HttpClient,
    table: &str,
    mut visit: impl FnMut(Row<'_>) -> files::Result<bool>,
) -> Result<(), ToolError> {
    let mut lines = http.stream(&table_query(table, "all&scan")).await?;
    while let Some(text) = lines.next_line().await? {
        let Ok(line) = serde_json::from_str::<ScannedRow<'_>>(&text) else {
            let error = serde_json::from_str(&text).ok().as_ref().and_then(error_of);
            return Err(error.unwrap_or_else(|| ToolError::undecodable(&text)));
        };
        let key = line.key_bytes.map(|bytes| BASE64_STANDARD.decode(bytes)).transpose();
        let key = key.map_err(ToolError::undecodable)?;
        let row = Row {
            key: key.as_deref().unwrap_or(line.key.as_bytes()),
            value: line.value.get().as_bytes(),
            expires: line.expires,
        };
        if !visit(row)? {
            break;
        }
    }
    Ok(())
}

/// Fails if the broker would reject any row for its schema. Only warns if the schemas cannot be read.
pub(in crate::kv) async fn check_rows(cluster: &Arc<Cluster>, table: &str, mut rows: Rows) -> Result<Rows, ToolError> {
    let registry = match iceberg::load_registry(cluster).await {
        Ok(registry) => registry,
        Err(problem) => {
            eprintln!(
                "weir: cannot read the schema of {table}: {problem}\n  a row that does not match it leaves a partial import"
            );
            return Ok(rows);
        }
    };
    let (subject, cache) = (format!("{table}-value"), SchemaCache::default());
    let check = move |row: Row<'_>| {
        let encoded = Values::new(&registry, &cache, row.value.len()).value_of(&subject, row.value, None);
        encoded
            .map(drop)
            .map_err(|problem| files::Error::File(format!("row {}: {problem}", files::quoted(row.key))))
    };
    let checked = run_blocking(move || rows.each(check).map(|()| rows)).await;
    checked.map_err(|problem| {
        failed!("{problem}\n  nothing was written: change the row, or register a schema that it matches")
    })
}

/// Writes the rows and returns their count. An error includes how many were written.
pub(in crate::kv) async fn write_rows(http: &HttpClient, table: &str, mut rows: Rows) -> Result<u64, ToolError> {
    let (total, mut written) = (rows.count(), 0);
    let (sender, mut chunks) = mpsc::channel(1);
    let send = async {
        let sent = async {
            while let Some(writes) = chunks.recv().await {
                let results = write_chunk(http, table, writes).await?;
                written += results.iter().filter(|result| error_of(result).is_none()).count() as u64;
                results.iter().find_map(error_of).map_or(Ok(()), Err)?;
            }
            Ok::<_, ToolError>(())
        };
        let sent = sent.await;
        chunks.close();
        sent
    };
    let (sent, read) = tokio::join!(send, run_blocking(move || send_chunks(&mut rows, &sender)));
    let so_far = format!("at least {written} of {} were written", plural(total, "row"));
    let done = sent.and_then(|()| Ok(read?));
    done.map(|()| written).map_err(|problem| with_hint(problem, so_far))
}

/// Returns the result of each write.
async fn write_chunk(http: &HttpClient, table: &str, writes: Vec<String>) -> Result<Vec<Value>, ToolError> {
    let body = format!("{{\"writes\":[{}]}}", writes.join(","));
    let written: WriteResponse = http.post(&table_path(table), body).await?.json()?;
    Ok(written.results)
}

fn send_chunks(rows: &mut Rows, sender: &mpsc::Sender<Vec<String>>) -> files::Result<()> {
    let send = |chunk| {
        let sent = sender.blocking_send(chunk);
        sent.map_err(|_| files::Error::File("the writer has stopped".to_owned()))
    };
    let (mut chunk, mut bytes) = (Vec::new(), 0);
    rows.each(|row| {
        let (key, value) = (BASE64_STANDARD.encode(row.key), String::from_utf8_lossy(row.value));
        let expires = json!(row.expires);
        let write = format!(r#"{{"key":{{"base64":"{key}"}},"expires":{expires},"put":{value}}}"#);
        bytes += write.len();
        chunk.push(write);
        if chunk.len() == CHUNK_ROWS || bytes >= CHUNK_BYTES {
            bytes = 0;
            send(std::mem::take(&mut chunk))?;
        }
        Ok(())
    })?;
    send(chunk)
}

fn error_of(result: &Value) -> Option<ToolError> {
    Some(ToolError::Failed(result.get("message")?.as_str()?.to_owned()))
}
