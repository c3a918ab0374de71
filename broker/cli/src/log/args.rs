//! `weir log …`: arguments of the commands that look after logs.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};

use crate::output::OutputArgs;
use weir_config::KeySource;

/// Arguments of `weir log`.
#[derive(Debug, Args)]
pub struct LogArgs {
    /// What to do.
    #[command(subcommand)]
    pub command: LogCommand,
}

/// What to do with logs.
#[derive(Debug, Subcommand)]
pub enum LogCommand {
    /// Print what stands in log files: batches, records, indexes, snapshots, the journal
    ///
    /// Works on the files of Weir and of Apache Kafka, also while a broker writes them. The exit status is 1 where something
    /// does not read.
    Dump(super::DumpArgs),
    /// Read the journal and logs through and report damage; changes nothing
    ///
    /// Every batch is checked, and each log is compared with what the journal says of it: where it begins, how far it was
    /// synced, in which term each batch was written. Partitions that the metadata has and that have no directory are
    /// reported. The broker must be stopped: a data directory in use is refused (a running broker reads its own logs
    /// through, see weir.scrub.interval.ms).
    ///
    /// The exit status is 0 where nothing is damaged, and 1 where something is, or could not be read. Notes do not count:
    /// a wrong index or snapshot is made anew, and what was torn by the last stop and never synced is cut by the next start.
    ///
    /// Data directories, partitions and segments (.log) of Apache Kafka are read through, too, without a journal.
    #[command(verbatim_doc_comment)]
    Verify(VerifyArgs),
    /// Cut damaged logs back to what is whole
    ///
    /// What lies above the first damage of a log is given up. The broker must be stopped, and its journal whole. The exit
    /// status is 0 where all that was damaged is repaired.
    Repair(RepairArgs),
    /// Encrypt the files of a data directory, or bring them under its newest key
    ///
    /// The broker must be stopped. Each file is copied once, so there has to be room for the largest. What is broken off goes on
    /// when it is run again.
    Encrypt(ConvertArgs),
    /// Make the files of an encrypted data directory plain
    ///
    /// The broker must be stopped. What is broken off goes on when it is run again.
    Decrypt(ConvertArgs),
    /// Give up one of log.dirs whose disk is lost, and have an empty directory take its place
    ///
    /// The broker must be stopped. When it starts, the partitions that lay there are made anew from other nodes' replicas. Those
    /// without one are damaged until they are restored from a copy, or given up with `weir log repair`.
    ReplaceDir(ReplaceDirArgs),
}

/// Arguments of `weir log verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// A data directory or one partition in it, Weir's or Apache Kafka's, or one segment
    #[arg(value_name = "DIR_OR_PARTITION")]
    pub path: PathBuf,
    #[command(flatten)]
    pub(super) key: KeyArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

/// Arguments of `weir log repair`.
#[derive(Debug, Args)]
pub struct RepairArgs {
    /// Agree that records from the first damage on are given up
    #[arg(long, required = true)]
    pub accept_loss: bool,
    /// A data directory, or one partition in it
    #[arg(value_name = "DIR_OR_PARTITION")]
    pub path: PathBuf,
    #[command(flatten)]
    pub(super) key: KeyArgs,
}

/// Arguments of `weir log encrypt` and `weir log decrypt`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("key").required(true).args(["key_file", "key_command"]))]
pub struct ConvertArgs {
    /// The data directory
    #[arg(value_name = "DIR")]
    pub path: PathBuf,
    #[command(flatten)]
    pub(super) key: KeyArgs,
}

/// Arguments of `weir log replace-dir`.
#[derive(Debug, Args)]
pub struct ReplaceDirArgs {
    /// Agree that what was in the directory is never used again
    #[arg(long, required = true)]
    pub accept_loss: bool,
    /// The first of log.dirs
    #[arg(value_name = "DIR")]
    pub first: PathBuf,
    /// The one that is lost
    #[arg(value_name = "LOST")]
    pub lost: PathBuf,
    /// The one that takes its place in log.dirs [default: the same path]
    #[arg(long, value_name = "NEW")]
    pub with: Option<PathBuf>,
}

/// Where the key of an encrypted data directory comes from.
#[derive(Debug, Default, Args)]
pub(crate) struct KeyArgs {
    /// The key of an encrypted data directory, as weir.encryption.key.file has it
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// A shell command that prints that key
    #[arg(long, value_name = "COMMAND", conflicts_with = "key_file")]
    key_command: Option<String>,
}

impl KeyArgs {
    pub(crate) fn source(&self) -> Option<KeySource> {
        let file = self.key_file.clone().map(KeySource::File);
        file.or_else(|| self.key_command.clone().map(KeySource::Command))
    }
}
