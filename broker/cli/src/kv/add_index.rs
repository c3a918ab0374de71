//! `weir kv add-index`.

use std::time::Duration;

use clap::Args;
use model::Index;

use super::TableArgs;
use super::scan::warn;
use super::stats::unique_state;
use crate::cluster_args::{ClusterArgs, existing_topic};
use crate::error::ToolError;
use crate::http_client::{self, HttpClient, HttpRequest, escaped};
use client::admin::{ConfigChange, Resource};

/// The setting that lists a table's indexes.
const INDEXES: &str = "kv.indexes";
/// So long the broker may take to look at the rows for a warning.
const WARNING_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Args)]
pub(super) struct AddIndexArgs {
    #[command(flatten)]
    table: TableArgs,
    /// Fields to index, such as city+age or address.zip; email:unique rejects duplicate values; body:text enables full-text search
    index: Index,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) async fn run(args: &AddIndexArgs) -> Result<(), ToolError> {
    let cluster = args.cluster.connect().await?;
    existing_topic(&cluster, &args.table.table).await?;
    let resource = Resource::topic(&args.table.table);
    let entries = cluster.configs(&resource, false).await?;
    let known = entries.iter().find(|entry| entry.name == INDEXES);
    let known = known
        .ok_or_else(|| ToolError::Failed("this cluster does not support tables: they are a Weir feature".to_owned()))?;
    let is_table = entries
        .iter()
        .any(|entry| entry.name == "kv.enable" && entry.value.as_deref() == Some("true"));
    if !is_table {
        return Err(ToolError::Failed(format!(
            "topic {0} is not a table\n  convert it with `weir topic alter {0} --set cleanup.policy=compact --set kv.enable=true`\n  \
             warning: compaction then deletes all but the latest record of each key",
            args.table.table
        )));
    }
    let mut indexes = Index::list(known.value.as_deref().unwrap_or_default())
        .map_err(|problem| ToolError::Failed(problem.to_string()))?;
    // It is only advice: the index is added without it if HTTP is disabled, or the table is still loading.
    _ = tokio::time::timeout(WARNING_TIMEOUT, warn_if_useless(args)).await;
    if !indexes.contains(&args.index) {
        indexes.push(args.index.clone());
        let change = ConfigChange::Set(INDEXES.to_owned(), Index::text(&indexes));
        cluster.alter_configs(&resource, &[change], false).await?;
    }
    eprintln!("indexes of {}: {}", args.table.table, Index::text(&indexes));
    if args.index.is_unique() {
        let name = args.index.clone().plain().to_string();
        let state = unique_state(&args.table.table, &name, &args.cluster).await?;
        if state.starts_with("failed") {
            return Err(ToolError::Failed(format!("index {} {state}", args.index)));
        }
        eprintln!("{}: {state}", args.index);
    }
    Ok(())
}

/// Warns if the rows have nothing that the index can hold, by having a search explained that would use it.
async fn warn_if_useless(args: &AddIndexArgs) -> Result<(), ToolError> {
    let fields: Vec<_> = args.index.fields().iter().map(ToString::to_string).collect();
    let search = match args.index.is_text() {
        true => format!("where={}", escaped(&format!("{} matches 'a'", fields[0]))),
        false => format!("order={}", escaped(&fields.join(","))),
    };
    let asked = HttpRequest::get(format!("{}?explain&{search}", http_client::table(&args.table.table)));
    warn(&HttpClient::new(&args.cluster)?.ask(asked).await?.body)
}
