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
use crate::http_client::{HttpClient, HttpRequest, row_path, table_query, url_encode};
use crate::kv::stats::Stats;
use crate::kv::{missing_table, snapshot};
use crate::output::OutputArgs;
use crate::sql;

const PAGE_ROWS: u64 = 1_000;

/// One page of a scan response.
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

pub(super) async fn execute(statement: Statement, cluster: &ClusterArgs) -> Result<(), ToolError> {
    let http = HttpClient::new(cluster)?;
    let send = async |method: Method, table: &str, key: &str, body: String| {
        let request = HttpRequest::new(method, row_path(table, key)?, body);
        missing_table::refine_not_found(http.send(request).await, cluster, table, key).await
    };
    match statement {
        Statement::Get { table, key } => {
            let response = send(Method::GET, &table, &key, String::new()).await?;
            print(&match response.is_json() {
                true => display::single_line_json(&String::from_utf8_lossy(&response.body)),
                false => display::escape_bytes(&response.body),
            })
        }
        Statement::Put { table, key, value } => send(Method::PUT, &table, &key, value).await.and_then(|_| print("OK")),
        Statement::Delete { table, key } => send(Method::DELETE, &table, &key, String::new())
            .await
            .and_then(|_| print("OK")),
        Statement::Tables => tables(cluster)
            .await?
            .iter()
            .try_for_each(|table| print(&display::quote_if_needed(table))),
        Statement::List { table, prefix, limit } => list(&http, &table, &prefix, limit).await,
        Statement::Size { table } => print(&Stats::fetch(&table, cluster).await?.rows.to_string()),
        Statement::Stats { table } => OutputArgs::default().show(&Stats::fetch(&table, cluster).await?),
        Statement::Snapshot { table, location } => snapshot::take(cluster, &table, &expand_tilde(location), None).await,
        Statement::Sql(query) => sql::run_query(&http, query, sql::RowFormat::Table).await,
        Statement::Help => help(),
        Statement::Quit => Ok(()),
    }
}

/// Returns the sorted table names. Omits topics whose settings the user may not read.
pub(super) async fn tables(cluster: &ClusterArgs) -> Result<Vec<String>, ToolError> {
    let cluster = cluster.connect().await?;
    let mut topics = cluster.topics().await?;
    topics.retain(|topic| !topic.is_internal);
    Ok(tables_among(&cluster, &topics).await?.into_iter().collect())
}

/// Fetches one page of the rows whose key starts with `prefix`, continuing from the cursor `after`.
pub(super) async fn fetch_page(
    http: &HttpClient,
    table: &str,
    prefix: &str,
    limit: u64,
    after: Option<&str>,
) -> Result<Page, ToolError> {
    let mut path = table_query(table, &format!("scan&limit={}", limit.min(PAGE_ROWS)));
    path.extend((!prefix.is_empty()).then(|| format!("&prefix={}", url_encode(prefix))));
    path.extend(after.map(|after| format!("&after={}", url_encode(after))));
    http.get(&path).await?.json()
}

async fn list(http: &HttpClient, table: &str, prefix: &str, limit: u64) -> Result<(), ToolError> {
    let (mut left, mut after) = (limit, None);
    loop {
        // Request one extra row to detect truncation.
        let page = fetch_page(http, table, prefix, left.saturating_add(1), after.as_deref()).await?;
        for row in &page.rows {
            if left == 0 {
                eprintln!("showing the first {limit} rows: add a prefix, or a larger LIMIT");
                return Ok(());
            }
            left -= 1;
            // With `kv.value=bytes`, values arrive as base64 strings. All others are JSON objects.
            let text = serde_json::from_str::<String>(row.value.get()).ok();
            let value = match text.and_then(|text| BASE64_STANDARD.decode(text).ok()) {
                Some(bytes) => display::escape_bytes(&bytes),
                None => display::single_line_json(row.value.get()),
            };
            print(&format!("{}\t{value}", display::quote_if_needed(&row.key)))?;
        }
        after = page.next;
        if after.is_none() {
            return Ok(());
        }
    }
}

/// Expands a leading `~/`.
fn expand_tilde(path: String) -> String {
    match (path.strip_prefix("~/"), std::env::var("HOME")) {
        (Some(rest), Ok(home)) => format!("{home}/{rest}"),
        _ => path,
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
