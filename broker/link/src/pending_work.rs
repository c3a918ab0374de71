//! Lists a link's pending work for the watchdog. Error texts stay in the link's status, which needs more permissions than health.

use std::sync::atomic::Ordering::Relaxed;

use node::watchdog::{Pending, Work};

use crate::links::Link;

const COPY: Work = link_stall_work("link LINK is not copying records");
const RECONCILE_ROUND: Work = link_stall_work("link LINK cannot synchronize with its source");
const TOPIC_SYNC: Work = link_stall_work("link LINK cannot keep the topic the same as at the source");
const GROUP_OFFSET_SYNC: Work = link_stall_work("link LINK cannot copy group offsets");

/// A round over many topics and groups, with the pause after it, may take this long.
const MAX_ROUND_MS: u64 = 120_000;
/// The grace period for a failed reconciler step. One that fails once, for example during an election, succeeds in the
/// next round.
const FAILED_STEP_GRACE_MS: u64 = crate::reconciler::INTERVAL.as_millis() as u64;
/// The assumed size of a large batch, for estimating how long `max.rate` makes the copier pause after one.
const BATCH_BYTES: u64 = 1 << 20;

const fn link_stall_work(symptom: &'static str) -> Work {
    Work {
        kind: "link_stalled",
        symptom,
        advice: "run `weir link status LINK` for the cause",
    }
}

impl Link {
    pub(crate) fn pending_work(&self) -> Vec<Pending> {
        let (report, mut all) = (self.report(), Vec::new());
        let mut add = |mut pending: Pending, topic: Option<&String>| {
            (pending.task.link, pending.task.topic) = (Some(self.definition.name.clone()), topic.cloned());
            all.push(pending);
        };
        for (topic, progress) in &report.topics {
            for &(index, end, is_failing) in &progress.unfinished {
                let pending = COPY.at(end).of(topic, index);
                let pending = match self.definition.max_rate {
                    _ if is_failing => pending.failing(),
                    Some(rate) => pending
                        .after(BATCH_BYTES * 1000 / rate.max(1))
                        .queued(self.copied_bytes.load(Relaxed)),
                    None => pending.queued(self.copied_bytes.load(Relaxed)),
                };
                add(pending, Some(topic));
            }
        }
        let survey = report
            .survey
            .or_else(|| self.relayed.lock().clone())
            .unwrap_or_default();
        if survey.failure.is_some() || survey.age_ms > MAX_ROUND_MS {
            add(RECONCILE_ROUND.at(0).failing(), None);
        }
        if survey.has_failed_groups {
            add(GROUP_OFFSET_SYNC.at(0).after(FAILED_STEP_GRACE_MS).failing(), None);
        }
        for (topic, _) in survey.topics.iter().filter(|(_, it)| it.problem.is_some()) {
            add(TOPIC_SYNC.at(0).after(FAILED_STEP_GRACE_MS).failing(), Some(topic));
        }
        all
    }
}
