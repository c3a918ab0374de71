//! Transfers the rows of a table with `kv.value=schema` as JSON. They go by HTTP, for only a broker knows the schemas.

use std::borrow::Cow;

use axum::http::Method;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use files::{Row, Rows, Spool};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::{and, beside, counted};
use crate::error::ToolError;
use crate::http_client::{self, HttpClient, HttpRequest};

/// Rows are sent when they are so many, or have so many bytes.
const PIECE_ROWS: usize = 2_000;
const PIECE_BYTES: usize = 1 << 20;

/// A row, as the HTTP API gives it.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Line<'l> {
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

/// Reads all rows, each as it is when its turn comes.
pub(in crate::kv) async fn read(http: &HttpClient, table: &str, spool: &mut Spool) -> Result<(), ToolError> {
    let asked = HttpRequest::get(format!("{}?all&scan", http_client::table(table)));
    let mut lines = http.listen(asked).await?;
    while let Some(text) = lines.next_line().await? {
        let Ok(line) = serde_json::from_str::<Line<'_>>(&text) else {
            let said = serde_json::from_str(&text).ok().as_ref().and_then(refusal);
            return Err(said.unwrap_or_else(|| unreadable(&text)));
        };
        let key = line.key_bytes.map(|bytes| BASE64_STANDARD.decode(bytes)).transpose();
        let key = key.map_err(unreadable)?;
        spool.put(Row {
            key: key.as_deref().unwrap_or(line.key.as_bytes()),
            value: line.value.get().as_bytes(),
            expires: line.expires,
        })?;
    }
    Ok(())
}

/// Writes rows, and says how many they were. An error says how far it came.
pub(in crate::kv) async fn fill(http: &HttpClient, table: &str, mut rows: Rows) -> Result<u64, ToolError> {
    let (total, mut written) = (rows.count(), 0);
    let (sender, mut pieces) = mpsc::channel(1);
    let send = async {
        let sent = async {
            while let Some(writes) = pieces.recv().await {
                let results = write(http, table, writes).await?;
                written += results.iter().filter(|result| refusal(result).is_none()).count() as u64;
                results.iter().find_map(refusal).map_or(Ok(()), Err)?;
            }
            Ok::<_, ToolError>(())
        };
        let sent = sent.await;
        pieces.close();
        sent
    };
    let (sent, read) = tokio::join!(send, beside(move || hand_over(&mut rows, &sender)));
    let so_far = format!("at least {written} of {} were written", counted(total, "row"));
    let done = sent.and_then(|()| Ok(read?));
    done.map(|()| written).map_err(|problem| and(problem, so_far))
}

/// What became of each.
async fn write(http: &HttpClient, table: &str, writes: Vec<String>) -> Result<Vec<Value>, ToolError> {
    let asked = HttpRequest {
        method: Method::POST,
        path: http_client::table(table),
        body: format!("{{\"writes\":[{}]}}", writes.join(",")).into(),
        ..HttpRequest::default()
    };
    let written: WriteResponse = serde_json::from_slice(&http.ask(asked).await?.body).map_err(unreadable)?;
    Ok(written.results)
}

fn hand_over(rows: &mut Rows, sender: &mpsc::Sender<Vec<String>>) -> files::Result<()> {
    let send = |piece| {
        let sent = sender.blocking_send(piece);
        sent.map_err(|_| files::Error::File("the writer has stopped".to_owned()))
    };
    let (mut piece, mut bytes) = (Vec::new(), 0);
    rows.each(|row| {
        let (key, value) = (BASE64_STANDARD.encode(row.key), String::from_utf8_lossy(row.value));
        let expires = json!(row.expires);
        let write = format!(r#"{{"key":{{"base64":"{key}"}},"expires":{expires},"put":{value}}}"#);
        bytes += write.len();
        piece.push(write);
        if piece.len() == PIECE_ROWS || bytes >= PIECE_BYTES {
            bytes = 0;
            send(std::mem::take(&mut piece))?;
        }
        Ok(())
    })?;
    send(piece)
}

fn refusal(answer: &Value) -> Option<ToolError> {
    Some(ToolError::Failed(answer.get("message")?.as_str()?.to_owned()))
}

fn unreadable(problem: impl std::fmt::Display) -> ToolError {
    ToolError::Failed(format!("cannot decode the broker's response: {problem}"))
}
