//! Finds the stored rows that imported ones replace although their keys are spelled differently.

use files::{KeySpellings, Positions, Rows};
use serde::Deserialize;

use super::log::Log;
use super::run_blocking;
use crate::cluster_args::ClusterArgs;
use crate::error::ToolError;
use crate::http_client::{HttpClient, table_query};

/// If all imported keys are canonical, and so are this many stored ones, the rest of the table is not read.
const SAMPLE_KEYS: u64 = 100_000;

/// What is known about a table's keys. An import that polls keeps it.
#[derive(Default)]
pub(in crate::kv) struct KeyMatcher {
    all_keys: Option<KeySpellings>,
    is_canonical: bool,
}

/// A line of a scan: a row, or the error that ended the scan.
#[derive(Deserialize)]
struct ScanResponseLine {
    key: Option<String>,
    message: Option<String>,
}

impl KeyMatcher {
    /// Gives each row the key of the stored row that it replaces. With `positions`, two imported rows with equal keys are
    /// the inner error; otherwise the last one wins.
    pub(in crate::kv) async fn distinct_rows(
        &mut self,
        rows: Rows,
        positions: Option<&Positions>,
        cluster: &ClusterArgs,
        table: Option<&Log>,
    ) -> Result<files::Result<Rows>, ToolError> {
        let check = |mut rows: Rows| {
            positions
                .map_or(Ok(()), |it| it.reject_duplicates(&mut rows))
                .map(|()| rows)
        };
        match check(rows) {
            Ok(rows) => Ok(check(self.respell(rows, cluster, table).await?)),
            duplicate => Ok(duplicate),
        }
    }

    async fn respell(&mut self, mut rows: Rows, cluster: &ClusterArgs, table: Option<&Log>) -> Result<Rows, ToolError> {
        let Some(mut keys) = KeySpellings::for_rows(&rows) else {
            return Ok(rows);
        };
        let are_canonical = keys.are_canonical(&mut rows)?;
        match (self.all_keys.take().filter(|known| known.is_like(&keys)), table) {
            (Some(known), _) => keys = known,
            (None, Some(log)) if !(are_canonical && self.is_canonical) => {
                let (http, name, mut count) = (HttpClient::new(cluster)?, &log.topic.name, 0);
                let scanned = scan_keys(&http, name, |key| {
                    keys.add(key);
                    count += 1;
                    count < SAMPLE_KEYS || !are_canonical || keys.has_variants()
                });
                match scanned.await {
                    Err(problem) if count > 0 => return Err(problem),
                    // Writing needs neither the Read permission nor HTTP.
                    Err(ToolError::Failed(problem)) if !are_canonical => eprintln!(
                        "weir: cannot read the keys of {name}: {problem}\n  keys are compared as text, so 1.0 does not replace 1"
                    ),
                    _ => {}
                }
            }
            (None, _) => {}
        }
        self.is_canonical = are_canonical && !keys.has_variants();
        if self.is_canonical {
            return Ok(rows);
        }
        let (rows, keys) = run_blocking(move || (keys.respell(rows, &std::env::temp_dir()), keys)).await;
        self.all_keys = Some(keys);
        Ok(rows?)
    }
}

/// Scans a table's keys until `visit` returns false.
async fn scan_keys(http: &HttpClient, table: &str, mut visit: impl FnMut(&str) -> bool) -> Result<(), ToolError> {
    let mut lines = http.stream(&table_query(table, "all&scan")).await?;
    while let Some(text) = lines.next_line().await? {
        let line: ScanResponseLine = serde_json::from_str(&text).map_err(ToolError::undecodable)?;
        match (line.key, line.message) {
            (_, Some(message)) => return Err(ToolError::Failed(message)),
            (Some(key), None) if !visit(&key) => break,
            _ => {}
        }
    }
    Ok(())
}
