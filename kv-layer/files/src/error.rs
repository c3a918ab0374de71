//! Why a file cannot be read or written.

use std::path::PathBuf;
use std::{fmt, io};

/// How error messages refer to the imported file.
pub(crate) const INPUT_DESCRIPTION: &str = "the file";
/// Maximum length of user-supplied text that is quoted in a message.
const MAX_QUOTED_CHARS: usize = 40;

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a file cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A row is invalid.
    #[error("{at}: {problem}")]
    Row {
        at: At,
        /// The problem and how to fix it.
        problem: String,
    },
    /// The file as a whole or an import option is invalid.
    #[error("{0}")]
    File(String),
    /// Reading the input or writing the output failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// I/O on a temporary file failed.
    #[error("cannot use a temporary file in {}: {source}; free disk space there, or set TMPDIR to another directory", folder.display())]
    Temporary { folder: PathBuf, source: io::Error },
    /// The Parquet file is malformed or uses an unsupported feature.
    #[error(transparent)]
    Parquet(#[from] parquet::errors::ParquetError),
}

/// A 1-based position in a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum At {
    /// A line of a text file.
    Line(u64),
    /// A row of a Parquet file.
    Row(u64),
}

impl At {
    pub(crate) fn error(self, problem: impl Into<String>) -> Error {
        let problem = problem.into();
        Error::Row { at: self, problem }
    }
}

impl fmt::Display for At {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            At::Line(line) => write!(f, "line {line}"),
            At::Row(row) => write!(f, "row {row}"),
        }
    }
}

/// Quotes user-supplied text for a message, truncating it and escaping control characters.
pub fn quoted(text: impl AsRef<[u8]>) -> String {
    let text = String::from_utf8_lossy(text.as_ref());
    match text.char_indices().nth(MAX_QUOTED_CHARS) {
        Some((end, _)) => format!("{:?}…", &text[..end]),
        None => format!("{text:?}"),
    }
}

/// Formats the first 20 names as a list for a message.
pub fn listed(names: impl IntoIterator<Item = impl AsRef<[u8]>>) -> String {
    const MAX_LISTED_ITEMS: usize = 20;
    let mut names = names.into_iter();
    let mut shown: Vec<_> = names.by_ref().take(MAX_LISTED_ITEMS).map(quoted).collect();
    shown.extend(names.next().map(|_| "…".to_owned()));
    shown.join(", ")
}
