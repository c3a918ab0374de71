//! `weir log verify` outside a Weir data directory: Apache Kafka's directories, partitions and single segments.
//!
//! There is no journal to compare with. Offset gaps are allowed, because compaction creates them.

use std::collections::VecDeque;
use std::fs;
use std::path::{Path, PathBuf};

use storage::disk::is_lost;
use storage::leader_epochs::LeaderEpochs;
use storage::log::parse_name;
use storage::offset_index::{ENTRY_SIZE as OFFSET_ENTRY, OffsetEntry, OffsetIndexView};
use storage::producer_state::ProducerStates;
use storage::record_batch::{BatchHeader, Records, verify_crc};
use storage::time_index::{ENTRY_SIZE as TIME_ENTRY, TimeIndexView};

use super::file_name;
use super::rings::unread_ring_note;
use super::segment_file::{Entry, SegmentFile, trim_padding};
use super::verify::{Report, VerifiedLog};
use client::MAX_DECOMPRESSED_BYTES;
use node::is_partition_name;

const MAX_NOTES_PER_LOG: usize = 100;
/// The largest index, snapshot or checkpoint that is read.
const MAX_INDEX_BYTES: u64 = 64 << 20;
/// The marker file that Kafka writes on a clean shutdown.
const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";

/// The result of reading one log.
#[derive(Debug, Default)]
struct LogSummary {
    log: VerifiedLog,
    old_messages: u64,
    epoch: i32,
    gaps: u64,
}

/// Whether `path` is a single segment, or a log outside a Weir data directory.
pub(super) fn is_standalone_log(path: &Path) -> bool {
    let has_meta = |dir: &Path| dir.join("weir.meta").exists();
    match fs::metadata(path) {
        Ok(metadata) if metadata.is_file() => path.extension().is_some_and(|suffix| suffix == "log"),
        Ok(_) if has_meta(path) || path.canonicalize().is_ok_and(|it| it.parent().is_some_and(has_meta)) => false,
        Ok(_) => path.join("meta.properties").exists() || !segments(path).is_empty(),
        Err(_) => false,
    }
}

/// Verifies a segment, a partition or a data directory.
pub(super) fn verify(path: &Path) -> Result<Report, String> {
    let mut report = Report::default();
    if path.is_file() {
        let mut summary = verify_segments(&[path.to_owned()], true);
        summary.log.notes.extend(unread_ring_note(path));
        report.add_log(&path.display().to_string(), summary);
        return Ok(report);
    }
    if !segments(path).is_empty() {
        let is_clean = path.parent().is_some_and(|dir| dir.join(CLEAN_SHUTDOWN).exists());
        report.add_log(&path.display().to_string(), verify_partition(path, is_clean));
        return Ok(report);
    }
    let is_clean = path.join(CLEAN_SHUTDOWN).exists();
    let entries = fs::read_dir(path).map_err(|problem| format!("cannot list {}: {problem}", path.display()))?;
    let mut dirs: Vec<PathBuf> = entries
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|it| it.is_dir())
        .collect();
    dirs.sort_unstable();
    for dir in dirs {
        let name = file_name(&dir);
        report.add_log(&name, verify_partition(&dir, is_clean));
    }
    Ok(report)
}

impl Report {
    fn add_log(&mut self, name: &str, summary: LogSummary) {
        self.is_foreign = true;
        let mut notes = Vec::new();
        if summary.gaps > 0 {
            notes.push(format!(
                "{} offset gaps, as left by compaction and aborted writes",
                summary.gaps
            ));
        }
        if summary.old_messages > 0 {
            notes.push(format!(
                "{} messages of the old formats v0 and v1 were not checked",
                summary.old_messages
            ));
        }
        notes.extend(summary.log.notes);
        let name = name.to_owned();
        self.logs.push(VerifiedLog {
            name,
            notes,
            ..summary.log
        });
    }
}

