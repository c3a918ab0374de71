//! `weir kv add-index`.

use std::time::Duration;

use clap::Args;
use model::Index;

use super::scan::print_query_warning;
use super::stats::await_unique_index;
use super::{TableArgs, indexes};
use crate::cluster_args::ClusterArgs;
use crate::error::{ToolError, bail};
use crate::http_client::{HttpClient, table_query, url_encode};

/// How long to wait for the check whether the index would be empty.
const EMPTY_INDEX_CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// Precedes the duplicates in the state of a unique index.
const FAILED_PREFIX: &str = "failed, but enforced for new writes: ";

/// Precedes the reason why the build of a unique index cannot continue.
const BLOCKED_PREFIX: &str = "building, will retry: ";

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
    if is_new {
        list.push(args.index.clone());
        indexes::write(&cluster, &args.table.table, &list).await?;
    }
    eprintln!("{}", indexes::summary(&args.table.table, &list));
    if args.index.is_unique() {
        let name = args.index.clone().plain().to_string();
        let state = await_unique_index(&args.table.table, &name, &args.cluster).await?;
        if is_new && let Some(problem) = rejection(&state) {
            // The build took longer than the broker waits for it.
            let mut list = indexes::read(&cluster, &args.table.table).await?;
            list.retain(|index| *index != args.index);
            indexes::write(&cluster, &args.table.table, &list).await?;
            bail!("index {} was not added: {problem}", args.index);
        }
        if state != "ready" {
            bail!(
                "index {} is not ready ({state})\n  `weir kv stats {}` shows its state",
                args.index,
                args.table.table
            );
        }
        eprintln!("{}: {state}", args.index);
    }
    Ok(())
}

/// Why a new unique index in this state cannot stay.
fn rejection(state: &str) -> Option<String> {
    if let Some(rows) = state.strip_prefix(FAILED_PREFIX) {
        let rows = rows.rsplit_once(". Change").map_or(rows, |(rows, _)| rows);
        return Some(format!("{rows}. Change or delete the duplicates, and add it again"));
    }
    let cause = state.strip_prefix(BLOCKED_PREFIX)?;
    Some(format!("the rows could not be checked for duplicates: {cause}"))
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
