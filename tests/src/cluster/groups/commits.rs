//! Members' offset commits, timely or delayed, and checks of how the coordinator handles them.
//!
//! A commit is assigned an increasing offset when it reaches a coordinator, so offsets increase in log order,
//! regardless of the sender.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use weir_coordinator::group::Response;

use super::ownership::LogicalTime;
use super::protocol::{Protocol, Unit};
use super::wire::{OnTimeout, offsets_partition};
use super::{Handler, SUBSCRIBED, Stage};
use crate::cluster::handler::result_of;
use crate::cluster::offsets;
use crate::simulation::Broken;

const REJECTS_STALE_EPOCH: &str = "a commit with a stale epoch is refused";
const DURABLE: &str = "a member's acknowledged offset persists until the next commit";
/// The first OffsetCommit version with member epochs.
const VERSION: i16 = 9;

/// A member's offset commit.
pub(super) struct Commit {
    pub(super) protocol: &'static dyn Protocol,
    pub(super) member: Rc<str>,
    pub(super) epoch: i32,
    pub(super) unit: Unit,
    /// When the partition was assigned to the member.
    pub(super) held_since: LogicalTime,
}

/// A group, a topic, and the index of a partition.
type Key = (&'static str, &'static str, i32);

#[derive(Debug, Default)]
struct Offsets {
    /// The offsets that OffsetFetch may return.
    sent: BTreeSet<i64>,
    /// The highest offset acknowledged or fetched so far.
    floor: Option<i64>,
}

#[derive(Debug, Default)]
pub(super) struct Commits(BTreeMap<Key, Offsets>);

impl Commits {
    /// Whether the group has committed an offset since the ledger issued sequence number `number`.
    pub(super) fn has_commit_after(&self, protocol: &dyn Protocol, number: u64) -> bool {
        let mut own = self.0.iter().filter(|((group, ..), _)| *group == protocol.group());
        own.any(|(_, offsets)| offsets.floor > Some(number as i64))
    }

    fn entry(&mut self, key: Key) -> &mut Offsets {
        self.0.entry(key).or_default()
    }

    /// Checks a fetched offset against `floor`, the lower bound when the request was sent.
    fn check_fetched(&mut self, key: Key, found: Option<i64>, floor: Option<i64>) -> Result<(), Broken> {
        let offsets = self.entry(key);
        if found < floor {
            return Err(Broken::new(DURABLE, format!("{key:?} has {found:?} after {floor:?}")));
        }
        if found.is_some_and(|found| !offsets.sent.contains(&found)) {
            return Err(Broken::new(REJECTS_STALE_EPOCH, format!("{key:?} has {found:?}")));
        }
        offsets.floor = offsets.floor.max(found);
        Ok(())
    }
}

/// Sends a commit after a delay, without retries.
pub(super) async fn commit(stage: Rc<Stage>, commit: Commit, after_ms: u64) {
    stage.sleep(after_ms).await;
    let serve = async move |handler: &Handler<'_>| handler.commit_for_member(&commit).await;
    _ = stage
        .request(stage.find_leader(&offsets_partition()), OnTimeout::Deliver, serve)
        .await;
}

/// Keeps fetching random committed offsets, and fetches all of them at the end of the run.
pub(super) async fn poll_offsets(stage: Rc<Stage>) {
    let keys = || stage.ledger.borrow().commits.0.keys().copied().collect::<Vec<_>>();
    while !stage.is_closing.get() {
        stage.sleep(stage.between(10, 100)).await;
        if let Some(key) = stage.pick(&keys()) {
            fetch(&stage, key).await;
        }
    }
    for key in keys() {
        while !fetch(&stage, key).await {
            stage.sleep(50).await;
        }
    }
}

