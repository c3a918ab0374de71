//! Detects clients that keep producing to or fetching from this broker after being told that another one leads.
//!
//! librdkafka can get stuck on a non-leader if responses name two leaders in quick succession (its issue 4976), and
//! stays there while all further responses name the true leader. So a connection that is rejected repeatedly is told
//! once that there is no leader. The client then drops its broker and follows the next response.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use storage::journal::GroupId;
use uuid::Uuid;

use super::MAX_TRACKED_PARTITIONS;

/// Rejections that last this long cannot be explained by requests already in flight.
const STUCK_AFTER: Duration = Duration::from_secs(1);
/// A client with no rejection for this long has moved to the leader.
const FORGET_AFTER: Duration = Duration::from_secs(5);

/// The partitions for which a connection was redirected to another broker.
#[derive(Debug, Default)]
pub struct MisdirectedRequests(Mutex<BTreeMap<GroupId, Rejections>>);

#[derive(Debug)]
struct Rejections {
    leader_epoch: i32,
    first: Instant,
    last: Instant,
}

impl MisdirectedRequests {
    /// Records a rejection because another broker leads in `epoch`. Returns whether the client appears stuck.
    pub fn note(&self, partition: GroupId, leader_epoch: i32, now: Instant) -> bool {
        let mut rejections = self.rejections();
        if rejections.len() >= MAX_TRACKED_PARTITIONS && !rejections.contains_key(&partition) {
            rejections.clear();
        }
        let ongoing = rejections
            .get(&partition)
            .filter(|it| it.leader_epoch == leader_epoch && now < it.last + FORGET_AFTER);
        let first = ongoing.map_or(now, |it| it.first);
        rejections.insert(
            partition,
            Rejections {
                leader_epoch,
                first,
                last: now,
            },
        );
        now >= first + STUCK_AFTER
    }

    /// Takes the topic's partitions that must now be reported to this client as leaderless.
    pub fn take(&self, topic_id: Uuid, now: Instant) -> Vec<i32> {
        let of_topic = |partition| GroupId { topic_id, partition };
        let mut rejections = self.rejections();
        let stuck = rejections.extract_if(of_topic(0)..=of_topic(i32::MAX), |_, it| {
            it.last >= it.first + STUCK_AFTER
        });
        let ongoing = stuck.filter(|(_, it)| now < it.last + FORGET_AFTER);
        ongoing.map(|(id, _)| id.partition).collect()
    }

    fn rejections(&self) -> MutexGuard<'_, BTreeMap<GroupId, Rejections>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The stuck partitions at `at_ms`, after rejections at `refused_ms`. The epoch changes at ten seconds.
    fn stuck_partitions(refused_ms: &[u64], at_ms: u64) -> Vec<i32> {
        let (misdirected, start, topic_id) = (MisdirectedRequests::default(), Instant::now(), Uuid::from_u128(7));
        let at = |ms| start + Duration::from_millis(ms);
        for ms in refused_ms {
            misdirected.note(GroupId { topic_id, partition: 3 }, (*ms >= 10_000).into(), at(*ms));
        }
        assert_eq!(misdirected.take(Uuid::from_u128(8), at(at_ms)), [0; 0]);
        let taken = misdirected.take(topic_id, at(at_ms));
        assert_eq!(misdirected.take(topic_id, at(at_ms)), [0; 0], "reported only once");
        taken
    }

    #[test]
    fn reports_only_persistently_rejected_partitions() {
        assert_eq!(stuck_partitions(&[0, 500, 1_000], 1_000), [3]);
        assert_eq!(
            stuck_partitions(&[0, 1, 2, 900], 2_000),
            [0; 0],
            "the requests were in flight"
        );
        assert_eq!(
            stuck_partitions(&[0, 6_000], 6_000),
            [0; 0],
            "the client returned after another election"
        );
        assert_eq!(
            stuck_partitions(&[8_000, 10_000], 10_000),
            [0; 0],
            "the leader has changed"
        );
        assert_eq!(
            stuck_partitions(&[0, 1_000], 7_000),
            [0; 0],
            "the client found the leader"
        );
    }
}
