//! Journal recovery: finds the newest complete generation, replays it, and truncates its unsynced tail.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::error::JournalError;
use super::frame::{self, FILE_HEADER_LEN, FRAME_HEADER_LEN, HeaderStatus};
use super::group_state::JournalImage;
use super::record::NodeRecord;
use super::{Journal, OpenFile, RecoveredJournal, State};
use crate::disk::{Disk, DiskFile, remove_if_exists, write_all_at};

const DIRECTORY: &str = "journal";
const SUFFIX: &str = ".journal";
const FIRST_GENERATION: u64 = 1;
/// Size of a journal without appends: the header and a frame with `Complete`.
const EMPTY_JOURNAL_LEN: usize = FILE_HEADER_LEN + FRAME_HEADER_LEN + 1;
const READ_CHUNK_BYTES: usize = 1 << 20;

/// The file of a generation.
pub(super) fn file_path(dir: &Path, generation: u64) -> PathBuf {
    dir.join(format!("{generation:020}{SUFFIX}"))
}

/// A read-only version of [`open`]. Returns `None` if no journal was ever in use.
pub(super) fn inspect(disk: &dyn Disk, data_dir: &Path) -> Result<Option<RecoveredJournal>, JournalError> {
    let dir = data_dir.join(DIRECTORY);
    let generations = match list_generations(disk, &dir) {
        Err(JournalError::Io { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        found => found?,
    };
    Ok(newest_complete_generation(disk, &dir, &generations)?.map(|found| found.recovered()))
}

pub(super) fn open(disk: Arc<dyn Disk>, data_dir: &Path) -> Result<(Journal, RecoveredJournal), JournalError> {
    let dir = data_dir.join(DIRECTORY);
    disk.create_dir_all(&dir).map_err(JournalError::io("create", &dir))?;
    disk.sync_dir(data_dir).map_err(JournalError::io("sync", data_dir))?;
    // The first startup may have been killed after creating the file but before syncing the directory.
    disk.sync_dir(&dir).map_err(JournalError::io("sync", &dir))?;
    let generations = list_generations(&*disk, &dir)?;
    let mut is_new = false;
    let found = match newest_complete_generation(&*disk, &dir, &generations)? {
        Some(found) => found,
        None => {
            is_new = true;
            remove_generations(&*disk, &dir, &generations, None)?;
            create_first_generation(&*disk, &dir)?
        }
    };
    let recovered = found.recovered();
    let file = truncate_tail(found.file, found.len)?;
    remove_generations(&*disk, &dir, &generations, Some(file.generation))?;
    let recovered = RecoveredJournal { is_new, ..recovered };
    file.file.keep_open();
    let state = State {
        synced: file.len,
        urgent_end: 0,
        file,
        image: found.image,
        lazy_since: None,
        lazy_in_sync: None,
        buffered_appends: None,
        poisoned: None,
    };
    let journal = Journal {
        disk,
        dir,
        state: Mutex::new(state),
        sync_lock: Mutex::default(),
        sync_ended: parking_lot::Condvar::new(),
    };
    Ok((journal, recovered))
}

/// A replayed journal file.
struct ReplayedFile {
    /// Ready for appends once the file is truncated to `file.len`.
    file: OpenFile,
    /// File length, including any invalid tail.
    len: usize,
    image: JournalImage,
}

impl ReplayedFile {
    fn recovered(&self) -> RecoveredJournal {
        RecoveredJournal {
            groups: self.image.groups.clone(),
            last_boot_id: self.image.boot_id.clone(),
            clean_shutdown: self.image.stopped && self.file.len == self.len as u64,
            is_new: false,
        }
    }
}

/// Returns the newest complete generation, or `None` if the first one was never completely created.
fn newest_complete_generation(
    disk: &dyn Disk,
    dir: &Path,
    generations: &[u64],
) -> Result<Option<ReplayedFile>, JournalError> {
    let mut is_unused = true;
    for &generation in generations.iter().rev() {
        let found = replay_generation(disk, dir, generation)?;
        if found.image.complete {
            return Ok(Some(found));
        }
        // The first startup crashed while creating this file, before any append.
        is_unused &= generation == FIRST_GENERATION && found.len <= EMPTY_JOURNAL_LEN;
    }
    match is_unused {
        true => Ok(None),
        false => Err(JournalError::NoWholeGeneration { dir: dir.to_owned() }),
    }
}

/// The generations that have a file, in order.
fn list_generations(disk: &dyn Disk, dir: &Path) -> Result<Vec<u64>, JournalError> {
    let entries = disk.list(dir).map_err(JournalError::io("list", dir))?;
    let number = |name: &str| {
        name.strip_suffix(SUFFIX)
            .filter(|digits| digits.len() == 20)?
            .parse::<u64>()
            .ok()
    };
    let mut generations: Vec<u64> = entries.iter().filter_map(|entry| number(&entry.name)).collect();
    generations.sort_unstable();
    Ok(generations)
}

/// Syncs and replays a file, bypassing the page cache: after a failed sync, the cache may hold data that the disk
/// lacks.
fn replay_generation(disk: &dyn Disk, dir: &Path, generation: u64) -> Result<ReplayedFile, JournalError> {
    let path = file_path(dir, generation);
    let io = |operation| JournalError::io(operation, &path);
    let file = disk.open(&path).map_err(io("open"))?;
    file.sync_data().map_err(io("sync"))?;
    let len = file.len().map_err(io("measure"))?;
    let mut content = Vec::new();
    while (content.len() as u64) < len {
        let at = content.len();
        content.resize(at + READ_CHUNK_BYTES.min((len - at as u64) as usize), 0);
        let n = file
            .read_uncached_at(&mut content[at..], at as u64)
            .map_err(io("read"))?;
        content.truncate(at + n);
        if n == 0 {
            break;
        }
    }
    let (image, end) = replay_frames(&path, generation, &content)?;
    let file = OpenFile::durable(file, path.clone(), generation, end as u64);
    Ok(ReplayedFile {
        file,
        len: content.len(),
        image,
    })
}

/// Replays the valid frames, and returns the state and their end position. An invalid frame below the synced end of any
/// valid frame is corruption.
fn replay_frames(path: &Path, generation: u64, content: &[u8]) -> Result<(JournalImage, usize), JournalError> {
    let mut image = JournalImage::default();
    let mut end = 0;
    let mut synced_end = 0;
    match frame::read_header(content, generation) {
        HeaderStatus::Valid => end = FILE_HEADER_LEN,
        HeaderStatus::Version(found) => {
            return Err(JournalError::Version {
                path: path.to_owned(),
                found,
                expected: frame::VERSION,
            });
        }
        HeaderStatus::Invalid => {}
    }
    while end > 0
        && let Some(write) = frame::read(content, end, generation)
    {
        let unknown = |reason| JournalError::UnknownRecord {
            path: path.to_owned(),
            position: end as u64,
            reason,
        };
        image.apply_frame(write.body).map_err(unknown)?;
        synced_end = synced_end.max(write.synced_end);
        end = write.end;
    }
    // After an invalid frame, search byte by byte: a valid frame contains its own position.
    let mut at = end + 1;
    while at < content.len() {
        match frame::read(content, at, generation) {
            Some(write) => {
                synced_end = synced_end.max(write.synced_end);
                at = write.end;
            }
            None => at += 1,
        }
    }
    if synced_end > end as u64 {
        return Err(JournalError::Damaged {
            path: path.to_owned(),
            position: end as u64,
            synced_end,
        });
    }
    Ok((image, end))
}

/// Creates the first generation.
fn create_first_generation(disk: &dyn Disk, dir: &Path) -> Result<ReplayedFile, JournalError> {
    let mut body = Vec::new();
    NodeRecord::Complete.encode(&mut body);
    let file = create_generation(disk, dir, FIRST_GENERATION, &[body])?;
    let mut image = JournalImage::default();
    image.apply_node(&NodeRecord::Complete);
    Ok(ReplayedFile {
        len: file.len as usize,
        file,
        image,
    })
}

/// Creates a generation with the given frame bodies, and syncs the file and its directory.
pub(super) fn create_generation(
    disk: &dyn Disk,
    dir: &Path,
    generation: u64,
    writes: &[Vec<u8>],
) -> Result<OpenFile, JournalError> {
    let path = file_path(dir, generation);
    let io = |operation| JournalError::io(operation, &path);
    let file: Arc<dyn DiskFile> = disk.create(&path).map_err(io("create"))?;
    write_all_at(&*file, &[&frame::encode_file_header(generation)], 0).map_err(io("write"))?;
    let mut len = FILE_HEADER_LEN as u64;
    for body in writes {
        let head = frame::encode_frame_header(generation, len, 0, body);
        write_all_at(&*file, &[&head, body], len).map_err(io("write"))?;
        len += (FRAME_HEADER_LEN + body.len()) as u64;
    }
    file.sync_data().map_err(io("sync"))?;
    disk.sync_dir(dir).map_err(JournalError::io("sync", dir))?;
    Ok(OpenFile::durable(file, path.clone(), generation, len))
}

impl OpenFile {
    /// A file whose first `len` bytes are valid and synced.
    fn durable(file: Arc<dyn DiskFile>, path: PathBuf, generation: u64, len: u64) -> Self {
        OpenFile {
            file,
            path,
            generation,
            base: 0,
            len,
            synced: len,
            failed_write: None,
        }
    }
}

/// Truncates the unsynced tail, if any.
fn truncate_tail(file: OpenFile, file_len: usize) -> Result<OpenFile, JournalError> {
    if file.len < file_len as u64 {
        tracing::warn!(path = %file.path.display(), from = file.len, to = file_len, "truncating the journal's unsynced tail");
        file.file
            .set_len(file.len)
            .map_err(JournalError::io("cut", &file.path))?;
        file.file.sync_data().map_err(JournalError::io("sync", &file.path))?;
    }
    Ok(file)
}

/// Removes all `generations` except `keep`.
fn remove_generations(disk: &dyn Disk, dir: &Path, generations: &[u64], keep: Option<u64>) -> Result<(), JournalError> {
    let mut removed = false;
    for &generation in generations.iter().filter(|generation| Some(**generation) != keep) {
        let path = file_path(dir, generation);
        remove_if_exists(disk, &path).map_err(JournalError::io("remove", &path))?;
        removed = true;
    }
    if removed {
        disk.sync_dir(dir).map_err(JournalError::io("sync", dir))?;
    }
    Ok(())
}
