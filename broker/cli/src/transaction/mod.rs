//! `weir transaction …`.

mod abort;
mod describe;
mod hanging;
mod list;

use clap::{Args, Subcommand};

use super::cluster_args::block_on;
use super::error::{ToolError, did_you_mean};
use client::admin::TransactionDescription;
use client::{Cluster, ErrorCode};

/// Arguments of `weir transaction`.
#[derive(Debug, Args)]
pub struct TransactionArgs {
    #[command(subcommand)]
    command: TransactionCommand,
}

#[derive(Debug, Subcommand)]
enum TransactionCommand {
    /// List the transactional ids, and how their last transactions stand
    List(list::ListArgs),
    /// Describe transactional ids: producer, time-out, and the partitions of what is open
    Describe(describe::DescribeArgs),
    /// Find transactions that are open in a partition and that no coordinator will end
    ///
    /// Such a one holds back all readers of committed records. The exit status is 1 where there is one.
    FindHanging(hanging::HangingArgs),
    /// Abort the open transaction of an id and fence its producer, or abort one that hangs
    Abort(abort::AbortArgs),
}

/// Runs `weir transaction …`.
pub(super) fn run(args: &TransactionArgs) -> Result<(), ToolError> {
    block_on(async {
        match &args.command {
            TransactionCommand::List(args) => list::run(args).await,
            TransactionCommand::Describe(args) => describe::run(args).await,
            TransactionCommand::FindHanging(args) => hanging::run(args).await,
            TransactionCommand::Abort(args) => abort::run(args).await,
        }
    })
}

/// Describes an id, or names the most similar one where there is none of that name.
async fn described(cluster: &Cluster, id: &str) -> Result<TransactionDescription, ToolError> {
    match cluster.transaction(id).await {
        Err(problem) if problem.code() == Some(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND) => {
            let all = cluster.transactions(&[]).await.unwrap_or_default();
            let near = did_you_mean(id, all.iter().map(|it| it.id.as_str()));
            Err(ToolError::Failed(format!(
                "there is no transactional id {id}{near}\n  list them with `weir transaction list`"
            )))
        }
        found => Ok(found?),
    }
}
