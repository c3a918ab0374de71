//! Detects clients that keep producing to or fetching from this broker after being told that another one leads.
//!
//! librdkafka can end up at a broker that it does not take for the leader itself, when answers name two leaders within a moment
//! (its issue 4976). It then stays there for as long as every answer names the true leader. So a connection that is refused on and
//! on is told once that nobody leads: the client lets go of its broker, and follows the next answer.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use storage::journal::GroupId;
use uuid::Uuid;

use super::MAX_NOTED;

/// Who is refused for so long has not only had requests on their way.
const STUBBORN: Duration = Duration::from_secs(1);
/// Who is not refused for so long has gone on.
const FORGOTTEN: Duration = Duration::from_secs(5);

/// The partitions for which a connection was redirected to another broker.
#[derive(Debug, Default)]
pub struct MisdirectedRequests(Mutex<BTreeMap<GroupId, Refusals>>);

#[derive(Debug)]
struct Refusals {
    /// The leader's.
    epoch: i32,
    first: Instant,
    last: Instant,
}

impl MisdirectedRequests {
    /// A request was refused, for another broker leads in this epoch. Whether that has gone on for long.
    pub fn note(&self, partition: GroupId, epoch: i32, now: Instant) -> bool {
        let mut all = self.refusals();
        if all.len() >= MAX_NOTED && !all.contains_key(&partition) {
            all.clear();
        }
        let going_on = all
            .get(&partition)
            .filter(|it| it.epoch == epoch && now < it.last + FORGOTTEN);
        let first = going_on.map_or(now, |it| it.first);
        all.insert(
            partition,
            Refusals {
                epoch,
                first,
                last: now,
            },
        );
        now >= first + STUBBORN
    }

    /// The partitions of a topic of which the client is to be told now that nobody leads them.
    pub fn take(&self, topic_id: Uuid, now: Instant) -> Vec<i32> {
        let of_topic = |partition| GroupId { topic_id, partition };
        let mut all = self.refusals();
        let long = all.extract_if(of_topic(0)..=of_topic(i32::MAX), |_, it| it.last >= it.first + STUBBORN);
        let going_on = long.filter(|(_, it)| now < it.last + FORGOTTEN);
        going_on.map(|(id, _)| id.partition).collect()
    }

    fn refusals(&self) -> MutexGuard<'_, BTreeMap<GroupId, Refusals>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What is taken at this time, after refusals at those. The epoch changes at ten seconds.
    fn taken(refused_ms: &[u64], at_ms: u64) -> Vec<i32> {
        let (astray, begun, topic_id) = (MisdirectedRequests::default(), Instant::now(), Uuid::from_u128(7));
        let at = |ms| begun + Duration::from_millis(ms);
        for ms in refused_ms {
            astray.note(GroupId { topic_id, partition: 3 }, (*ms >= 10_000).into(), at(*ms));
        }
        assert_eq!(astray.take(Uuid::from_u128(8), at(at_ms)), [0; 0]);
        let taken = astray.take(topic_id, at(at_ms));
        assert_eq!(astray.take(topic_id, at(at_ms)), [0; 0], "it is told once");
        taken
    }

    #[test]
    fn only_who_is_refused_on_and_on_is_told() {
        assert_eq!(taken(&[0, 500, 1_000], 1_000), [3]);
        assert_eq!(taken(&[0, 1, 2, 900], 2_000), [0; 0], "they were on their way");
        assert_eq!(
            taken(&[0, 6_000], 6_000),
            [0; 0],
            "it has come back after another election"
        );
        assert_eq!(taken(&[8_000, 10_000], 10_000), [0; 0], "another leads by now");
        assert_eq!(taken(&[0, 1_000], 7_000), [0; 0], "it has found its way");
    }
}
