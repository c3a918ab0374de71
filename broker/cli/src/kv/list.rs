//! `weir kv list`.

use std::collections::BTreeSet;

use clap::Args;
use client::Cluster;
use client::admin::Topic;
use futures_util::{StreamExt, stream};
use model::Index;
use serde::Serialize;

use super::stats::Stats;
use crate::cluster_args::{ClientArgs, ClusterArgs};
use crate::confirm::warn;
use crate::error::ToolError;
use crate::output::{Cell, Page, Report, Table, plural};

const MAX_CONCURRENT_COUNTS: usize = 8;

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Only tables whose name contains this text
    #[arg(value_name = "TEXT")]
    filter: Option<String>,
    /// Do not count rows; counting makes the broker load each table
    #[arg(long)]
    no_count: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Serialize)]
struct TableEntry {
    name: String,
    partitions: usize,
    key_type: Option<String>,
    value_format: Option<String>,
    indexes: Vec<String>,
    rows: Option<u64>,
    /// Keys whose latest record is not a row.
    invalid: Option<u64>,
    /// Why the rows could not be counted.
    error: Option<String>,
}

impl Report for Vec<TableEntry> {
    fn draw(&self, page: &mut Page) {
        Table::of(self)
            .column("table", |it| Cell::strong(&it.name))
            .column(">partitions", |it| Cell::plain(it.partitions))
            .column("key", |it| Cell::or_dash(it.key_type.as_ref()))
            .column("value", |it| Cell::or_dash(it.value_format.as_ref()))
            .column(">rows", |it| match it.error {
                Some(_) => Cell::bad("unknown"),
                None => Cell::or_dash(it.rows),
            })
            .column(">skipped", |it| Cell::or_dash(it.invalid))
            .column("indexes", |it| Cell::dash_if_empty(&it.indexes.join(" ")))
            .draw(page);
    }
}

pub(super) async fn run(args: &ListArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    let mut topics = cluster.topics().await?;
    let text = args.filter.as_deref().unwrap_or_default();
    topics.retain(|topic| !topic.is_internal && topic.name.contains(text));
    let mut tables = find_tables(&cluster, &topics).await?;
    if !args.no_count {
        let count = |table| count_rows(table, &args.client.cluster);
        stream::iter(&mut tables)
            .for_each_concurrent(MAX_CONCURRENT_COUNTS, count)
            .await;
    }
    cluster.retain_existing(&mut topics).await?;
    let existing: BTreeSet<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
    tables.retain(|table| existing.contains(table.name.as_str()));
    let if_empty = &match &args.filter {
        Some(text) => format!("no table has {text:?} in its name"),
        None => "no tables; create one with `weir kv create TABLE`".to_owned(),
    };
    args.client.output.show_list(&tables, if_empty)?;
    if tables.iter().any(|table| table.invalid > Some(0)) {
        args.client.note("list skipped records with `weir kv skipped TABLE`");
    }
    for table in &tables {
        if let Some(error) = &table.error {
            warn(&format!("cannot count the rows of {}: {error}", table.name));
        }
    }
    ToolError::fail_silently_if(tables.iter().any(|table| table.error.is_some()))
}

/// Uses only metadata, so it also finds the tables that cannot be read.
async fn find_tables(cluster: &Cluster, topics: &[Topic]) -> Result<Vec<TableEntry>, ToolError> {
    let mut names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
    let enabled = cluster.setting_of_topics(&names, "kv.enable").await?;
    let mut unread = topics.to_vec();
    unread.retain(|topic| !enabled.contains_key(&topic.name));
    cluster.retain_existing(&mut unread).await?;
    if let Some(Topic { name: first, .. }) = unread.first() {
        warn(&format!(
            "cannot read kv.enable of {} (first: {first}), so tables may be missing from the list\n  \
             this needs a Weir cluster and the DescribeConfigs permission",
            plural(unread.len() as u64, "topic")
        ));
    }
    let is_table = |name: &str| enabled.get(name).is_some_and(|value| value == "true");
    names.retain(|name| is_table(name));
    let keys = cluster.setting_of_topics(&names, "kv.key").await?;
    let values = cluster.setting_of_topics(&names, "kv.value").await?;
    let indexes = cluster
        .setting_of_topics(&names, super::indexes::INDEXES_SETTING)
        .await?;
    let tables = topics.iter().filter(|topic| is_table(&topic.name)).map(|topic| {
        let text = indexes.get(&topic.name).map_or("", String::as_str);
        TableEntry {
            name: topic.name.clone(),
            partitions: topic.partitions.len(),
            key_type: keys.get(&topic.name).cloned(),
            value_format: values.get(&topic.name).cloned(),
            indexes: match Index::list(text) {
                Ok(list) => list.iter().map(Index::to_string).collect(),
                // A later release may have other kinds of indexes.
                Err(_) => vec![text.to_owned()],
            },
            rows: None,
            invalid: None,
            error: None,
        }
    });
    Ok(tables.collect())
}

async fn count_rows(table: &mut TableEntry, cluster: &ClusterArgs) {
    match Stats::fetch(&table.name, cluster).await {
        Ok(stats) => (table.rows, table.invalid) = (Some(stats.rows), Some(stats.invalid)),
        Err(problem) => table.error = Some(problem.reason().to_owned()),
    }
}
