//! One mirrored partition: its source leader, and the handling of fetch responses.

use std::time::Duration;

use client::ErrorCode;
use consensus::AppendError;
use kafka_protocol::messages::fetch_response::PartitionData;
use node::Node;
use tokio::time::Instant;

use super::cursor::{Cursor, CursorError};
use super::local::LocalPartition;
use super::session::PartitionFetch;

/// Doubles after each consecutive failure.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(3);

/// The source's leader of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SourceLeader {
    pub(super) broker: i32,
    pub(super) leader_epoch: i32,
}

#[derive(Debug)]
pub(super) struct MirroredPartition {
    pub(super) local: LocalPartition,
    /// The source leader, the cursor and the cursor's id. They are replaced together, because a new leader's log must
    /// be compared first.
    state: Option<(SourceLeader, Cursor, u64)>,
    /// The end of the backoff after a failure.
    pub(super) retry_at: Instant,
    backoff: Duration,
    /// Fetching is paused until the appended batches are committed.
    is_backlogged: bool,
    /// The last fetch got OFFSET_OUT_OF_RANGE, so the source's log start offset must be looked up.
    pub(super) needs_log_start: bool,
    pub(super) problem: Option<String>,
    /// Whether `problem` is a permanent divergence from the source.
    pub(super) has_diverged: bool,
    /// The source's log start offset and high watermark, from its last response.
    pub(super) source: std::ops::Range<i64>,
}

impl MirroredPartition {
    pub(super) fn new(local: LocalPartition) -> Self {
        MirroredPartition {
            local,
            state: None,
            retry_at: Instant::now(),
            backoff: INITIAL_BACKOFF,
            is_backlogged: false,
            needs_log_start: false,
            problem: None,
            has_diverged: false,
            source: 0..0,
        }
    }

    pub(super) fn source_leader(&self) -> Option<SourceLeader> {
        self.state.as_ref().map(|(route, ..)| *route)
    }

    /// Whether the local log has been verified against the current source leader.
    pub(super) fn is_verified_against_source(&self) -> bool {
        matches!(&self.state, Some((_, cursor, _)) if cursor.is_verified_against_source())
    }

    /// Starts fetching from `route` with a new cursor.
    pub(super) fn start(&mut self, node: &Node, route: SourceLeader, id: u64, is_unverified: bool) {
        match self.local.cursor_at_log_end(node, is_unverified) {
            Ok(mut cursor) => {
                if is_unverified {
                    cursor = cursor.require_last_batch_match();
                }
                (self.state, self.needs_log_start) = (Some((route, cursor, id)), false);
            }
            Err(problem) => self.fail(problem),
        }
    }

    /// Records an error and drops the cursor. Fetching restarts after a backoff.
    pub(super) fn fail(&mut self, problem: String) {
        (self.state, self.problem, self.needs_log_start) = (None, Some(problem), false);
        self.retry_at = Instant::now() + self.backoff;
        self.backoff = (self.backoff * 2).min(MAX_BACKOFF);
    }

    fn on_cursor_error(&mut self, error: &CursorError) {
        self.has_diverged = matches!(error, CursorError::Diverged(_));
        self.fail(error.to_string());
    }

    pub(super) fn fetch_params(&self) -> Option<PartitionFetch> {
        self.state.as_ref().map(|(route, cursor, id)| PartitionFetch {
            offset: cursor.offset(),
            leader_epoch: route.leader_epoch,
            cursor_id: *id,
        })
    }

    /// Whether the partition can be included in the next fetch.
    pub(super) fn is_ready(&mut self) -> bool {
        self.is_backlogged &= self.local.partition.uncommitted_end().is_some();
        let awaits_deletion = matches!(&self.state, Some((_, it, _)) if self.local.awaits_log_start_advance(it));
        !self.is_backlogged && !self.needs_log_start && !awaits_deletion
    }

    /// Handles the source's log start offset. `open` lists the producers with an open transaction at the source.
    pub(super) fn on_log_start(&mut self, start: i64, open: impl IntoIterator<Item = i64>) {
        self.needs_log_start = false;
        let Some((_, cursor, _)) = &mut self.state else { return };
        match cursor.on_out_of_range(start) {
            Ok(()) => cursor.expect_markers_of(open),
            Err(error) => self.on_cursor_error(&error),
        }
    }

    /// Handles the response to [`MirroredPartition::fetch_params`]. Returns the number of bytes appended.
    pub(super) fn on_response(&mut self, node: &Node, data: PartitionData) -> u64 {
        let Some((_, cursor, _)) = &mut self.state else {
            return 0;
        };
        // The source is still downloading the records from its remote store, or the response was full.
        let is_waiting = data.records.as_ref().is_none_or(|it| it.is_empty()) && cursor.offset() < data.high_watermark;
        let taken = match ErrorCode(data.error_code) {
            ErrorCode(0) => {
                let records = data.records.unwrap_or_default();
                cursor.advance(records, data.high_watermark, || self.local.abort_markers())
            }
            ErrorCode::OFFSET_OUT_OF_RANGE => {
                self.needs_log_start = true;
                return 0;
            }
            code @ ErrorCode::KAFKA_STORAGE_ERROR => {
                self.fail(format!(
                    "the source responded with {code}: it cannot read its disk or its remote store"
                ));
                return 0;
            }
            code => {
                self.fail(format!("the source responded with {code}"));
                return 0;
            }
        };
        let (bytes, appended) = match taken {
            // The batches are fetched again after `Copier::sync_log_starts` has deleted the records.
            Ok(_) if self.local.awaits_log_start_advance(cursor) => (0, Err(AppendError::NotReady)),
            Ok(batches) => self.local.append(node, batches),
            Err(fault) => {
                self.on_cursor_error(&fault);
                return 0;
            }
        };
        self.source = data.log_start_offset..data.high_watermark;
        match appended {
            Ok(()) if is_waiting => {}
            Ok(()) => (self.problem, self.backoff) = (None, INITIAL_BACKOFF),
            Err(AppendError::Backlog { .. } | AppendError::NotReady) => {
                cursor.rewind(self.local.partition.reader().end_offset());
                self.is_backlogged = true;
            }
            Err(refused) => self.fail(format!("cannot append to the mirror: {refused}")),
        }
        bytes
    }
}

#[cfg(test)]
mod tests;
