//! Reads the rows that column types are suggested from and checked against: a table's rows, or a topic's newest records.

use std::sync::Arc;

use client::Cluster;
use client::admin::OffsetSpec;
use model::columns::{Audit, Columns};
use serde::Deserialize;
use serde_json::value::RawValue;
use storage::record_batch::Record;

use super::transfer::log::Log;
use crate::cluster_args::{ClusterArgs, unknown_topic_error};
use crate::confirm::warn;
use crate::error::{ToolError, bail};
use crate::http_client::{HttpClient, table_query};

const SAMPLE_ROWS: usize = 10_000;

pub(crate) struct ExistingRows {
    log: Log,
    http: HttpClient,
}

/// A line of a scan: a row, or the error that ended the scan.
#[derive(Deserialize)]
struct ScanLine<'l> {
    key: Option<String>,
    #[serde(borrow)]
    value: Option<&'l RawValue>,
    message: Option<String>,
}

impl ExistingRows {
    pub(crate) async fn of(cluster: &Arc<Cluster>, args: &ClusterArgs, name: &str) -> Result<Self, ToolError> {
        match Log::find_topic(cluster, name).await? {
            Some(log) => HttpClient::new(args).map(|http| ExistingRows { log, http }),
            None => Err(unknown_topic_error(cluster, name).await),
        }
    }

    pub(super) fn is_table(&self) -> bool {
        self.log.is_table
    }

    /// Describes the rows that do not fit what `after` adds to `before`, if there are any.
    pub(crate) async fn mismatches(&self, before: &Columns, after: &Columns) -> Result<Option<String>, ToolError> {
        let Some(mut audit) = Audit::of_change(before, after) else {
            return Ok(None);
        };
        self.read(false, |id, is_key, row| audit.add(id, is_key, row)).await?;
        let (name, problems) = (&self.log.topic.name, audit.problems().join("\n  "));
        let rows = if self.is_table() {
            "rows"
        } else {
            "of the newest records"
        };
        Ok((!problems.is_empty()).then(|| format!("some {rows} of {name} do not fit the columns:\n  {problems}")))
    }

    /// Calls `visit` with the arguments of [`Audit::add`]. A plain topic is always sampled.
    pub(super) async fn read(&self, is_sample: bool, mut visit: impl FnMut(&str, bool, &str)) -> Result<(), ToolError> {
        if !self.is_table() {
            return self.read_newest_records(visit).await;
        }
        let query = if self.log.is_view { "all&scan&stale" } else { "all&scan" };
        let mut lines = self.http.stream(&table_query(&self.log.topic.name, query)).await?;
        for _ in 0..if is_sample { SAMPLE_ROWS } else { usize::MAX } {
            let Some(text) = lines.next_line().await? else { break };
            let line: ScanLine<'_> = serde_json::from_str(&text).map_err(ToolError::undecodable)?;
            match (line.key.zip(line.value), line.message) {
                (Some((key, value)), _) => visit(&key, true, value.get()),
                (None, Some(message)) => bail!("{message}"),
                (None, None) => {}
            }
        }
        Ok(())
    }

    async fn read_newest_records(&self, mut visit: impl FnMut(&str, bool, &str)) -> Result<(), ToolError> {
        let starts = self.log.offsets(OffsetSpec::Earliest).await?;
        let share = SAMPLE_ROWS.div_ceil(starts.len().max(1)) as i64;
        let spans = starts.into_iter().zip(self.log.offsets(OffsetSpec::Latest).await?);
        let mut has_schemas = false;
        let visit_record = |partition, record: &Record| {
            match record.value.as_deref() {
                Some([0, _, _, _, _, ..]) => has_schemas = true,
                Some(value) => visit(
                    &format!("{partition}:{}", record.offset),
                    false,
                    &String::from_utf8_lossy(value),
                ),
                None => {}
            }
            Ok(0)
        };
        let newest = spans.map(|(start, end)| (start.max(end - share), end));
        self.log.for_each_record(newest, 0, visit_record).await?;
        if has_schemas {
            warn("records that are encoded with a schema were not examined");
        }
        Ok(())
    }
}
