//! Arguments of the `weir log` subcommands.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{ArgGroup, Args, Subcommand};
use storage::disk::{Disk, RealDisk};

use crate::output::OutputArgs;
use weir_config::{KeySource, encryption};

/// Arguments of `weir log`.
#[derive(Debug, Args)]
pub struct LogArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub command: LogCommand,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum LogCommand {
    /// Print the contents of log files: batches, records, indexes, snapshots and the journal
    ///
    /// Works on Weir and Apache Kafka files, even while a broker writes them. The exit status is 1 if anything cannot be read.
    Dump(super::DumpArgs),
    /// Check the journal and logs for corruption, without changing them
    ///
    /// Checks every batch, and compares each log with the journal: its start, its synced end, and the term of each batch. Also reports
    /// partitions that are in the metadata but have no directory. The broker must be stopped; a running broker scrubs its own logs
    /// (see weir.scrub.interval.ms).
    ///
    /// The exit status is 1 if anything is corrupt or unreadable, otherwise 0. Notes do not count: the next start rebuilds an invalid
    /// index or snapshot, and truncates a torn tail that was never synced.
    ///
    /// Also verifies Apache Kafka data directories, partitions and segments (.log), without a journal.
    Verify(VerifyArgs),
    /// Truncate corrupt logs to their last intact batch
    ///
    /// All records from the first corruption on are discarded. The broker must be stopped and its journal intact. The exit status is 0
    /// if all corruption was repaired.
    Repair(RepairArgs),
    /// Encrypt a data directory, or re-encrypt it with its newest key
    ///
    /// The broker must be stopped. Each file is copied once, so the disk needs free space for the largest file. If interrupted, run it
    /// again to resume.
    Encrypt(ConvertArgs),
    /// Decrypt an encrypted data directory
    ///
    /// The broker must be stopped. If interrupted, run it again to resume.
    Decrypt(ConvertArgs),
    /// Replace one of log.dirs whose disk is lost with an empty directory
    ///
    /// The broker must be stopped. At the next start, the lost partitions are rebuilt from other nodes' replicas. Partitions without
    /// another replica count as corrupt until you restore them from a copy or discard their records with `weir log repair`.
    ReplaceDir(ReplaceDirArgs),
}

/// Arguments of `weir log verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// A Weir or Apache Kafka data directory, one of its partitions, or one segment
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
    /// Confirm that all records from the first corruption on are discarded
    #[arg(long, required = true)]
    pub accept_loss: bool,
    /// A data directory, or one of its partitions
    #[arg(value_name = "DIR_OR_PARTITION")]
    pub path: PathBuf,
    #[command(flatten)]
    pub(super) key: KeyArgs,
}

/// Arguments of `weir log encrypt` and `weir log decrypt`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("key").required(true).args(["key_file", "key_command"]))]
pub struct ConvertArgs {
    /// Data directory
    #[arg(value_name = "DIR")]
    pub path: PathBuf,
    #[command(flatten)]
    pub(super) key: KeyArgs,
}

/// Arguments of `weir log replace-dir`.
#[derive(Debug, Args)]
pub struct ReplaceDirArgs {
    /// Confirm that the contents of the lost directory will never be used again
    #[arg(long, required = true)]
    pub accept_loss: bool,
    /// The first directory of log.dirs
    #[arg(value_name = "DIR")]
    pub first: PathBuf,
    /// The lost directory
    #[arg(value_name = "LOST")]
    pub lost: PathBuf,
    /// Its replacement in log.dirs [default: the same path]
    #[arg(long, value_name = "NEW")]
    pub with: Option<PathBuf>,
}

/// Where the key of an encrypted data directory comes from.
#[derive(Debug, Default, Args)]
pub(crate) struct KeyArgs {
    /// Key file of an encrypted data directory, as in weir.encryption.key.file
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Shell command that prints the key
    #[arg(long, value_name = "COMMAND", conflicts_with = "key_file")]
    key_command: Option<String>,
}

impl KeyArgs {
    pub(crate) fn source(&self) -> Option<KeySource> {
        let file = self.key_file.clone().map(KeySource::File);
        file.or_else(|| self.key_command.clone().map(KeySource::Command))
    }

    /// The disk for a new data directory, encrypted if a key is given.
    pub(crate) fn new_disk(&self, dir: &Path) -> io::Result<Arc<dyn Disk>> {
        const MAX_DESCRIPTORS: usize = 128;
        let disk = Arc::new(RealDisk::new(MAX_DESCRIPTORS));
        encryption::for_node(disk, dir, self.source().as_ref()).map_err(io::Error::other)
    }
}
