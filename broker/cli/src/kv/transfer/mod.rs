//! Shared by export, import, snapshot and restore: copies a [`log`] to a [`target`], or a [`source`] to a [`table_writer`].
//!
//! Transfers use the Kafka protocol: offsets identify the point in time that was read, and the broker sends the log
//! without decoding it.

pub(super) mod declaration;
mod details;
pub(super) mod field_types;
pub(super) mod folder;
pub(super) mod key_matcher;
pub(super) mod log;
pub(super) mod memory;
pub(super) mod open_transactions;
mod redis_order;
pub(super) mod schema_rows;
mod skipped;
pub(super) mod source;
pub(super) mod table_writer;
pub(super) mod target;
pub(super) mod topic_export;

use std::fmt::Display;

use clap::ValueEnum;
use files::Format;
use object_storage::Location;

use crate::error::{ToolError, failed};
pub(super) use crate::output::plural;
pub(super) use crate::time::now_ms;

/// The file name that means standard input or output.
pub(super) const STDIO_NAME: &str = "-";
/// Smaller transfers show no progress bar.
pub(super) const MIN_ROWS_FOR_PROGRESS: u64 = 100_000;

/// The warning for a file that lacks keys of the table it was exported from.
pub(super) fn incomplete_warning(file: impl std::fmt::Display, missing: u64) -> Option<String> {
    let keys = plural(missing, "key");
    (missing > 0)
        .then(|| format!("{file} is incomplete: it is missing {keys} that the table skipped when the file was written"))
}

/// A kind of file, as the command line calls it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum FormatName {
    /// Typed columns, and the table's settings
    Parquet,
    /// A header line, then one line per row
    Csv,
    /// One JSON object per line
    #[value(aliases = ["ndjson", "json"])]
    Jsonl,
}

impl From<FormatName> for Format {
    fn from(name: FormatName) -> Self {
        match name {
            FormatName::Parquet => Format::Parquet,
            FormatName::Csv => Format::Csv,
            FormatName::Jsonl => Format::JsonLines,
        }
    }
}

impl From<files::Error> for ToolError {
    fn from(problem: files::Error) -> Self {
        ToolError::Failed(problem.to_string())
    }
}

pub(super) fn parse_location(name: &str) -> Result<Location, ToolError> {
    Location::named_reporting(name, crate::confirm::warn).map_err(|problem| ToolError::Usage(problem.to_string()))
}

pub(super) fn file_error(verb: &str, name: impl Display, problem: impl Display) -> ToolError {
    failed!("cannot {verb} {name}: {problem}")
}

/// Appends a line to an error's message.
pub(super) fn with_hint(error: ToolError, line: impl Display) -> ToolError {
    match error {
        ToolError::Failed(message) => failed!("{message}\n  {line}"),
        other => other,
    }
}

/// Runs `work` on the blocking thread pool, and propagates its panic.
pub(super) async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|problem| std::panic::resume_unwind(problem.into_panic()))
}
