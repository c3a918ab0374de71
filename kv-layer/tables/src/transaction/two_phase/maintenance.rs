//! Periodic work that recovers from lost messages and failed nodes.

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::future::join_all;
use storage::journal::GroupId;

use crate::rpc::{REQUEST_TIMEOUT_MS, Request, Response};
use crate::table::{Cluster, DECISION_LOG_PARTITION, Participant, PreparedPart};

/// How often terms, locks and decisions are checked.
const INTERVAL_MS: u64 = 200;
/// After this time, a participant asks the coordinator whether a lock is still needed.
pub(super) const STALE_LOCK_MS: u64 = 300;
/// How often the coordinator is asked how far logs may be compacted.
const COMPACTION_CHECK_MS: u64 = 1_000;

impl Cluster {
    pub(crate) fn start_maintenance(self: &Arc<Self>) {
        self.spawn_periodic(INTERVAL_MS, |cluster| async move { cluster.maintain_participants() });
        self.spawn_periodic(INTERVAL_MS, |cluster| async move { cluster.check_stale_locks().await });
        self.spawn_periodic(INTERVAL_MS, |cluster| async move {
            _ = cluster.complete_orphaned_decisions().await
        });
        self.spawn_periodic(COMPACTION_CHECK_MS, |cluster| async move {
            cluster.allow_compaction().await
        });
    }

    fn spawn_periodic<F: Future<Output = ()> + Send + 'static>(self: &Arc<Self>, ms: u64, work: fn(Arc<Self>) -> F) {
        let (cluster, network) = (Arc::downgrade(self), self.network.clone());
        self.network.spawn(Box::pin(async move {
            while let Some(cluster) = cluster.upgrade() {
                work(cluster).await;
                network.pause(ms).await;
            }
        }));
    }

    /// All participants if two-phase commit is enabled, or else none.
    fn participants_in_use(&self) -> Vec<Arc<Participant>> {
        match self.is_two_phase_enabled() {
            true => self.participants.lock().values().cloned().collect(),
            false => Vec::new(),
        }
    }

    /// Starts and ends terms without waiting for a request, and drops the participants of removed replicas.
    fn maintain_participants(&self) {
        self.participants_in_use()
            .iter()
            .for_each(|participant| _ = participant.term());
        self.participants.lock().retain(|(id, _), participant| {
            let stays = self
                .partition(*id)
                .is_ok_and(|now| Arc::ptr_eq(&now, &participant.partition));
            if !stays {
                participant.end_term();
            }
            stays
        });
    }

    async fn check_stale_locks(self: &Arc<Self>) {
        let (now_ms, mut checks) = (self.now_ms(), Vec::new());
        for participant in self.participants_in_use() {
            for part in participant.find_prepared_parts(|part| part.since_ms + STALE_LOCK_MS <= now_ms) {
                checks.push(self.release_lock_if_unneeded(participant.clone(), part));
            }
        }
        join_all(checks).await;
    }

    async fn release_lock_if_unneeded(self: &Arc<Self>, participant: Arc<Participant>, part: Arc<PreparedPart>) {
        let request = Request::IsNeeded(participant.partition.id.into(), part.txn_id);
        match self.call_leader(DECISION_LOG_PARTITION, &request).await {
            Ok(Response::Is(false)) => _ = participant.release(part.txn_id),
            response if part.since_ms + REQUEST_TIMEOUT_MS <= self.now_ms() => {
                let why = response.err().map(|error| format!(": {error}")).unwrap_or_default();
                let reason = format!(
                    "rows of {} are locked by a stalled transaction{why}",
                    participant.partition
                );
                part.lock.set_stalled(&model::Error::Unavailable(reason));
            }
            _ => {}
        }
    }

    /// Allows compaction of the ranges that no fence will search. The high watermarks are read before the coordinator
    /// is asked, so the rows of any decision made after its response are above them.
    async fn allow_compaction(self: &Arc<Self>) {
        let mut lagging = Vec::new();
        for participant in self.participants_in_use() {
            let end = participant.partition.reader().high_watermark().offset;
            if participant.partition.uncleaned_from() != end {
                lagging.push((participant, end));
            }
        }
        if lagging.is_empty() {
            return;
        }
        let Ok(Response::Standing(pending)) = self.call_leader(DECISION_LOG_PARTITION, &Request::Standing).await else {
            return;
        };
        let mut first: HashMap<GroupId, i64> = HashMap::new();
        for (id, from) in pending {
            let first = first.entry(id.into()).or_insert(from);
            *first = from.min(*first);
        }
        for (participant, end) in lagging {
            participant.allow_compaction(first.get(&participant.partition.id).map_or(end, |from| end.min(*from)));
        }
    }
}
