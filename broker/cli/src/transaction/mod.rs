//! `weir transaction …`.

mod abort;
mod describe;
mod hanging;
mod list;

use clap::{Args, Subcommand};

use super::error::{ToolError, did_you_mean, failed};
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
    /// List transactional ids and the state of their latest transaction
    List(list::ListArgs),
    /// Describe transactional ids: producer, timeout, and the partitions of the open transaction
    Describe(describe::DescribeArgs),
    /// Find hanging transactions: open in a partition, but never to be completed by a coordinator
    ///
    /// A hanging transaction blocks all read_committed consumers. The exit status is 1 if one is found.
    FindHanging(hanging::HangingArgs),
    /// Abort the open transaction of an id and fence its producer, or abort a hanging transaction
    Abort(abort::AbortArgs),
}

pub(super) async fn run(args: &TransactionArgs) -> Result<(), ToolError> {
    match &args.command {
        TransactionCommand::List(args) => list::run(args).await,
        TransactionCommand::Describe(args) => describe::run(args).await,
        TransactionCommand::FindHanging(args) => hanging::run(args).await,
        TransactionCommand::Abort(args) => abort::run(args).await,
    }
}

/// Describes a transactional id, or suggests a similar one if it does not exist.
async fn describe_id(cluster: &Cluster, id: &str) -> Result<TransactionDescription, ToolError> {
    match cluster.transaction(id).await {
        Err(problem) if problem.code() == Some(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND) => {
            let all = cluster.transactions(&[]).await.unwrap_or_default();
            let near = did_you_mean(id, all.iter().map(|it| it.id.as_str()));
            Err(failed!(
                "transactional id {id} does not exist{near}\n  list the ids with `weir transaction list`"
            ))
        }
        found => Ok(found?),
    }
}