/// The segments of a partition, in order.
fn segments(dir: &Path) -> Vec<PathBuf> {
    let is_segment = |path: &PathBuf| parse_name(&file_name(path)).is_some_and(|(_, suffix)| suffix == "log");
    let mut segments: Vec<PathBuf> = list_dir(dir).filter(is_segment).collect();
    segments.sort_unstable();
    segments
}

fn verify_partition(dir: &Path, is_clean: bool) -> LogSummary {
    let mut summary = verify_segments(&segments(dir), is_clean);
    // Other directories, such as `lost+found`, need not be readable.
    if is_partition_name(&file_name(dir))
        && let Err(problem) = fs::read_dir(dir)
    {
        summary.log.unread = Some(format!("cannot list {}: {problem}", dir.display()));
    }

    for path in list_dir(dir) {
        let name = file_name(&path);
        let checked = if name == "leader-epoch-checkpoint" {
            read_small_file(&path)
                .and_then(|bytes| LeaderEpochs::decode(&bytes).map(|_| ()).map_err(|it| it.to_string()))
        } else if parse_name(&name).is_some_and(|(_, suffix)| suffix == "snapshot") {
            read_small_file(&path).and_then(|bytes| {
                let decoded = ProducerStates::decode_snapshot(&bytes, usize::MAX);
                decoded.map(|_| ()).map_err(|it| it.to_string())
            })
        } else {
            Ok(())
        };
        if let Err(reason) = checked {
            summary.add_note(format!("{name} is invalid: {reason}"));
        }
    }
    summary
}

/// Reads a whole index, snapshot or checkpoint file, unless it is too large.
fn read_small_file(path: &Path) -> Result<Vec<u8>, String> {
    let size = fs::metadata(path).map_err(|problem| problem.to_string())?.len();
    match size {
        ..=MAX_INDEX_BYTES => fs::read(path).map_err(|problem| problem.to_string()),
        _ => Err(format!("the file has {size} bytes, too large for its type")),
    }
}

fn verify_segments(segments: &[PathBuf], is_clean: bool) -> LogSummary {
    let mut summary = LogSummary {
        epoch: -1,
        ..LogSummary::default()
    };
    for (index, path) in segments.iter().enumerate() {
        let is_last = index + 1 == segments.len();
        if let Err(problem) = summary.verify_segment(path, is_last && !is_clean) {
            let reason = format!("{} cannot be read: {problem}", path.display());
            match is_lost(&problem) {
                true => summary.log.damage = Some(reason),
                false => summary.log.unread = Some(reason),
            }
        }
        if summary.log.damage.is_some() || summary.log.unread.is_some() {
            break;
        }
    }
    summary
}

impl LogSummary {
    fn add_note(&mut self, text: String) {
        if self.log.notes.len() < MAX_NOTES_PER_LOG {
            self.log.notes.push(text);
        }
    }

    fn verify_segment(&mut self, path: &Path, may_be_torn: bool) -> std::io::Result<()> {
        let mut segment = SegmentFile::open(path)?;
        let name = file_name(path);
        let base = parse_name(&name).map_or(0, |(offset, _)| offset);
        let corruption = |position: u64, reason: &str| Some(format!("corrupt at byte {position} of {name}: {reason}"));
        if self.log.segments == 0 {
            self.log.next_offset = base;
        } else if base < self.log.next_offset {
            self.log.damage = corruption(
                0,
                &format!("the previous segment ends at offset {}", self.log.next_offset),
            );
            return Ok(());
        }
        self.log.segments += 1;
        let mut index = IndexCheck::load(path, base, segment.size());
        while let Some(entry) = segment.next()? {
            match entry {
                Entry::Batch {
                    position,
                    header,
                    bytes,
                } => {
                    if let Err(reason) = self.check_batch(base, &header, &bytes) {
                        self.log.damage = corruption(position, &reason);
                        return Ok(());
                    }
                    index.on_batch(position, header.base_offset);
                    self.log.batches += 1;
                    self.log.bytes += header.size() as u64;
                    self.gaps += u64::from(header.base_offset > self.log.next_offset);
                    self.log.next_offset = header.next_offset();
                    self.epoch = header.leader_epoch;
                }
                Entry::Legacy {
                    position, offset, size, ..
                } => {
                    index.on_batch(position, offset);
                    self.old_messages += 1;
                    self.log.bytes += size;
                    self.log.next_offset = self.log.next_offset.max(offset.saturating_add(1));
                }
                Entry::Invalid {
                    position,
                    reason,
                    is_torn,
                } => match may_be_torn && is_torn {
                    true => self.add_note(format!(
                        "{name}: {reason}: Kafka did not shut down cleanly, and truncates this at its next start"
                    )),
                    false => self.log.damage = corruption(position, &reason),
                },
            }
        }
        if let Some(reason) = index.finish() {
            self.add_note(format!(
                "{} is invalid: {reason}",
                path.with_extension("index").display()
            ));
        }
        self.check_time_index(path, base);
        Ok(())
    }

