//! The command line: `weir` (the same as `weir serve`) and its other commands.
//!
//! Invariant: broker flags become [`Assignment`](weir_config::Assignment)s and are validated by the same code as values
//! from a file; nothing is decided here.
//!
//! Each command has its own module. They share [`output`] (prints a value as a table, JSON or YAML), [`error`] (exit
//! statuses and hints) and [`cluster_args`] (connection options).

#![forbid(unsafe_code)]

mod acl;
mod adopt;
mod backup;
mod bench;
mod cluster;
mod cluster_args;
mod command_config;
mod config;
mod confirm;
mod consume;
mod debug;
mod demo;
mod doctor;
mod dynamic_completion;
mod environment;
mod error;
mod escapes;
pub mod executable;
mod generate;
mod global_options;
mod group;
mod http_client;
mod iceberg;
mod kafka_options;
mod kv;
mod link;
mod log;
mod name_value;
mod outcomes;
mod output;
mod partitions;
mod produce;
mod profile;
mod progress;
mod quota;
mod record_json;
mod remote;
mod seed_nodes;
mod serve;
mod shell;
pub mod sighup;
mod signals;
mod sql;
mod time;
mod topic;
mod transaction;
mod user;
mod view;

#[cfg(test)]
mod tests;

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::CompleteEnv;

use cluster_args::block_on;
use global_options::GlobalArgs;
use kafka_options::with_kafka_hint;

pub use self::adopt::AdoptArgs;
pub use self::backup::{BackupArgs, RestoreArgs};
pub use self::iceberg::IcebergArgs;
pub use self::link::LinkArgs;
pub use self::remote::RemoteArgs;
pub use acl::AclArgs;
pub use bench::BenchArgs;
pub use cluster::ClusterCommandArgs;
pub use config::ConfigArgs;
pub use consume::ConsumeArgs;
pub use debug::DebugArgs;
pub use demo::DemoArgs;
pub use doctor::DoctorArgs;
pub use error::ToolError;
pub use generate::{CompletionsArgs, ManArgs};
pub use group::GroupArgs;
pub use kv::KvArgs;
pub use log::{ConvertArgs, DumpArgs, LogArgs, LogCommand, RepairArgs, VerifyArgs};
pub use produce::ProduceArgs;
pub use profile::ProfileArgs;
pub use quota::QuotaArgs;
pub use serve::{LoadError, LogFormat, ServeArgs, host_name};
pub use shell::ShellArgs;
pub use sql::SqlArgs;
pub use topic::TopicArgs;
pub use transaction::TransactionArgs;
pub use user::UserArgs;
pub use view::ViewArgs;

/// The footer of every help page.
const EXIT_STATUS_HELP: &str = "Exit status: 0 on success, 1 on failure, 2 on a usage error.";

/// A Kafka-compatible broker in which a topic can also be a table, with client commands for Weir and Apache Kafka.
#[derive(Debug, Parser)]
#[command(name = "weir", version, args_conflicts_with_subcommands = true, after_help = EXIT_STATUS_HELP)]
#[command(mut_subcommands = |command| command.after_help(EXIT_STATUS_HELP))]
pub struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    serve: ServeArgs,
    #[command(flatten)]
    leading: GlobalArgs,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run the broker (the default command)
    Serve(Box<ServeArgs>),
    /// Create, list, describe, alter and delete topics
    Topic(TopicArgs),
    /// List, describe, reset and delete consumer groups
    Group(GroupArgs),
    /// List, describe and abort transactions, and find hanging ones
    Transaction(TransactionArgs),
    /// Produce records from standard input
    Produce(ProduceArgs),
    /// Consume records to standard output
    Consume(ConsumeArgs),
    /// Read, write, query, import and export the rows of tables
    Kv(KvArgs),
    /// Create and manage materialized views: tables that the brokers derive from a topic
    View(ViewArgs),
    /// Run a SQL query on tables and topics
    Sql(SqlArgs),
    /// Start an interactive shell for tables and SQL
    Shell(ShellArgs),
    /// Export a topic to an Apache Iceberg table in a directory or object store
    Iceberg(IcebergArgs),
    /// List, get and change the settings of topics, brokers and groups
    Config(ConfigArgs),
    /// Add, list, remove and check ACLs
    Acl(AclArgs),
    /// Set, list and remove quotas for users, client ids and IP addresses
    Quota(QuotaArgs),
    /// Describe the cluster, check its health, and manage its nodes
    Cluster(ClusterCommandArgs),
    /// Add, list and delete users, and change their passwords
    User(UserArgs),
    /// Back up a running cluster to a directory or object store; list, verify and prune backups
    ///
    /// Backups are incremental. They are not encrypted and do not include users.
    Backup(BackupArgs),
    /// Restore a backup into a new data directory, optionally to a point in time
    ///
    /// With --from-remote, restore a lost cluster from its tiered storage instead. With --key-file or --key-command, the
    /// directory is encrypted.
    Restore(RestoreArgs),
    /// Create a data directory from those of a stopped Apache Kafka, preserving all offsets
    ///
    /// Kafka's directories are only read. With --key-file or --key-command, the new directory is encrypted.
    Adopt(AdoptArgs),
    /// Mirror topics from another Kafka or Weir cluster with identical offsets, and cut over to them
    Link(LinkArgs),
    /// Inspect and maintain tiered storage
    Remote(RemoteArgs),
    /// Check the cluster and this host for problems, most severe first
    ///
    /// Run it on a broker's host, as the broker's user, to also check disk, limits, memory and clock. The exit status is 1 if there is
    /// a problem; warnings and advice leave it at 0.
    Doctor(DoctorArgs),
    /// Collect diagnostics for a bug report
    Debug(DebugArgs),
    /// Run a local cluster of several brokers to try Weir
    Demo(DemoArgs),
    /// Measure a cluster's throughput and latency, using a temporary topic
    Bench(BenchArgs),
    /// Manage named connection profiles
    Profile(ProfileArgs),
    /// Dump, verify, repair, encrypt and decrypt the log files of a stopped broker; also reads Apache Kafka's
    Log(LogArgs),
    /// Print the .proto file of the gRPC table service
    Proto,
    /// Print a shell completion script
    Completions(CompletionsArgs),
    /// Print the man page, or write all man pages to a directory
    Man(ManArgs),
}

