//! The leader applies `retention.*` to a tiered log by committing a log start offset, as DeleteRecords does. The next manifest omits
//! what lies below, and each replica removes its own segments.

use storage::log::LogError;
use storage::planted::Bug;
use tiered_storage::{Extent, Pointer, Retention};

use super::TaskError;
use super::leader::Task;

/// Limits the number of steps in which an idle log expires. Each step leaves two entries in the journal until the next
/// segment is removed.
const MAX_IDLE_EXPIRY_STEPS: i64 = 256;

impl Task<'_> {
    pub(super) async fn apply_retention(&mut self) -> Result<(), TaskError> {
        let Some(pointer) = self.partition.remote_pointer() else {
            return Ok(());
        };
        // If there is a gap between the remote log and the local one, commit the log start offset after the gap.
        self.commit_start_offset(self.partition.log_start_offset()).await?;
        let config = self.partition.settings().log.clone();
        let (now_ms, log_end) = (self.now_ms(), self.partition.reader().end_offset());
        let step_ms = config.retention_ms.max(0) / MAX_IDLE_EXPIRY_STEPS;
        let is_too_soon = |(expired_ms, end)| end == log_end && now_ms < expired_ms + step_ms as u64;
        if !config.delete || (config.retention_ms < 0 && config.retention_bytes < 0) {
            return Ok(());
        }
        let retention = Retention {
            oldest_ms: match config.retention_ms {
                _ if self.leader.expired.is_some_and(is_too_soon) => i64::MIN,
                ms if ms < 0 => i64::MIN,
                ms => self
                    .node
                    .segments
                    .expiry_clock_ms()
                    .map_or(i64::MIN, |it| it.saturating_sub(ms)),
            },
            max_bytes: u64::try_from(config.retention_bytes).unwrap_or(u64::MAX),
        };
        let (local, bytes) = self.local_only_extents(&pointer)?;
        let expired = retention.expired_below(
            self.node.remote_reader(),
            (self.partition.id, &pointer),
            (&local, bytes),
        );
        let Some(start) = expired.await?.filter(|start| *start > self.committed_start()) else {
            return Ok(());
        };
        if self.confirm_settings().await && self.partition.settings().log == config {
            self.commit_start_offset(start).await?;
            self.leader.expired = Some((now_ms, log_end));
            tracing::info!(partition = %self.partition, log_start_offset = start, "expired records of a tiered log");
        }
        Ok(())
    }

    /// Returns the committed local segments after the remote log's end, and the size of the local log after that
    /// offset, including uncommitted data.
    fn local_only_extents(&self, pointer: &Pointer) -> Result<(Vec<Extent>, u64), LogError> {
        let (reader, from) = (self.partition.reader(), pointer.end());
        let (segments, log_end, committed) = (reader.segments(), reader.end(), reader.committed());
        let (mut extents, mut total) = (Vec::new(), 0);
        for (index, segment) in segments.iter().enumerate() {
            let start = segment.base_offset();
            let end = segments
                .get(index + 1)
                .map_or(log_end.offset, |next| next.base_offset());
            let bytes = match () {
                () if start >= from || Bug::RemoteSizeCountedTwice.is_planted() => segment.size(),
                () if end <= from => 0,
                () => {
                    let rest = reader.read_for_replica(from)?;
                    let rest = rest.filter(|it| std::sync::Arc::ptr_eq(&it.file, segment.file()));
                    rest.map_or(0, |it| segment.size().saturating_sub(it.position))
                }
            };
            total += bytes;
            if end > from.max(start) && end <= committed {
                let newest = segment.newest(reader.files())?.map(|(timestamp, _)| timestamp);
                extents.push(Extent {
                    end,
                    bytes,
                    // Records without timestamps get the time of their upload.
                    newest_ms: newest.filter(|it| *it >= 0).unwrap_or(i64::MAX),
                    ..Extent::empty_at(start)
                });
            }
        }
        Ok((extents, total))
    }

    pub(super) async fn commit_start_offset(&self, offset: i64) -> Result<(), TaskError> {
        if offset > self.committed_start() {
            self.propose(|replica| replica.propose_start(offset)).await?;
        }
        while offset > self.committed_start() {
            self.sleep_and_check_leading().await?;
        }
        Ok(())
    }
}
