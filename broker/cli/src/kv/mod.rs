//! `weir kv …`: rows of tables, over HTTP at the address of the brokers; whole tables to files and back, by Kafka's protocol.

mod add_index;
mod carry;
mod database;
mod export;
mod find;
mod import;
mod reading;
mod restore;
mod row;
mod scan;
pub(super) mod snapshot;
pub(super) mod stats;
mod watch;

use clap::{Args, Subcommand};
use clap_complete::ArgValueCompleter;

use super::cluster_args::block_on;
use super::complete;
use super::error::ToolError;

/// Arguments of `weir kv`.
#[derive(Debug, Args)]
pub struct KvArgs {
    #[command(subcommand)]
    command: KvCommand,
}

#[derive(Debug, Subcommand)]
enum KvCommand {
    /// Print the value of a row
    Get(row::GetArgs),
    /// Write a row; a table that does not exist is made
    Put(row::PutArgs),
    /// Delete a row
    #[command(visible_alias = "delete")]
    Del(row::DelArgs),
    /// Print rows: all, or those that meet a condition
    Scan(scan::ScanArgs),
    /// Print the rows that have some words, the best first
    Find(find::FindArgs),
    /// Print changes as they are written
    Watch(watch::WatchArgs),
    /// Say how many rows a table has, and its indexes
    Stats(stats::StatsArgs),
    /// Give a table an index
    AddIndex(add_index::AddIndexArgs),
    /// Write all rows to a file or to S3 (Parquet, CSV or JSON lines), or to a SQL database
    Export(export::ExportArgs),
    /// Write the rows of such a file or database; a table that does not exist is made
    Import(import::ImportArgs),
    /// Keep a table in a folder or in S3, once or again and again
    Snapshot(snapshot::SnapshotArgs),
    /// Make a table of the newest snapshot, and of what was written since
    Restore(restore::RestoreArgs),
}

/// Which table.
#[derive(Debug, Args)]
pub(super) struct TableArgs {
    /// Name of the table, which is a topic
    #[arg(value_name = "TABLE", add = ArgValueCompleter::new(complete::topics))]
    table: String,
}

/// Runs `weir kv …`.
pub(super) fn run(args: &KvArgs) -> Result<(), ToolError> {
    block_on(async {
        match &args.command {
            KvCommand::Get(args) => row::get(args).await,
            KvCommand::Put(args) => row::put(args).await,
            KvCommand::Del(args) => row::del(args).await,
            KvCommand::Scan(args) => scan::run(args).await,
            KvCommand::Find(args) => find::run(args).await,
            KvCommand::Watch(args) => watch::run(args).await,
            KvCommand::Stats(args) => stats::run(args).await,
            KvCommand::AddIndex(args) => add_index::run(args).await,
            KvCommand::Export(args) => export::run(args).await,
            KvCommand::Import(args) => import::run(args).await,
            KvCommand::Snapshot(args) => snapshot::run(args).await,
            KvCommand::Restore(args) => restore::run(args).await,
        }
    })
}
