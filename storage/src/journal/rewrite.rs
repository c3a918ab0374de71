//! Compacts the journal by rewriting it as its next generation. The parent module lists the steps.
//!
//! Invariant: one complete generation on disk always holds all synced records, and nothing is appended to the old file
//! once recovery could choose the new one.

use std::io;
use std::path::PathBuf;

use super::error::JournalError;
use super::frame::{self, FRAME_HEADER_LEN};
use super::record::NodeRecord;
use super::recovery::{create_generation, file_path};
use super::{Journal, OpenFile, State};
use crate::disk::write_all_at;

/// A smaller file is never rewritten.
const MIN_REWRITE_LEN: u64 = 1 << 20;
/// The file is rewritten once it exceeds this multiple of its live state.
const REWRITE_RATIO: u64 = 4;
/// A rewrite is abandoned, to be retried later, if more than this many bytes are appended during it.
const MAX_BUFFERED_APPEND_BYTES: usize = 64 << 20;

/// Appends buffered since the live state was encoded.
#[derive(Debug, Default)]
pub(super) struct BufferedAppends {
    writes: Vec<Vec<u8>>,
    bytes: usize,
    overflowed: bool,
}

/// A rewrite in progress.
#[derive(Debug)]
pub(super) struct Rewriting {
    generation: u64,
    old_path: PathBuf,
    /// The live state, encoded as frame bodies.
    live: Vec<Vec<u8>>,
}

impl BufferedAppends {
    pub(super) fn push(&mut self, body: Vec<u8>) {
        self.bytes += body.len();
        self.overflowed |= self.bytes > MAX_BUFFERED_APPEND_BYTES;
        if self.overflowed {
            self.writes = Vec::new();
        } else {
            self.writes.push(body);
        }
    }
}

impl Journal {
    /// Rewrites the journal if it exceeds both 1 MiB and four times its live state, and returns whether it did. Appends
    /// and syncs are blocked only briefly. After an error, the old file stays in use.
    pub fn rewrite_if_mostly_dead(&self) -> Result<bool, JournalError> {
        let mostly_dead = {
            let state = self.state.lock();
            state.file.len > MIN_REWRITE_LEN.max(REWRITE_RATIO * state.image.live_bytes() as u64)
        };
        if mostly_dead { self.rewrite() } else { Ok(false) }
    }

    /// Rewrites the journal, unless this is being done already.
    pub(super) fn rewrite(&self) -> Result<bool, JournalError> {
        let Some(rewriting) = self.begin_rewriting()? else {
            return Ok(false);
        };
        let new = self.write_new_generation(&rewriting)?;
        if !self.switch_to(new)? {
            return Ok(false);
        }
        self.finish_rewrite(&rewriting)?;
        Ok(true)
    }

    /// Encodes the live state and starts buffering appends. Returns `None` if a rewrite is in progress.
    pub(super) fn begin_rewriting(&self) -> Result<Option<Rewriting>, JournalError> {
        let mut state = self.state.lock();
        state.check_poison()?;
        if state.buffered_appends.is_some() {
            return Ok(None);
        }
        state.buffered_appends = Some(BufferedAppends::default());
        let OpenFile { generation, path, .. } = &state.file;
        Ok(Some(Rewriting {
            generation: generation + 1,
            old_path: path.clone(),
            live: state.image.encode_live(),
        }))
    }

    /// Creates the new file with the live state, and syncs it and its directory.
    pub(super) fn write_new_generation(&self, rewriting: &Rewriting) -> Result<OpenFile, JournalError> {
        let Rewriting { generation, live, .. } = rewriting;
        // An earlier attempt may have left an incomplete file.
        let new = self
            .remove_generation(*generation)
            .and_then(|()| create_generation(&*self.disk, &self.dir, *generation, live));
        if new.is_err() {
            let _ = self.remove_generation(*generation); // recovery ignores an incomplete file
            self.state.lock().buffered_appends = None;
        }
        new
    }

    /// Completes the new file and switches to it. Returns `false` if too many appends were buffered.
    pub(super) fn switch_to(&self, mut new: OpenFile) -> Result<bool, JournalError> {
        let mut state = self.state.lock();
        let buffered_appends = state.buffered_appends.take().unwrap_or_default();
        // Roll back first, or after a crash a failed write in the old file could be replayed.
        let result = match state
            .check_poison()
            .map(drop)
            .and_then(|()| state.roll_back_failed_write())
        {
            Ok(_) if !buffered_appends.overflowed => complete_generation(&mut new, &buffered_appends),
            Ok(_) => Ok(false),
            Err(error) => Err(error),
        };
        match result {
            Ok(true) => {
                state.set_active_file(new);
                Ok(true)
            }
            other => {
                // Even after a failed write the new file may look complete, and would then hide later appends to the
                // old file.
                if let Err(error) = self.remove_generation(new.generation) {
                    state.poison(&error);
                }
                other
            }
        }
    }

    /// Syncs the new file and removes the old one.
    pub(super) fn finish_rewrite(&self, rewriting: &Rewriting) -> Result<(), JournalError> {
        self.sync()?;
        let removed = self
            .disk
            .remove_file(&rewriting.old_path)
            .and_then(|()| self.disk.sync_dir(&self.dir));
        if let Err(error) = removed {
            let path = rewriting.old_path.display();
            tracing::warn!(%path, %error, "cannot remove the journal's old generation");
        }
        Ok(())
    }

    fn remove_generation(&self, generation: u64) -> Result<(), JournalError> {
        let path = file_path(&self.dir, generation);
        match self.disk.remove_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(JournalError::io("remove", &path)(error)),
            Ok(()) => self
                .disk
                .sync_dir(&self.dir)
                .map_err(JournalError::io("sync", &self.dir)),
        }
    }
}

impl State {
    /// Switches to the new file, whose positions continue after all earlier ones.
    fn set_active_file(&mut self, mut new: OpenFile) {
        new.base = self.written_position();
        new.file.keep_open();
        let waiting = self.urgent_end > self.synced;
        self.file = new;
        if waiting {
            self.urgent_end = self.written_position();
        }
    }
}

/// Writes the buffered appends, followed by `Complete`, in a single write.
fn complete_generation(new: &mut OpenFile, buffered_appends: &BufferedAppends) -> Result<bool, JournalError> {
    let mut last = Vec::new();
    NodeRecord::Complete.encode(&mut last);
    let mut bytes = Vec::with_capacity(
        buffered_appends.bytes + FRAME_HEADER_LEN * (buffered_appends.writes.len() + 1) + last.len(),
    );
    for body in buffered_appends.writes.iter().chain([&last]) {
        let position = new.len + bytes.len() as u64;
        bytes.extend_from_slice(&frame::encode_frame_header(new.generation, position, new.synced, body));
        bytes.extend_from_slice(body);
    }
    write_all_at(&*new.file, &[&bytes], new.len).map_err(JournalError::io("write", &new.path))?;
    new.len += bytes.len() as u64;
    Ok(true)
}
