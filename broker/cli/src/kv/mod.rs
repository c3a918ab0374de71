//! `weir kv`. Row commands use HTTP on the brokers' client port; export and import use the Kafka protocol.

mod add_index;
mod columns;
mod create;
mod database;
mod drop_index;
pub(super) mod existing_rows;
mod export;
mod find;
mod import;
mod indexes;
mod list;
pub(super) mod missing_table;
mod read_options;
mod restore;
mod row;
pub(super) mod row_rules;
mod scan;
mod skipped;
pub(super) mod snapshot;
pub(super) mod stats;
mod transfer;
mod watch;

use clap::{Args, Subcommand};
use clap_complete::ArgValueCompleter;

use super::cluster_args::block_on;
use super::dynamic_completion;
use super::error::ToolError;

/// Arguments of `weir kv`.
#[derive(Debug, Args)]
pub struct KvArgs {
    #[command(subcommand)]
    command: KvCommand,
}

#[derive(Debug, Subcommand)]
enum KvCommand {
    /// List tables with their formats, row counts and indexes
    List(list::ListArgs),
    /// Create a table
    Create(create::CreateArgs),
    /// Print the value of a row
    Get(row::GetArgs),
    /// Write a row; creates the table if needed
    Put(row::PutArgs),
    /// Delete a row
    #[command(visible_alias = "delete")]
    Del(row::DelArgs),
    /// Print all rows, or those that match a condition
    Scan(scan::ScanArgs),
    /// Search rows by words (full-text search), best match first
    Find(find::FindArgs),
    /// Stream changes as they are written
    Watch(watch::WatchArgs),
    /// Show a table's row count, size and indexes
    Stats(stats::StatsArgs),
    /// List the records that a table skips because they are not valid rows, with the cause and the fix
    Skipped(skipped::SkippedArgs),
    /// Show, suggest or change the column types of a table, view or topic
    Columns(columns::ColumnsArgs),
    /// Add a secondary index to a table
    AddIndex(add_index::AddIndexArgs),
    /// Remove a secondary index from a table
    DropIndex(drop_index::DropIndexArgs),
    /// Export a table or topic to a file or object store (Parquet, CSV or JSON Lines), or a table to a SQL database
    Export(export::ExportArgs),
    /// Import rows from a file, an object store or a SQL database; creates the table if needed
    Import(import::ImportArgs),
    /// Save a snapshot of a table to a directory or object store, once or periodically
    Snapshot(snapshot::SnapshotArgs),
    /// Restore a table from its newest snapshot and the log written since
    Restore(restore::RestoreArgs),
}

/// Selects a table.
#[derive(Debug, Args)]
pub(super) struct TableArgs {
    /// Table (topic) name
    #[arg(value_name = "TABLE", add = ArgValueCompleter::new(dynamic_completion::topics))]
    table: String,
}

pub(super) fn run(args: &KvArgs) -> Result<(), ToolError> {
    block_on(async {
        match &args.command {
            KvCommand::List(args) => list::run(args).await,
            KvCommand::Create(args) => create::run(args).await,
            KvCommand::Get(args) => row::get(args).await,
            KvCommand::Put(args) => row::put(args).await,
            KvCommand::Del(args) => row::del(args).await,
            KvCommand::Scan(args) => scan::run(args).await,
            KvCommand::Find(args) => find::run(args).await,
            KvCommand::Watch(args) => watch::run(args).await,
            KvCommand::Stats(args) => stats::run(args).await,
            KvCommand::Skipped(args) => skipped::run(args).await,
            KvCommand::Columns(args) => columns::run(args).await,
            KvCommand::AddIndex(args) => add_index::run(args).await,
            KvCommand::DropIndex(args) => drop_index::run(args).await,
            KvCommand::Export(args) => export::run(args).await,
            KvCommand::Import(args) => import::run(args).await,
            KvCommand::Snapshot(args) => snapshot::run(args).await,
            KvCommand::Restore(args) => restore::run(args).await,
        }
    })
}