    fn check_batch(&self, base: i64, header: &BatchHeader, bytes: &bytes::Bytes) -> Result<(), String> {
        verify_crc(bytes, header).map_err(|problem| problem.to_string())?;
        if header.base_offset < self.log.next_offset.max(base) {
            return Err(format!(
                "found offset {}, expected at least {}",
                header.base_offset, self.log.next_offset
            ));
        }
        if header.last_offset_delta < 0 {
            return Err("the batch's last offset is below its first".to_owned());
        }
        if header.leader_epoch < self.epoch {
            return Err(format!("epoch {} follows {}", header.leader_epoch, self.epoch));
        }
        let mut next = header.base_offset;
        for record in Records::new(bytes, MAX_DECOMPRESSED_BYTES).map_err(|problem| problem.to_string())? {
            let record = record.map_err(|problem| problem.to_string())?;
            if !(next..=header.last_offset()).contains(&record.offset) {
                return Err(format!(
                    "a record has offset {}, expected one from {next} to the end of its batch",
                    record.offset
                ));
            }
            next = record.offset + 1;
        }
        Ok(())
    }

    /// An invalid index is only a note, because the broker rebuilds it.
    fn check_time_index(&mut self, segment: &Path, base: i64) {
        let path = segment.with_extension("timeindex");
        if !path.exists() {
            return;
        }
        let end = self.log.next_offset.max(base + 1);
        let check = |bytes: Vec<u8>| {
            let view = TimeIndexView::new(base, trim_padding(&bytes, TIME_ENTRY)).map_err(|it| it.to_string())?;
            view.sanity_check(i64::MAX).map_err(|it| it.to_string())?;
            match view.iter().find(|entry| entry.offset >= end) {
                Some(entry) => Err(format!("offset {} is not in the segment", entry.offset)),
                None => Ok(()),
            }
        };
        if let Err(reason) = read_small_file(&path).and_then(check) {
            self.add_note(format!("{} is invalid: {reason}", path.display()));
        }
    }
}

/// Checks an offset index against its segment as the segment is streamed.
#[derive(Default)]
struct IndexCheck {
    /// Index entries whose batch has not been read yet.
    entries: VecDeque<OffsetEntry>,
    error: Option<String>,
}

impl IndexCheck {
    /// Loads the index of a segment of `size` bytes. A missing index passes the check.
    fn load(segment: &Path, base: i64, size: u64) -> Self {
        let path = segment.with_extension("index");
        if !path.exists() {
            return IndexCheck::default();
        }
        let entries = |bytes: Vec<u8>| {
            let view = OffsetIndexView::new(base, trim_padding(&bytes, OFFSET_ENTRY)).map_err(|it| it.to_string())?;
            view.sanity_check(size).map_err(|it| it.to_string())?;
            Ok(view.iter().collect())
        };
        match read_small_file(&path).and_then(entries) {
            Ok(entries) => IndexCheck { entries, error: None },
            Err(reason) => IndexCheck {
                error: Some(reason),
                ..IndexCheck::default()
            },
        }
    }

