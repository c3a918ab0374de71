//! When to retry a forwarded request, and when to give up on its node.

use std::time::{Duration, Instant};

use node::Node;

use super::REQUEST_TIMEOUT;

/// The pause before a request is routed again.
const BACKOFF: Duration = Duration::from_millis(25);
/// With less time, a forwarded write could time out, which would turn a definite failure into an unknown outcome.
const MIN_ATTEMPT_TIME: Duration = Duration::from_secs(1);
/// How long a read waits for a node that has its partitions.
const NO_REPLICA_WAIT: Duration = Duration::from_secs(3);
/// How often to check whether a node that has a request still sends heartbeats.
const LIVENESS_POLL: Duration = Duration::from_millis(200);

/// The retry schedule of one request, for this service and for Redis.
pub(crate) struct Retry {
    started: Instant,
    /// The last time that any node was available for the request.
    last_routable: Instant,
}

impl Retry {
    pub(crate) fn start() -> Self {
        let started = Instant::now();
        Retry {
            started,
            last_routable: started,
        }
    }

    pub(crate) fn time_left(&self) -> Duration {
        REQUEST_TIMEOUT.saturating_sub(self.started.elapsed())
    }

    /// Whether there is no time for another attempt.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.time_left() < MIN_ATTEMPT_TIME
    }

    /// Pauses before the next attempt, or returns false to give up. A write waits for an election; a read that `lacks_replica` gives
    /// up sooner.
    pub(crate) async fn back_off(&mut self, lacks_replica: bool) -> bool {
        if !lacks_replica {
            self.last_routable = Instant::now();
        }
        if self.is_exhausted() || self.last_routable.elapsed() > NO_REPLICA_WAIT {
            return false;
        }
        tokio::time::sleep(BACKOFF).await;
        true
    }
}

/// Waits until another node's heartbeats stop. A frozen node keeps its connections open.
pub(super) async fn wait_for_node_failure(local: &Node, node: i32) -> String {
    loop {
        tokio::time::sleep(LIVENESS_POLL).await;
        if node != local.meta().node_id && !local.is_known_alive(node) {
            return format!("node {node} has stopped responding");
        }
    }
}
