//! A node's periodic work on [tie-breakers](crate::metadata::image::Image::tie_breaker).
//!
//! A tie-breaker must be able to win an election, since it may be the only survivor with the last committed records. It leads only
//! until a listed replica has caught up.

use crate::metadata::decide::maintain_tie_breakers;
use crate::node::Node;

impl Node {
    /// As the controller: see [`maintain_tie_breakers`].
    pub fn maintain_tie_breakers(&self, internal: &[&str]) {
        if self.is_controller() {
            self.propose_or_warn("placing tie-breakers", |image| maintain_tie_breakers(image, internal));
        }
    }

    /// Hands the partitions that this node leads as a tie-breaker to listed replicas. Called on every tick.
    pub(super) fn hand_back_leaderships(&self) {
        let image = self.image();
        if !image.has_any_tie_breakers() {
            return;
        }
        let (topics, now_ms) = (self.hosted.topics.load_full(), self.context.clock.monotonic_ms());
        let led = topics.partitions().filter(|it| it.established_epoch().is_some());
        for partition in led.filter(|it| image.is_unlisted(it.id, self.meta.node_id)) {
            let Some(known) = image.partition(partition.id) else {
                continue;
            };
            // A node with stale metadata would transfer the leadership again.
            let may_lead = |id: &i32| {
                let is_fenced = image.broker(*id).is_none_or(|it| it.fenced);
                !is_fenced && !self.has_stopped(*id) && !self.cannot_catch_up(*id)
            };
            let mut listed = image.listed_replicas(partition.id, known).into_owned();
            listed.retain(may_lead);
            partition.hand_back_leadership(listed, now_ms);
        }
    }
}
