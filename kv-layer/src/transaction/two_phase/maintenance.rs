//! Periodic work that recovers from lost messages and failed nodes.

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::future::join_all;
use storage::journal::GroupId;

use crate::rpc::{REQUEST_TIMEOUT_MS, Request, Response};
use crate::table::{Cluster, DECISIONS, Participant, PreparedPart};

/// Between two looks at terms, holds and decisions, in milliseconds.
const TEND_MS: u64 = 200;
/// Of a hold that is so old it is asked whether it is needed.
pub(super) const OLD_MS: u64 = 300;
/// Between two questions how far logs may be cleaned.
const CLEAN_MS: u64 = 1_000;

impl Cluster {
    pub(crate) fn start_maintenance(self: &Arc<Self>) {
        self.every(TEND_MS, |cluster| async move { cluster.maintain_participants() });
        self.every(TEND_MS, |cluster| async move { cluster.ask_for_old_holds().await });
        self.every(TEND_MS, |cluster| async move { _ = cluster.sweep().await });
        self.every(CLEAN_MS, |cluster| async move { cluster.let_clean().await });
    }

    fn every<F: Future<Output = ()> + Send + 'static>(self: &Arc<Self>, ms: u64, work: fn(Arc<Self>) -> F) {
        let (cluster, network) = (Arc::downgrade(self), self.network.clone());
        self.network.spawn(Box::pin(async move {
            while let Some(cluster) = cluster.upgrade() {
                work(cluster).await;
                network.pause(ms).await;
            }
        }));
    }

    /// Those that have to do with transactions.
    fn participants_in_use(&self) -> Vec<Arc<Participant>> {
        match self.is_in_use() {
            true => self.participants.lock().values().cloned().collect(),
            false => Vec::new(),
        }
    }

    /// Begins and ends terms before anybody asks, and forgets replicas that are gone.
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

    async fn ask_for_old_holds(self: &Arc<Self>) {
        let (now_ms, mut asking) = (self.now_ms(), Vec::new());
        for participant in self.participants_in_use() {
            for held in participant.held(|held| held.since_ms + OLD_MS <= now_ms) {
                asking.push(self.ask_for(participant.clone(), held));
            }
        }
        join_all(asking).await;
    }

    async fn ask_for(self: &Arc<Self>, participant: Arc<Participant>, held: Arc<PreparedPart>) {
        let request = Request::IsNeeded(participant.partition.id.into(), held.mark);
        match self.ask_leader(DECISIONS, &request).await {
            Ok(Response::Is(false)) => _ = participant.let_go(held.mark),
            answer if held.since_ms + REQUEST_TIMEOUT_MS <= self.now_ms() => {
                let why = answer.err().map(|error| format!(": {error}")).unwrap_or_default();
                let reason = format!(
                    "rows of {} are locked by a stalled transaction{why}",
                    participant.partition
                );
                held.hold.is_stuck(&model::Error::Unavailable(reason));
            }
            _ => {}
        }
    }

    /// Lets the cleaner have what no fence will look at. Rows that are decided on after the question lie above what was committed before it.
    async fn let_clean(self: &Arc<Self>) {
        let mut behind = Vec::new();
        for participant in self.participants_in_use() {
            let end = participant.partition.reader().high_watermark().offset;
            if participant.partition.uncleaned_from() != end {
                behind.push((participant, end));
            }
        }
        if behind.is_empty() {
            return;
        }
        let Ok(Response::Standing(standing)) = self.ask_leader(DECISIONS, &Request::Standing).await else {
            return;
        };
        let mut first: HashMap<GroupId, i64> = HashMap::new();
        for (id, from) in standing {
            let first = first.entry(id.into()).or_insert(from);
            *first = from.min(*first);
        }
        for (participant, end) in behind {
            participant.let_clean(first.get(&participant.partition.id).map_or(end, |from| end.min(*from)));
        }
    }
}
