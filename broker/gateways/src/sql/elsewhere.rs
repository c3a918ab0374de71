//! Rows of a table that another node has: it is asked at its door of HTTP.

use axum::body::{Body, BodyDataStream, to_bytes};
use axum::http::{Request, header};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use client::Way;
use futures_util::{StreamExt, TryStreamExt, stream};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use model::{Find, Order, Values};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use sql::{Chunks, Record, Result};
use weir_network::internal_client::Inside;

use super::source::unavailable;

/// Of a page: some megabytes, and one row more.
const MAX_BYTES: usize = 256 << 20;

/// A table at another node.
struct Remote {
    sender: SendRequest<Body>,
    path: String,
    values: Values,
}

#[derive(Deserialize)]
struct Page<'a> {
    #[serde(borrow)]
    rows: Vec<Option<&'a RawValue>>,
    next: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Row<'a> {
    key: String,
    key_bytes: Option<String>,
    #[serde(borrow)]
    value: &'a RawValue,
}

pub(super) async fn rows(inside: &Inside, node: i32, name: &str, values: Values, find: Find) -> Result<Chunks> {
    let reached = inside.reach(Some(node)).await.map_err(unavailable)?;
    let (sender, connection) = http1::handshake(TokioIo::new(reached)).await.map_err(unavailable)?;
    tokio::spawn(connection);
    let path = format!("/kv/{name}");
    let mut remote = Remote { sender, path, values };
    if let Some(key) = &find.key {
        let asked = json!({"get": [{"base64": BASE64_STANDARD.encode(key)}]});
        let body = remote.ask(&asked).await?;
        let text = to_bytes(body, MAX_BYTES).await.map_err(unavailable)?;
        return Ok(stream::iter([Ok(page(&text, values)?.0)]).boxed());
    }
    let (condition, arguments) = find.condition.with_arguments();
    let mut asked = json!({"where": condition, "arg": arguments, "scan": true, "limit": find.limit});
    if find.order.is_empty() {
        asked["all"] = true.into();
        let lines = remote.ask(&json!({ "find": asked })).await?.into_data_stream();
        return Ok(stream::try_unfold((remote, lines, Vec::new()), next_lines).boxed());
    }
    asked["order"] = Order::text(&find.order).into();
    asked["after"] = json!(find.after.map(|after| after.to_string()));
    Ok(stream::try_unfold((remote, Some(asked)), next_page).boxed())
}

impl Remote {
    /// The body of the answer, which may be an error.
    async fn ask(&mut self, asked: &Value) -> Result<Body> {
        let request = Request::post(&self.path).header(header::HOST, "weir");
        let request = request.body(Body::from(asked.to_string())).map_err(unavailable)?;
        let silent = |error| {
            unavailable(format!(
                "the node that has the rows gave no answer (weir.doors needs http): {error}"
            ))
        };
        self.sender.ready().await.map_err(silent)?;
        let answer = self.sender.send_request(request).await.map_err(silent)?;
        Ok(Body::new(answer.into_body()))
    }
}

type Paging = (Remote, Option<Value>);

async fn next_page((mut remote, asked): Paging) -> Result<Option<(Vec<Record>, Paging)>> {
    let Some(mut asked) = asked else { return Ok(None) };
    let body = remote.ask(&json!({ "find": asked })).await?;
    let (rows, next) = page(&to_bytes(body, MAX_BYTES).await.map_err(unavailable)?, remote.values)?;
    let left = asked["limit"]
        .as_u64()
        .map(|limit| limit.saturating_sub(rows.len() as u64));
    let goes_on = next.is_some() && left != Some(0);
    (asked["after"], asked["limit"]) = (json!(next), json!(left));
    Ok(Some((rows, (remote, goes_on.then_some(asked)))))
}

/// With what has come of a line.
type Lines = (Remote, BodyDataStream, Vec<u8>);

async fn next_lines((remote, mut body, mut text): Lines) -> Result<Option<(Vec<Record>, Lines)>> {
    while let Some(piece) = body.try_next().await.map_err(unavailable)? {
        text.extend_from_slice(&piece);
        if let Some(end) = piece.iter().rposition(|byte| *byte == b'\n') {
            let rest = text.split_off(text.len() - piece.len() + end + 1);
            let lines = text.split_inclusive(|byte| *byte == b'\n');
            let rows = lines.map(|line| row(line, remote.values)).collect::<Result<_>>()?;
            return Ok(Some((rows, (remote, body, rest))));
        }
    }
    if text.is_empty() { Ok(None) } else { Err(refusal(&text)) }
}

fn page(text: &[u8], values: Values) -> Result<(Vec<Record>, Option<String>)> {
    let page: Page<'_> = serde_json::from_slice(text).map_err(|_| refusal(text))?;
    let rows = page
        .rows
        .into_iter()
        .flatten()
        .map(|it| row(it.get().as_bytes(), values));
    Ok((rows.collect::<Result<_>>()?, page.next))
}

fn row(text: &[u8], values: Values) -> Result<Record> {
    let row: Row<'_> = serde_json::from_slice(text).map_err(|_| refusal(text))?;
    let decoded = |text: &str| BASE64_STANDARD.decode(text).map(Bytes::from).map_err(unavailable);
    let key = row.key_bytes.as_deref().map_or_else(|| Ok(row.key.into()), decoded)?;
    let value = match values {
        Values::Json => Bytes::copy_from_slice(row.value.get().as_bytes()),
        Values::Bytes => decoded(row.value.get().trim_matches('"'))?,
    };
    Ok(Record::row(key, value))
}

/// What the node has said in place of rows.
fn refusal(text: &[u8]) -> sql::Error {
    let said = serde_json::from_slice::<Value>(text).unwrap_or_default();
    unavailable(
        said["message"]
            .as_str()
            .unwrap_or("the node that has the rows has sent something else"),
    )
}
