//! Executes a statement.

use axum::http::Method;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::display::{self, print};
use super::statement::{COMMANDS, Statement};
use crate::cluster_args::{ClusterArgs, tables_among};
use crate::error::ToolError;
use crate::http_client::{self, HttpClient, HttpRequest, escaped};
use crate::kv::stats::Stats;
use crate::kv::{missing_table, snapshot};
use crate::output::OutputArgs;
use crate::sql;

/// So many rows are asked for at once.
const PAGE_ROWS: u64 = 1_000;

/// Rows as the HTTP API gives them.
#[derive(Deserialize)]
pub(super) struct Page {
    pub(super) rows: Vec<Row>,
    next: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Row {
    pub(super) key: String,
    value: Box<RawValue>,
}

pub(super) async fn carry_out(statement: Statement, cluster: &ClusterArgs) -> Result<(), ToolError> {
    let http = HttpClient::new(cluster)?;
    let ask = async |method: Method, table: &str, key: &str, body: String| {
        let asked = HttpRequest {
            method,
            path: http_client::row(table, key)?,
            body: body.into(),
            ..HttpRequest::default()
        };
        missing_table::check(http.ask(asked).await, cluster, table, key).await
    };
    match statement {
        Statement::Get { table, key } => {
            let answer = ask(Method::GET, &table, &key, String::new()).await?;
            print(&match http_client::is_json(&answer.headers) {
                true => display::json(&String::from_utf8_lossy(&answer.body)),
                false => display::bytes(&answer.body),
            })
        }
        Statement::Put { table, key, value } => ask(Method::PUT, &table, &key, value).await.and_then(|_| print("OK")),
        Statement::Delete { table, key } => ask(Method::DELETE, &table, &key, String::new())
            .await
            .and_then(|_| print("OK")),
        Statement::Tables => tables(cluster)
            .await?
            .iter()
            .try_for_each(|table| print(&display::word(table))),
        Statement::List { table, prefix, limit } => list(&http, &table, &prefix, limit).await,
        Statement::Size { table } => print(&Stats::ask(&table, cluster).await?.rows.to_string()),
        Statement::Stats { table } => OutputArgs::default().show(&Stats::ask(&table, cluster).await?),
        Statement::Snapshot { table, place } => snapshot::take(cluster, &table, &at_home(place), None).await,
        Statement::Sql(query) => sql::ask(&http, query, sql::RowFormat::Table).await,
        Statement::Help => help(),
        Statement::Quit => Ok(()),
    }
}

/// The names of the tables, in their order. A topic whose settings may not be read is left out.
pub(super) async fn tables(cluster: &ClusterArgs) -> Result<Vec<String>, ToolError> {
    let cluster = cluster.connect().await?;
    let mut topics = cluster.topics().await?;
    topics.retain(|topic| !topic.is_internal);
    Ok(tables_among(&cluster, &topics).await?.into_iter().collect())
}

/// The first rows whose keys begin so, behind those of another page.
pub(super) async fn page(
    http: &HttpClient,
    table: &str,
    prefix: &str,
    limit: u64,
    after: Option<&str>,
) -> Result<Page, ToolError> {
    let mut path = format!("{}?scan&limit={}", http_client::table(table), limit.min(PAGE_ROWS));
    path.extend((!prefix.is_empty()).then(|| format!("&prefix={}", escaped(prefix))));
    path.extend(after.map(|after| format!("&after={}", escaped(after))));
    serde_json::from_slice(&http.ask(HttpRequest::get(path)).await?.body).map_err(ToolError::undecodable)
}

async fn list(http: &HttpClient, table: &str, prefix: &str, limit: u64) -> Result<(), ToolError> {
    let (mut left, mut after) = (limit, None);
    loop {
        // One more tells whether there are more.
        let page = page(http, table, prefix, left.saturating_add(1), after.as_deref()).await?;
        for row in &page.rows {
            if left == 0 {
                eprintln!("showing the first {limit} rows: add a prefix, or a larger LIMIT");
                return Ok(());
            }
            left -= 1;
            // A table of bytes gives them as base64; other values are objects.
            let text = serde_json::from_str::<String>(row.value.get()).ok();
            let value = match text.and_then(|text| BASE64_STANDARD.decode(text).ok()) {
                Some(bytes) => display::bytes(&bytes),
                None => display::json(row.value.get()),
            };
            print(&format!("{}\t{value}", display::word(&row.key)))?;
        }
        after = page.next;
        if after.is_none() {
            return Ok(());
        }
    }
}

/// A path with `~/` as other shells read it.
fn at_home(place: String) -> String {
    match (place.strip_prefix("~/"), std::env::var("HOME")) {
        (Some(rest), Ok(home)) => format!("{home}/{rest}"),
        _ => place,
    }
}

fn help() -> Result<(), ToolError> {
    let sql = (
        "SELECT …;",
        "runs a SQL query, which ends at a semicolon or an empty line",
    );
    for (usage, what) in COMMANDS.into_iter().chain([sql]) {
        print(&format!("{usage:33}{what}"))?;
    }
    print("Commands are case-insensitive. Quote keys that contain spaces. Tab completes commands, tables and keys.")
}
