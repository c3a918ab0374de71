//! Repairs a stopped node's metadata log without loss, if an intact snapshot follows the corruption.
//!
//! Order: the directory is migrated; the segments before the snapshot are removed, and that is synced; the ordinary repair then finds
//! a log that lacks its beginning, and tells the journal. An interrupted repair can be run again.

use std::path::Path;

use storage::disk::remove_if_exists;
use storage::journal::GroupState;
use storage::log::{DAMAGE, LOG, LogError, LogFiles};

use super::metadata_batches::{BatchSource, OfflineLog};
use super::metadata_log::MetadataError;
use super::metadata_snapshot::read_payload;
use crate::data_dir::migrate;

/// Removes the segments before the first intact snapshot after `corrupt_offset`. Returns that snapshot's offset, or `None` if there
/// is none and nothing was changed. `group` is the log's state in the journal.
pub fn drop_corrupt_metadata(
    data_dir: &Path,
    files: &LogFiles,
    group: &GroupState,
    corrupt_offset: i64,
) -> Result<Option<i64>, MetadataError> {
    let log = OfflineLog::open(files, group.synced_mark.map_or(0, |mark| mark.next_offset))?;
    let can_start_log = |base: &i64| group.anchors.contains_key(base) || group.cleaned.contains_key(base);
    let intact = |base| match read_payload(&log, base) {
        Ok(None) | Err(MetadataError::Content { .. }) => None,
        read => Some(read.map(|_| base)),
    };
    let later = log.segments().into_iter().filter(|base| *base > corrupt_offset);
    let Some(snapshot) = later.filter(can_start_log).find_map(intact).transpose()? else {
        return Ok(None);
    };
    let disk = &*files.disk;
    migrate(disk, data_dir)
        .map_err(|error| LogError::plain_io("migrate", data_dir.to_owned(), std::io::Error::other(error)))?;
    let earlier = log.segments().into_iter().filter(|base| *base < snapshot);
    let segments = earlier.map(|base| files.path(base, LOG));
    // Recovery removes their indexes.
    for path in [files.dir.join(DAMAGE)].into_iter().chain(segments) {
        remove_if_exists(disk, &path).map_err(|error| LogError::plain_io("remove", path, error))?;
    }
    let synced = disk.sync_dir(&files.dir);
    synced.map_err(|error| LogError::plain_io("sync", files.dir.clone(), error))?;
    Ok(Some(snapshot))
}
