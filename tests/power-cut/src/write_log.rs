//! The ordered log of a disk's writes and flushes. The data is appended to a file, and the entries are kept in memory.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use crate::tools::{IoContext, PowerCutError};

/// A position at which the power can be cut: the number of logged writes and flushes before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CutPoint(pub(crate) usize);

/// Counts of the logged operations.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Totals {
    pub writes: u64,
    pub bytes: u64,
    pub flushes: u64,
}

#[derive(Debug)]
pub(crate) struct WriteLog {
    file: Arc<File>,
    entries: Vec<Entry>,
    totals: Totals,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Entry {
    Write(LoggedWrite),
    Flush,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct LoggedWrite {
    /// Byte offset on the disk.
    pub(crate) position: u64,
    pub(crate) len: usize,
    /// Byte offset of the data in the log file.
    pub(crate) log_position: u64,
}

impl WriteLog {
    pub(crate) fn create(path: &Path) -> Result<Self, PowerCutError> {
        let file = File::options().read(true).write(true).create_new(true).open(path);
        let file = Arc::new(file.during("creating the write log")?);
        Ok(WriteLog {
            file,
            entries: Vec::new(),
            totals: Totals::default(),
        })
    }

    pub(crate) fn write(&mut self, position: u64, data: &[u8]) -> io::Result<()> {
        (&*self.file).write_all(data)?;
        self.entries.push(Entry::Write(LoggedWrite {
            position,
            len: data.len(),
            log_position: self.totals.bytes,
        }));
        self.totals.writes += 1;
        self.totals.bytes += data.len() as u64;
        Ok(())
    }

    pub(crate) fn flush(&mut self) {
        self.entries.push(Entry::Flush);
        self.totals.flushes += 1;
    }

    pub(crate) fn end(&self) -> CutPoint {
        CutPoint(self.entries.len())
    }

    pub(crate) fn cut_points(&self) -> Vec<CutPoint> {
        (0..=self.entries.len()).map(CutPoint).collect()
    }

    pub(crate) fn totals(&self) -> Totals {
        self.totals
    }

    /// The entries before a cut, and the file with their bytes.
    pub(crate) fn before(&self, cut: CutPoint) -> Result<(Vec<Entry>, Arc<File>), PowerCutError> {
        let entries = self
            .entries
            .get(..cut.0)
            .ok_or(PowerCutError::NoSuchCut { cut, end: self.end() })?;
        Ok((entries.to_vec(), self.file.clone()))
    }
}
