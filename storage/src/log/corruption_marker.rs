//! A file beside the segments that records corruption found at run time. Startup reads only above the synced mark and would miss
//! it, and a repair could only discard what is appended after it.

use std::io;

use super::error::{Corruption, LogError};
use super::files::{DAMAGE, LogFiles, parse_name};
use super::reader::LogPosition;

impl LogFiles {
    /// Writes the note, durably.
    pub(super) fn note_damage(&self, damage: &Corruption, end: LogPosition) -> io::Result<()> {
        let Corruption { reason, .. } = damage;
        let LogPosition {
            offset,
            segment_base,
            position,
        } = end;
        // One line each: what a person reads comes last.
        let reason = reason.replace('\n', " ");
        let content =
            format!("segment={segment_base:020}.log\nposition={position}\noffset={offset}\nreason={reason}\n");
        self.put_in_place(&self.dir.join(DAMAGE), content.as_bytes())?;
        self.disk.sync_dir(&self.dir)
    }

    /// What a note says, and where the good batches end; `None` where there is none, or none that makes sense.
    pub(super) fn noted_damage(&self) -> Result<Option<(Corruption, LogPosition)>, LogError> {
        let content = self.read_derived(&self.dir.join(DAMAGE))?;
        Ok(content.and_then(|content| self.parse_note(content)))
    }

    fn parse_note(&self, content: Vec<u8>) -> Option<(Corruption, LogPosition)> {
        let text = String::from_utf8(content).ok()?;
        let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
        let segment = value("segment")?;
        let (segment_base, _) = parse_name(segment)?;
        let end = LogPosition {
            offset: value("offset")?.parse().ok()?,
            segment_base,
            position: value("position")?.parse().ok()?,
        };
        let damage = Corruption {
            file: self.dir.join(segment).display().to_string(),
            position: end.position,
            offset: end.offset,
            reason: value("reason")?.to_string(),
        };
        Some((damage, end))
    }
}
