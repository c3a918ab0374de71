//! `weir kv add-index`.

use clap::Args;
use model::Index;

use super::TableArgs;
use super::stats::unique_state;
use crate::cluster_args::{ClusterArgs, existing_topic};
use crate::error::ToolError;
use client::admin::{ConfigChange, Resource, ResourceKind};

/// The setting that lists a table's indexes.
const INDEXES: &str = "kv.indexes";

#[derive(Debug, Args)]
pub(super) struct AddIndexArgs {
    #[command(flatten)]
    table: TableArgs,
    /// Its fields, as in city+age or address.zip; email:unique refuses a second row with the same; body:text finds rows by words
    index: Index,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) async fn run(args: &AddIndexArgs) -> Result<(), ToolError> {
    let cluster = args.cluster.connect().await?;
    existing_topic(&cluster, &args.table.table).await?;
    let resource = Resource {
        kind: ResourceKind::Topic,
        name: args.table.table.clone(),
    };
    let entries = cluster.configs(&resource, false).await?;
    let known = entries.iter().find(|entry| entry.name == INDEXES);
    let known =
        known.ok_or_else(|| ToolError::Failed("this cluster has no tables: they are Weir's alone".to_owned()))?;
    let is_table = entries
        .iter()
        .any(|entry| entry.name == "kv.enable" && entry.value.as_deref() == Some("true"));
    if !is_table {
        return Err(ToolError::Failed(format!(
            "{0} is no table\n  it becomes one with `weir topic alter {0} --set cleanup.policy=compact --set kv.enable=true`\n  \
             warning: compaction then deletes all but the latest record of each key",
            args.table.table
        )));
    }
    let mut indexes = Index::list(known.value.as_deref().unwrap_or_default())
        .map_err(|problem| ToolError::Failed(problem.to_string()))?;
    if !indexes.contains(&args.index) {
        indexes.push(args.index.clone());
        let change = ConfigChange::Set(INDEXES.to_owned(), Index::text(&indexes));
        cluster.alter_configs(&resource, &[change], false).await?;
    }
    eprintln!("{} has the indexes {}", args.table.table, Index::text(&indexes));
    if args.index.is_unique() {
        let name = args.index.clone().plain().to_string();
        let state = unique_state(&args.table.table, &name, &args.cluster).await?;
        if state.starts_with("failed") {
            return Err(ToolError::Failed(format!("the index {} has {state}", args.index)));
        }
        eprintln!("{}: {state}", args.index);
    }
    Ok(())
}
