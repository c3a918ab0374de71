//! Finds the caught-up time: when the source's high watermarks were last sampled and have since been reached.
//!
//! Last stable offsets would not do. An open transaction hides records that are older than the sample, and these must still find the
//! tombstones that overrule them.

use crate::Share;
use crate::planted::PlantedBug;

/// What a leader has learned about one source partition during its epoch.
#[derive(Debug, Clone, Default)]
pub(crate) struct Progress {
    /// The oldest high watermark that is not reached yet, and a time before it was sampled.
    sample: Option<(i64, i64)>,
    pub(crate) caught_up_ms: Option<i64>,
    /// The first last stable offset that was seen.
    build_until: Option<i64>,
    pub(crate) is_built: bool,
    pub(crate) last_stable: i64,
}

impl Progress {
    /// Notes that all of a share is folded. It was requested at `asked_ms`.
    pub(crate) fn advance(&mut self, share: &Share, asked_ms: i64) {
        let next = share.next.next;
        let end = match PlantedBug::CaughtUpByLastStable.is_planted() {
            true => share.last_stable,
            false => share.high_watermark,
        };
        let samples = self.sample.into_iter().chain([(end, asked_ms)]);
        let reached = samples.clone().filter(|(end, _)| next >= *end).map(|(_, ms)| ms);
        self.caught_up_ms = self.caught_up_ms.max(reached.max());
        self.sample = samples.clone().find(|(end, _)| next < *end);
        self.is_built |= next >= *self.build_until.get_or_insert(share.last_stable);
        self.last_stable = share.last_stable;
    }
}