    /// Checks the entries up to the batch at `position`. Must be called in file order.
    fn on_batch(&mut self, position: u64, first_offset: i64) {
        while let Some(entry) = self.entries.pop_front_if(|entry| u64::from(entry.position) <= position) {
            if u64::from(entry.position) < position || first_offset > entry.offset {
                self.error.get_or_insert_with(|| mismatch_message(entry));
            }
        }
    }

    /// Returns the first error, after all batches have been read.
    fn finish(mut self) -> Option<String> {
        self.error.or_else(|| self.entries.pop_front().map(mismatch_message))
    }
}

fn mismatch_message(entry: OffsetEntry) -> String {
    format!(
        "the entry for offset {} points to byte {}, which is not its batch",
        entry.offset, entry.position
    )
}

/// Lists a directory, ignoring errors.
fn list_dir(dir: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten();
    entries.filter_map(|entry| Some(entry.ok()?.path()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::compression::Codec;
    use storage::offset_index::OffsetIndexBuilder;
    use storage::record_batch::BatchBuilder;

    /// Writes a segment of three single-record batches. Returns its path and the batch positions.
    fn segment(dir: &Path) -> (PathBuf, Vec<u32>) {
        let path = dir.join("00000000000000000000.log");
        let (mut bytes, mut positions) = (Vec::new(), Vec::new());
        for offset in 0..3 {
            positions.push(bytes.len() as u32);
            let mut builder = BatchBuilder::new(Codec::None).base_offset(offset);
            builder.push(1, None, Some(b"v"), &[]);
            bytes.extend(builder.build());
        }
        fs::write(&path, bytes).unwrap();
        (path, positions)
    }

    fn notes_for_index(path: &Path, entries: &[(i64, u32)]) -> Vec<String> {
        let mut index = OffsetIndexBuilder::new(0);
        for (offset, position) in entries {
            index.push(*offset, *position).unwrap();
        }
        // Zero padding, as Kafka preallocates it.
        fs::write(path.with_extension("index"), [index.encode(), vec![0; 80]].concat()).unwrap();
        let summary = verify_segments(&[path.to_owned()], true);
        assert!(summary.log.damage.is_none() && summary.log.batches == 3, "{summary:?}");
        summary.log.notes
    }

    #[test]
    fn reports_index_entries_that_do_not_point_to_their_batch() {
        let dir = tempfile::tempdir().unwrap();
        let (path, at) = segment(dir.path());
        assert!(notes_for_index(&path, &[(1, at[1]), (2, at[2])]).is_empty());
        assert!(notes_for_index(&path, &[]).is_empty());
        let wrong = |entries: &[(i64, u32)]| notes_for_index(&path, entries).concat();
        assert!(wrong(&[(1, at[1] + 1)]).ends_with(&format!(
            "offset 1 points to byte {}, which is not its batch",
            at[1] + 1
        )));
        assert!(wrong(&[(1, at[2])]).contains("offset 1 points to byte"));
        assert!(wrong(&[(2, at[2] + 1)]).contains("offset 2 points to byte"));
        assert!(wrong(&[(2, 100_000)]).contains("is invalid: "));
    }

    #[test]
    fn oversized_snapshot_is_reported_without_reading_it() {
        let dir = tempfile::tempdir().unwrap();
        let (_, _) = segment(dir.path());
        // A sparse file, which uses no disk space.
        let snapshot = fs::File::create(dir.path().join("00000000000000000003.snapshot")).unwrap();
        snapshot.set_len(MAX_INDEX_BYTES + 1).unwrap();
        let summary = verify_partition(dir.path(), true);
        assert!(summary.log.damage.is_none());
        assert!(
            summary.log.notes.concat().contains("too large for its type"),
            "{:?}",
            summary.log.notes
        );
    }

    #[test]
    fn unlistable_partition_is_not_reported_as_ok() {
        let dir = tempfile::tempdir().unwrap();
        let is_unread = |name| verify_partition(&dir.path().join(name), true).log.unread.is_some();
        assert!(is_unread("t-0"));
        assert!(!is_unread("lost+found"));
    }
}
