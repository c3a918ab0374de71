//! Tracks the caught-up time: the time of the latest sample of the source's high watermarks that the view has since
//! reached.
//!
//! Last stable offsets are not enough. An open transaction hides records older than the sample, and the tombstones that
//! supersede them must still exist when they arrive.

use crate::Share;

/// What a leader has learned about one source partition during its epoch.
#[derive(Debug, Clone, Default)]
pub(crate) struct Progress {
    /// The oldest sampled high watermark not yet reached, and the time at which it was requested.
    sample: Option<(i64, i64)>,
    pub(crate) caught_up_ms: Option<i64>,
    /// The source's last stable offset when this leader first saw it. The initial build ends there.
    build_until: Option<i64>,
    pub(crate) is_built: bool,
    pub(crate) last_stable: i64,
}

impl Progress {
    /// Records that a share was applied completely.
    pub(crate) fn advance(&mut self, share: &Share, requested_ms: i64) {
        let next = share.next.next;
        let samples = self.sample.into_iter().chain([(share.high_watermark, requested_ms)]);
        let reached = samples.clone().filter(|(end, _)| next >= *end).map(|(_, ms)| ms);
        self.caught_up_ms = self.caught_up_ms.max(reached.max());
        self.sample = samples.clone().find(|(end, _)| next < *end);
        self.is_built |= next >= *self.build_until.get_or_insert(share.last_stable);
        self.last_stable = share.last_stable;
    }
}