impl Cli {
    /// Parses this process's arguments. Exits on a usage error, and after printing help or shell completions.
    pub fn of_process() -> Self {
        CompleteEnv::with_factory(Cli::command)
            .var(dynamic_completion::COMPLETE_VAR)
            .complete();
        Cli::read(std::env::args_os().collect()).unwrap_or_else(|problem| problem.exit())
    }

    /// Parses a command line that starts with the program name.
    pub fn read(words: Vec<OsString>) -> Result<Self, clap::Error> {
        let command = Cli::command();
        let words = global_options::move_after_subcommand(words, &command);
        let mut command = environment::filter_env_bindings(command, &words, |name| std::env::var_os(name));
        let matches = command.try_get_matches_from_mut(words).map_err(with_kafka_hint)?;
        let cli = Cli::from_arg_matches(&matches).map_err(|problem| problem.format(&mut command))?;
        match cli.leading.stray_option() {
            Some(option) if cli.command.is_none() => Err(command.error(
                ErrorKind::MissingSubcommand,
                format!("{option} requires a client command, as in `weir topic list {option} …`"),
            )),
            _ => Ok(cli),
        }
    }

    /// Returns the subcommand, or `serve` if none was given.
    pub fn into_command(self) -> Command {
        self.command.unwrap_or_else(|| Command::Serve(Box::new(self.serve)))
    }
}

/// Runs any command but [`Command::Serve`].
pub fn run(command: &Command) -> Result<(), ToolError> {
    match command {
        Command::Serve(_) => Ok(()),
        Command::Topic(args) => block_on(topic::run(args)),
        Command::Group(args) => block_on(group::run(args)),
        Command::Transaction(args) => block_on(transaction::run(args)),
        Command::Produce(args) => produce::run(args),
        Command::Consume(args) => consume::run(args),
        Command::Kv(args) => kv::run(args),
        Command::View(args) => block_on(view::run(args)),
        Command::Sql(args) => sql::run(args),
        Command::Shell(args) => block_on(shell::run(args)),
        Command::Iceberg(args) => iceberg::run(args),
        Command::Config(args) => block_on(config::run(args)),
        Command::Acl(args) => block_on(acl::run(args)),
        Command::Quota(args) => block_on(quota::run(args)),
        Command::Cluster(args) => cluster::run(args),
        Command::User(args) => block_on(user::run(args)),
        Command::Backup(args) => backup::run(args),
        Command::Restore(args) => backup::restore(args),
        Command::Adopt(args) => adopt::run(args),
        Command::Link(args) => block_on(link::run(args)),
        Command::Remote(args) => remote::run(args),
        Command::Doctor(args) => block_on(doctor::run(args)),
        Command::Debug(args) => debug::run(args),
        Command::Demo(args) => demo::run(args),
        Command::Bench(args) => block_on(bench::run(args)),
        Command::Profile(args) => profile::run(args),
        Command::Log(args) => log::run_log(args),
        Command::Proto => output::print_stdout(grpc::PROTO.as_bytes()),
        Command::Completions(args) => generate::completions(args),
        Command::Man(args) => generate::man(args),
    }
}
