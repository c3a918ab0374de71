//! One mirrored partition: its source leader, and the handling of fetch responses.

use std::time::Duration;

use client::ErrorCode;
use consensus::AppendError;
use kafka_protocol::messages::fetch_response::PartitionData;
use node::Node;
use tokio::time::Instant;

use super::cursor::{Cursor, Fault};
use super::local::LocalPartition;
use super::session::PartitionFetch;

/// After something has failed for the first time; twice that the next time.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(3);

/// The source's leader of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) broker: i32,
    pub(super) leader_epoch: i32,
}

/// A partition that is mirrored.
#[derive(Debug)]
pub(super) struct MirroredPartition {
    pub(super) led: LocalPartition,
    /// With the number of the cursor. They go together: another leader's log is compared first.
    way: Option<(Route, Cursor, u64)>,
    /// Nothing is tried before.
    pub(super) resume: Instant,
    pause: Duration,
    /// It waits until what is appended is committed.
    is_backlogged: bool,
    /// The source has refused the offset, and is to be asked where it begins.
    pub(super) lacks_start: bool,
    pub(super) problem: Option<String>,
    /// That problem cannot pass.
    pub(super) has_diverged: bool,
    /// Where the source's log began and ended when it last answered.
    pub(super) source: std::ops::Range<i64>,
}

impl MirroredPartition {
    pub(super) fn new(led: LocalPartition) -> Self {
        MirroredPartition {
            led,
            way: None,
            resume: Instant::now(),
            pause: FIRST_PAUSE,
            is_backlogged: false,
            lacks_start: false,
            problem: None,
            has_diverged: false,
            source: 0..0,
        }
    }

    pub(super) fn route(&self) -> Option<Route> {
        self.way.as_ref().map(|(route, ..)| *route)
    }

    /// Whether it is known to be a copy of what the source has now.
    pub(super) fn is_compared(&self) -> bool {
        self.way.as_ref().is_some_and(|(_, cursor, _)| cursor.is_compared())
    }

    /// It is fetched from there, by a new cursor with this number.
    pub(super) fn begin(&mut self, node: &Node, route: Route, number: u64, is_unproven: bool) {
        match self
            .led
            .cursor(node, is_unproven)
            .map(|cursor| if is_unproven { cursor.unproven() } else { cursor })
        {
            Ok(cursor) => (self.way, self.lacks_start) = (Some((route, cursor, number)), false),
            Err(problem) => self.fail(problem),
        }
    }

    /// After a pause it begins anew.
    pub(super) fn fail(&mut self, problem: String) {
        (self.way, self.problem, self.lacks_start) = (None, Some(problem), false);
        self.resume = Instant::now() + self.pause;
        self.pause = (self.pause * 2).min(LONGEST_PAUSE);
    }

    fn fault(&mut self, fault: &Fault) {
        self.has_diverged = matches!(fault, Fault::Diverged(_));
        self.fail(fault.to_string());
    }

    /// What its cursor asks for.
    pub(super) fn asked(&self) -> Option<PartitionFetch> {
        self.way.as_ref().map(|(route, cursor, number)| PartitionFetch {
            offset: cursor.offset(),
            leader_epoch: route.leader_epoch,
            cursor: *number,
        })
    }

    /// Whether it can take an answer.
    pub(super) fn is_ready(&mut self) -> bool {
        self.is_backlogged &= self.led.partition.uncommitted_end().is_some();
        !self.is_backlogged && !self.lacks_start
    }

    /// The source begins there.
    pub(super) fn found_start(&mut self, start: i64) {
        self.lacks_start = false;
        if let Some(Err(fault)) = self.way.as_mut().map(|(_, cursor, _)| cursor.refused(start)) {
            self.fault(&fault);
        }
    }

    /// Appends what the source has answered to [`MirroredPartition::asked`]; says how many bytes.
    pub(super) fn take(&mut self, node: &Node, answer: PartitionData) -> u64 {
        let Some((_, cursor, _)) = &mut self.way else { return 0 };
        // The source is still downloading the records from its remote store, or the response was full.
        let is_waiting =
            answer.records.as_ref().is_none_or(|it| it.is_empty()) && cursor.offset() < answer.high_watermark;
        let taken = match ErrorCode(answer.error_code) {
            ErrorCode(0) => {
                let records = answer.records.unwrap_or_default();
                cursor.take(records, answer.high_watermark, || self.led.aborts())
            }
            ErrorCode::OFFSET_OUT_OF_RANGE => {
                self.lacks_start = true;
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
            Ok(batches) => self.led.append(node, batches),
            Err(fault) => {
                self.fault(&fault);
                return 0;
            }
        };
        self.source = answer.log_start_offset..answer.high_watermark;
        match appended {
            Ok(()) if is_waiting => {}
            Ok(()) => (self.problem, self.pause) = (None, FIRST_PAUSE),
            Err(AppendError::Backlog { .. } | AppendError::NotReady) => {
                cursor.back_to(self.led.partition.reader().end_offset());
                self.is_backlogged = true;
            }
            Err(refused) => self.fail(format!("cannot append to the mirror: {refused}")),
        }
        bytes
    }
}
