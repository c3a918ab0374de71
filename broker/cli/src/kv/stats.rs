//! `weir kv stats`.

use std::collections::BTreeMap;

use clap::Args;
use model::SkipReason;
use serde::{Deserialize, Serialize};

use super::TableArgs;
use crate::cluster_args::{ClientArgs, ClusterArgs};
use crate::error::ToolError;
use crate::http_client::{HttpClient, table_query};
use crate::output::{Cell, Page, Report, human_bytes};

#[derive(Debug, Args)]
pub(super) struct StatsArgs {
    #[command(flatten)]
    table: TableArgs,
    #[command(flatten)]
    client: ClientArgs,
}

/// The HTTP API's response to `?stats`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Stats {
    #[serde(skip)]
    table: String,
    pub(crate) rows: u64,
    values: String,
    pub(super) indexes: Vec<String>,
    /// The size of the log on disk.
    bytes: u64,
    /// Bytes of memory used by keys and indexes.
    memory: u64,
    /// Keys whose latest record is not a valid row.
    pub(super) invalid: u64,
    /// `invalid`, broken down by reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    skipped: BTreeMap<String, u64>,
    /// Indexes that are being built, with their progress in percent.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    building: BTreeMap<String, u8>,
    /// The state of each unique index.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    unique: BTreeMap<String, String>,
}

impl Report for Stats {
    fn draw(&self, page: &mut Page) {
        let indexes = match self.indexes.is_empty() {
            true => "none".to_owned(),
            false => self.indexes.join(" "),
        };
        let mut rows = Vec::new();
        let mut add = |name: &str, value: String| rows.push(vec![Cell::plain(name), Cell::plain(value)]);
        add("rows", self.rows.to_string());
        add("invalid", format!("{} records", self.invalid));
        add("values", self.values.clone());
        add("indexes", indexes);
        add("on disk", human_bytes(self.bytes));
        add("in memory", human_bytes(self.memory));
        for (reason, keys) in self.skipped() {
            add("skipped", format!("{keys} ({})", reason.problem()));
        }
        for (index, percent) in &self.building {
            add(&format!("index {index}"), format!("building {percent} %"));
        }
        for (index, state) in &self.unique {
            add(&format!("unique {index}"), state.clone());
        }
        page.table(&["", ""], rows);
        if self.invalid > 0 {
            page.line(Cell::dim(format!(
                "list the skipped records with `weir kv skipped {}`",
                self.table
            )));
        }
    }
}

impl Stats {
    /// The keys whose latest record is not a row, by reason.
    pub(crate) fn skipped(&self) -> BTreeMap<SkipReason, u64> {
        let mut counts = BTreeMap::new();
        for (reason, keys) in &self.skipped {
            *counts.entry(SkipReason::named(reason)).or_default() += keys;
        }
        counts
    }

    pub(crate) async fn fetch(table: &str, cluster: &ClusterArgs) -> Result<Self, ToolError> {
        let http = HttpClient::new(cluster)?;
        let stats: Stats = http.get(&table_query(table, "stats")).await?.json()?;
        let table = table.to_owned();
        Ok(Stats { table, ..stats })
    }
}

pub(super) async fn run(args: &StatsArgs) -> Result<(), ToolError> {
    args.client
        .show(&Stats::fetch(&args.table.table, &args.client.cluster).await?)
}
