//! A table's rows, asked of this node's door for HTTP, which reads the condition and finds the node that has them.

use std::fmt::Display;

use axum::body::Body;
use axum::http::{Request, StatusCode, header};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use weir_network::authorization::{Operation, ResourceType};

use super::asked::Asked;
use super::decode::{MAX_SHOWN, show};
use super::refusal::Refusal;
use super::visit::Visit;

/// The words that are passed on. With none of them anything is written, or answered without an end.
const WORDS: [&str; 8] = ["where", "order", "prefix", "after", "scan", "explain", "count", "stats"];
/// Rows of a page.
const ROWS: usize = 50;
/// Bytes of the door's answer, whose pages end after 4 MiB unless one row has more.
const MAX_BYTES: usize = 32 << 20;

#[derive(Deserialize)]
struct Page<'a> {
    #[serde(borrow)]
    rows: Vec<Row<'a>>,
    next: Option<String>,
}

#[derive(Deserialize)]
struct Row<'a> {
    key: String,
    /// Where the key is no text.
    #[serde(rename = "keyBytes")]
    key_bytes: Option<String>,
    revision: String,
    expires: Option<u64>,
    /// An object, or bytes as base64.
    #[serde(borrow)]
    value: &'a RawValue,
}

pub(super) async fn rows(visit: &Visit, asked: &Asked) -> Result<Value, Refusal> {
    let name = asked.name()?;
    visit.topic(Operation::Read, name).await?;
    if !visit.is_table(name) {
        return Err(Refusal::invalid(format!(
            "the topic '{name}' is no table: it becomes one by `weir config set cleanup.policy=compact kv.enable=true --topic {name}`. \
             Warning: compaction then deletes all but the latest record of each key"
        )));
    }
    if !visit.console.exposure.has_http {
        return Err(Refusal::forbidden("tables are asked over HTTP: add http to weir.doors"));
    }
    visit.allowance()?;
    let is_page = !["explain", "count", "stats"].iter().any(|word| asked.has(word));
    let escaped = |text| utf8_percent_encode(text, NON_ALPHANUMERIC);
    let words = WORDS
        .iter()
        .filter_map(|word| Some(format!("{word}={}", escaped(asked.text(word)?))));
    let words: Vec<_> = words
        .chain((!asked.has("count")).then(|| format!("limit={ROWS}")))
        .collect();
    let (status, text) = ask(visit, &format!("/kv/{}?{}", escaped(name), words.join("&"))).await?;
    visit.has_read(text.len());
    // A search can take long.
    visit.needs(Operation::Read, ResourceType::Topic, name)?;
    if !status.is_success() || !is_page {
        let said: Value = serde_json::from_slice(&text).map_err(broken)?;
        return match status.is_success() {
            true => Ok(said),
            false => Err(Refusal::new(status, said["message"].as_str().unwrap_or_default())),
        };
    }
    let page: Page = serde_json::from_slice(&text).map_err(broken)?;
    let mut rows = Vec::with_capacity(page.rows.len());
    for row in page.rows {
        let key = match row.key_bytes {
            Some(key) => BASE64_STANDARD.decode(key).map_err(broken)?,
            None => row.key.into_bytes(),
        };
        let value = match row.value.get().strip_prefix('"') {
            Some(value) => BASE64_STANDARD.decode(value.trim_end_matches('"')).map_err(broken)?,
            None => row.value.get().into(),
        };
        let (key, value) = (show(visit, &key, MAX_SHOWN).await, show(visit, &value, MAX_SHOWN).await);
        rows.push(json!({ "key": key, "value": value, "revision": row.revision, "expires": row.expires }));
    }
    Ok(json!({ "rows": rows, "next": page.next }))
}

async fn ask(visit: &Visit, path: &str) -> Result<(StatusCode, Bytes), Refusal> {
    let request = Request::get(path).header(header::HOST, "weir").body(Body::empty());
    let request = request.map_err(|_| Refusal::invalid("the condition is too long"))?;
    let stream = visit.console.inside.here().await.map_err(broken)?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(broken)?;
    // It ends with the answer, or when nobody waits for that.
    tokio::spawn(connection);
    let (head, body) = sender.send_request(request).await.map_err(broken)?.into_parts();
    let text = axum::body::to_bytes(Body::new(body), MAX_BYTES).await;
    Ok((head.status, text.map_err(broken)?))
}

fn broken(problem: impl Display) -> Refusal {
    Refusal::unavailable(format!("the table gives no answer: {problem}"))
}
