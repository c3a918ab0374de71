//! Table benchmarks: durable puts compared with etcd, transactions, many tables, many watchers and large rows. See
//! `bench/README.md`.

mod large;
mod many;
mod measure;
mod puts;
mod server;
mod transactions;
mod watchers;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use tempfile::TempDir;
use tokio::runtime::Builder;

use measure::Result;

#[derive(Parser)]
#[command(name = "weir-bench-tables", about)]
struct Arguments {
    #[command(flatten)]
    common: CommonOptions,
    #[command(subcommand)]
    command: Command,
}

/// Options shared by all commands.
#[derive(clap::Args)]
struct CommonOptions {
    /// A directory on the disk under test; the data goes into a temporary subdirectory
    #[arg(long, default_value_os_t = std::env::temp_dir(), global = true)]
    dir: PathBuf,
    /// The `weir` binary, for benchmarks that use a broker
    #[arg(long, default_value = "../../target/release/weir", global = true)]
    weir: PathBuf,
    /// Number of client threads, in addition to the database's own
    #[arg(long, default_value_t = 1, global = true)]
    threads: usize,
}

impl CommonOptions {
    fn temp_dir(&self) -> Result<TempDir> {
        Ok(tempfile::Builder::new().prefix("weir-bench-").tempdir_in(&self.dir)?)
    }
}

#[derive(Subcommand)]
enum Command {
    /// Measures synchronous durable puts against etcd
    Puts(puts::Options),
    /// Measures transactions that read and write two rows, in memory
    Transactions(transactions::Options),
    /// Creates and reopens many tables
    Many(many::Options),
    /// Runs many watchers on one table
    Watchers(watchers::Options),
    /// Reads and writes rows of the maximum size
    Large(large::Options),
}

fn run(Arguments { common, command }: Arguments) -> Result<()> {
    let runtime = Builder::new_multi_thread()
        .worker_threads(common.threads.max(1))
        .enable_all()
        .build()?;
    match command {
        Command::Puts(options) => runtime.block_on(puts::run(&common, &options)),
        Command::Transactions(options) => runtime.block_on(transactions::run(&options)),
        Command::Many(options) => runtime.block_on(many::run(&common, &options)),
        Command::Watchers(options) => runtime.block_on(watchers::run(&common, &options)),
        Command::Large(options) => runtime.block_on(large::run(&common, &options)),
    }
}

fn main() -> ExitCode {
    match run(Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(problem) => {
            eprintln!("weir-bench-tables: {problem}");
            ExitCode::FAILURE
        }
    }
}