/// Returns whether the request succeeded.
async fn fetch(stage: &Rc<Stage>, key: Key) -> bool {
    let floor = stage.ledger.borrow_mut().commits.entry(key).floor;
    let serve = async move |handler: &Handler<'_>| handler.fetch_for_member(key).await;
    let coordinator = stage.find_leader(&offsets_partition());
    let Ok(found) = stage.request(coordinator, OnTimeout::Drop, serve).await else {
        return false;
    };
    stage.count("member offsets fetched");
    stage.check(|ledger| ledger.commits.check_fetched(key, (found >= 0).then_some(found), floor));
    true
}

impl Handler<'_> {
    async fn commit_for_member(&self, commit: &Commit) -> Result<(), ResponseError> {
        let Commit {
            protocol, epoch, unit, ..
        } = *commit;
        let (stage, member, group) = (self.stage, &*commit.member, protocol.group());
        let image = self.host().node.image();
        // Skip the transient topic, whose offsets are deleted with it.
        let is_it = |name: &&str| image.topic(name).is_some_and(|topic| topic.id == unit.topic);
        let topic = SUBSCRIBED
            .into_iter()
            .find(is_it)
            .ok_or(ResponseError::UnknownTopicId)?;
        drop(image);
        let coordinator = self.coordinator(protocol)?;
        let view = self.observe_group(protocol, &coordinator)?;
        let (key, offset) = ((group, topic, unit.index), view.moment.1 as i64);
        // An older epoch is valid for a partition that the member has owned ever since (KIP-1251).
        let was_reassigned = stage
            .ledger
            .borrow_mut()
            .roster(protocol)
            .was_reassigned(member, unit, commit.held_since);
        let known = view.members.get(member);
        let is_stale = known.is_none_or(|known| *known < epoch || (*known > epoch && was_reassigned));
        if !is_stale {
            stage.ledger.borrow_mut().commits.entry(key).sent.insert(offset);
        }
        let mut request = offsets::commit_request(group, offset)
            .with_member_id(member.to_owned().into())
            .with_generation_id_or_member_epoch(epoch);
        let named = &mut request.topics[0];
        (named.name, named.topic_id) = (StrBytes::from_static_str(topic).into(), unit.topic);
        named.partitions[0].partition_index = unit.index;
        let answer = coordinator.call_for(group, |shard, token, now| {
            shard.offset_commit(token, VERSION, &request, now)
        });
        let Response::OffsetCommit(response) = self.await_response(answer?).await? else {
            unreachable!("expected an offset commit response");
        };
        let result = result_of(response.topics[0].partitions[0].error_code);
        stage.trace(format!(
            "{member} of epoch {epoch} commits {offset} for {key:?}: {result:?}"
        ));
        match result {
            Ok(()) => stage.count("member offsets committed"),
            Err(ResponseError::StaleMemberEpoch) => stage.count("commits rejected for their epoch"),
            Err(ResponseError::UnknownMemberId) => stage.count("commits rejected for their member ID"),
            Err(_) => {}
        }
        result?;
        stage.check(|ledger| {
            let offsets = ledger.commits.entry(key);
            offsets.floor = offsets.floor.max(Some(offset));
            let what = || format!("{member} of epoch {epoch} commits for {key:?} in {view:?}");
            if is_stale {
                Err(Broken::new(REJECTS_STALE_EPOCH, what()))
            } else {
                Ok(())
            }
        });
        Ok(())
    }

    async fn fetch_for_member(&self, (group, topic, index): Key) -> Result<i64, ResponseError> {
        let coordinator = self.host().coordinators.find(group)?;
        let mut request = offsets::fetch_request(group);
        for named in request.topics.iter_mut().flatten() {
            (named.name, named.partition_indexes) = (StrBytes::from_static_str(topic).into(), vec![index]);
        }
        let answer = coordinator.call(|shard, token, now| shard.offset_fetch(token, &request, false, now));
        let Response::OffsetFetch(response) = self.await_response(answer?).await? else {
            unreachable!("expected an offset fetch response");
        };
        result_of(response.error_code)?;
        self.confirm(&coordinator).await?;
        Ok(response.topics[0].partitions[0].committed_offset)
    }
}
