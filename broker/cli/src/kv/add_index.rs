//! `weir kv add-index`.

use std::time::Duration;

use clap::Args;
use model::Index;

use super::scan::print_query_warning;
use super::{TableArgs, indexes};
use crate::cluster_args::ClusterArgs;
use crate::error::ToolError;
use crate::http_client::{HttpClient, table_query, url_encode};

/// How long to wait for the check whether the index would be empty.
const EMPTY_INDEX_CHECK_TIMEOUT: Duration = Duration::from_secs(3);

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
    // Best effort: the index is still added if HTTP is disabled or the table is still loading.
    _ = tokio::time::timeout(EMPTY_INDEX_CHECK_TIMEOUT, warn_if_index_empty(args)).await;
    let is_new = !list.contains(&args.index);
    list.extend(is_new.then(|| args.index.clone()));
    // The broker acknowledges a unique index, even one that is listed already, only when it is ready.
    if is_new || args.index.is_unique() {
        indexes::write(&cluster, &args.table.table, &list).await?;
    }
    eprintln!("{}", indexes::summary(&args.table.table, &list));
    if args.index.is_unique() {
        eprintln!("{}: ready", args.index);
    }
    Ok(())
}

/// Warns if no row has a value for the index. Runs `explain` on a query that would use the index.
async fn warn_if_index_empty(args: &AddIndexArgs) -> Result<(), ToolError> {
    let fields: Vec<_> = args.index.fields().iter().map(ToString::to_string).collect();
    let search = match args.index.is_text() {
        true => format!("where={}", url_encode(&format!("{} matches 'a'", fields[0]))),
        false => format!("order={}", url_encode(&fields.join(","))),
    };
    let path = table_query(&args.table.table, &format!("explain&{search}"));
    print_query_warning(&HttpClient::new(&args.cluster)?.get(&path).await?)
}
