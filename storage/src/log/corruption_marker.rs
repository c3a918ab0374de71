//! A file beside the segments that records corruption found at run time. Startup reads only above the synced mark and would miss
//! it, and a repair could only discard what is appended after it.

use std::io;

use super::error::{Corruption, LogError};
use super::files::{DAMAGE, LogFiles, parse_name};
use super::reader::LogPosition;

impl LogFiles {
    /// Durably writes the corruption marker.
    pub(super) fn write_corruption_marker(&self, damage: &Corruption, end: LogPosition) -> io::Result<()> {
        let (segment_base, position, offset) = (end.segment_base, end.position, end.offset);
        // The format has one field per line.
        let reason = damage.reason.replace('\n', " ");
        let content =
            format!("segment={segment_base:020}.log\nposition={position}\noffset={offset}\nreason={reason}\n");
        self.put_in_place(&self.dir.join(DAMAGE), content.as_bytes())?;
        self.disk.sync_dir(&self.dir)
    }

    /// Returns the recorded corruption and the end of the valid batches, or `None` if the marker is missing or
    /// malformed.
    pub(super) fn read_corruption_marker(&self) -> Result<Option<(Corruption, LogPosition)>, LogError> {
        let content = self.read_rebuildable_file(&self.dir.join(DAMAGE))?;
        Ok(content.and_then(|content| self.parse_marker(content)))
    }

    fn parse_marker(&self, content: Vec<u8>) -> Option<(Corruption, LogPosition)> {
        let text = String::from_utf8(content).ok()?;
        let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
        let segment = value("segment")?;
        let (segment_base, _) = parse_name(segment)?;
        let end = LogPosition {
            offset: value("offset")?.parse().ok()?,
            segment_base,
            position: value("position")?.parse().ok()?,
        };
        let damage = Corruption::new(
            &self.dir.join(segment),
            end.position,
            end.offset,
            value("reason")?.to_string(),
        );
        Some((damage, end))
    }
}
