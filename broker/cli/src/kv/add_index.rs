//! `weir kv add-index`.

use std::time::Duration;

use clap::Args;
use model::Index;

use super::scan::warn;
use super::stats::unique_state;
use super::{TableArgs, indexes};
use crate::cluster_args::ClusterArgs;
use crate::error::ToolError;
use crate::http_client::{self, HttpClient, HttpRequest, escaped};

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
    let mut list = indexes::read(&cluster, &args.table.table).await?;
    // It is only advice: the index is added without it if HTTP is disabled, or the table is still loading.
    _ = tokio::time::timeout(WARNING_TIMEOUT, warn_if_useless(args)).await;
    if !list.contains(&args.index) {
        list.push(args.index.clone());
        indexes::write(&cluster, &args.table.table, &list).await?;
    }
    eprintln!("{}", indexes::summary(&args.table.table, &list));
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
