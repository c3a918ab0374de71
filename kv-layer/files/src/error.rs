//! Why a file cannot be read or written.

use std::path::PathBuf;
use std::{fmt, io};

/// What an imported file is called in messages.
pub(crate) const SOURCE: &str = "the file";
/// So many characters of users' text are shown in a message.
const SHOWN: usize = 40;

/// A value, or why there is none.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a file cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// One row is wrong.
    #[error("{at}: {problem}")]
    Row {
        /// Which.
        at: At,
        /// What is wrong, and what to do.
        problem: String,
    },
    /// The file as a whole is, or what was said of it.
    #[error("{0}")]
    File(String),
    /// What is read from or written to has failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The temporary file has.
    #[error("cannot use a temporary file in {}: {source}; free disk space there, or set TMPDIR to another directory", folder.display())]
    Temporary {
        /// Where it lies.
        folder: PathBuf,
        /// What the system says.
        source: io::Error,
    },
    /// Parquet's own structures are wrong, or of a kind that is not read.
    #[error(transparent)]
    Parquet(#[from] parquet::errors::ParquetError),
}

/// A place in a file, counted from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum At {
    /// Of a text.
    Line(u64),
    /// Of a Parquet file.
    Row(u64),
}

impl At {
    pub(crate) fn wrong(self, problem: impl Into<String>) -> Error {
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

/// The beginning of users' text, in quotes, with nothing in it that a terminal would obey.
pub fn quoted(text: impl AsRef<[u8]>) -> String {
    let text = String::from_utf8_lossy(text.as_ref());
    match text.char_indices().nth(SHOWN) {
        Some((end, _)) => format!("{:?}…", &text[..end]),
        None => format!("{text:?}"),
    }
}

/// The first of some names, for a message.
pub fn listed(names: impl IntoIterator<Item = impl AsRef<[u8]>>) -> String {
    const MAX: usize = 20;
    let mut names = names.into_iter();
    let mut shown: Vec<_> = names.by_ref().take(MAX).map(quoted).collect();
    shown.extend(names.next().map(|_| "…".to_owned()));
    shown.join(", ")
}
