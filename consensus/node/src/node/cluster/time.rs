//! Tells the [cluster clock](crate::base::clock::cluster) which nodes count, and reports a wrong system clock.

use std::collections::BTreeSet;

use crate::base::clock::agreement::Members;
use crate::node::Node;

const SKEW_REPORT_THRESHOLD_S: u64 = 3;

impl Node {
    /// How far this node's system clock is ahead of the cluster time. 0 on a single broker, and while no time is agreed.
    pub fn clock_skew_ms(&self) -> i64 {
        self.cluster_clock.skew_ms()
    }

    /// A warning for the operator if the clock is skewed or no cluster time is agreed.
    pub fn clock_problem(&self) -> Option<String> {
        if self.clock().agreed_wall_ms().is_none() {
            let problem = "no majority of the nodes agrees on the time, so expiry and compaction are paused; check NTP, and that \
                all nodes are running";
            return self.cluster_clock.is_startup_wait_over().then(|| problem.to_owned());
        }
        let skew_ms = self.clock_skew_ms();
        let seconds = skew_ms.unsigned_abs() / 1_000;
        let side = if skew_ms > 0 { "ahead of" } else { "behind" };
        (seconds >= SKEW_REPORT_THRESHOLD_S).then(|| {
            format!("the system clock is {seconds} s {side} the cluster time, which is used instead; check NTP")
        })
    }

    /// Called at startup, before any report arrives, and then each second.
    pub(crate) fn update_cluster_time(&self) {
        let (image, voters) = (self.image(), self.metadata_voters());
        let others = |with_fenced: bool| -> BTreeSet<i32> {
            let brokers = image.brokers().filter(|it| with_fenced || !it.fenced);
            let ids = brokers.map(|it| it.id).chain(voters.iter().copied());
            ids.filter(|id| *id != self.meta.node_id).collect()
        };
        let connected = self.peers.connected();
        let is_silent = |id: &i32| !self.is_alive(*id) || !connected.contains(id);
        self.cluster_clock.set_members(Members {
            active: others(false),
            // A node that has just joined does not know the others yet.
            has_unreachable: others(true).iter().any(is_silent) || image.broker(self.meta.node_id).is_none(),
        });
        // Sample the clock, so that retention detects a jump before its first check.
        self.segments.expiry_clock_ms();
        // Without a controller, other messages name the cause.
        if self.is_metadata_confirmed()
            && let Some(problem) = self.clock_problem()
            && self.allow_log("checking the clock", &"").is_some()
        {
            tracing::warn!("{problem}");
        }
    }
}
