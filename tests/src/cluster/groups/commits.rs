//! The offsets that members commit, in time or late, and what a coordinator may make of them.
//!
//! A commit gets its offset when it reaches a coordinator, each a larger one: so what is later in the log is larger, whoever has sent it.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use weir_coordinator::group::Response;

use super::protocol::{Protocol, Unit};
use super::roll::Moment;
use super::wire::{Late, coordinators};
use super::{Handler, READ, Stage};
use crate::cluster::handler::result_of;
use crate::cluster::offsets;
use crate::simulation::Broken;

const STALE: &str = "a commit with a stale epoch is refused";
const STAYS: &str = "a member's offset that was acknowledged stays until a later one";
/// The first with the epochs of members.
const VERSION: i16 = 9;

/// What a member sends.
pub(super) struct Commit {
    pub(super) protocol: &'static dyn Protocol,
    pub(super) member: Rc<str>,
    pub(super) epoch: i32,
    pub(super) unit: Unit,
    /// When it was given the partition.
    pub(super) held_since: Moment,
}

/// A group, a topic, and the index of a partition.
type Key = (&'static str, &'static str, i32);

#[derive(Debug, Default)]
struct Offsets {
    /// Those that may be shown.
    sent: BTreeSet<i64>,
    /// The highest that was acknowledged, or shown.
    least: Option<i64>,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Commits(BTreeMap<Key, Offsets>);

impl Commits {
    /// Whether a group has committed anything since the ledger gave this number.
    pub(super) fn has_one_after(&self, protocol: &dyn Protocol, number: u64) -> bool {
        let mut own = self.0.iter().filter(|((group, ..), _)| *group == protocol.group());
        own.any(|(_, offsets)| offsets.least > Some(number as i64))
    }

    fn of(&mut self, key: Key) -> &mut Offsets {
        self.0.entry(key).or_default()
    }

    /// A coordinator has answered `shown` to who asked when `least` was known.
    fn show(&mut self, key: Key, shown: Option<i64>, least: Option<i64>) -> Result<(), Broken> {
        let offsets = self.of(key);
        if shown < least {
            return Err(Broken::new(STAYS, format!("{key:?} has {shown:?} after {least:?}")));
        }
        if shown.is_some_and(|shown| !offsets.sent.contains(&shown)) {
            return Err(Broken::new(STALE, format!("{key:?} has {shown:?}")));
        }
        offsets.least = offsets.least.max(shown);
        Ok(())
    }
}

/// Sends a commit after a while, once.
pub(super) async fn commit(stage: Rc<Stage>, commit: Commit, after_ms: u64) {
    stage.sleep(after_ms).await;
    let serve = async move |handler: &Handler<'_>| handler.commit_for_member(&commit).await;
    _ = stage
        .ask(stage.find_leader(&coordinators()), Late::Arrives, serve)
        .await;
}

/// Asks for one offset after the other, and in the end for all.
pub(super) async fn watch(stage: Rc<Stage>) {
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

/// Whether it was answered.
async fn fetch(stage: &Rc<Stage>, key: Key) -> bool {
    let least = stage.ledger.borrow_mut().commits.of(key).least;
    let serve = async move |handler: &Handler<'_>| handler.fetch_for_member(key).await;
    let coordinator = stage.find_leader(&coordinators());
    let Ok(shown) = stage.ask(coordinator, Late::IsLost, serve).await else {
        return false;
    };
    stage.count("offsets of members asked for");
    stage.check(|ledger| ledger.commits.show(key, (shown >= 0).then_some(shown), least));
    true
}

impl Handler<'_> {
    async fn commit_for_member(&self, commit: &Commit) -> Result<(), ResponseError> {
        let Commit {
            protocol, epoch, unit, ..
        } = *commit;
        let (stage, member, group) = (self.stage, &*commit.member, protocol.group());
        let image = self.host().node.image();
        // The offsets of the topic that comes and goes are removed with it.
        let is_it = |name: &&str| image.topic(name).is_some_and(|topic| topic.id == unit.topic);
        let topic = READ.into_iter().find(is_it).ok_or(ResponseError::UnknownTopicId)?;
        drop(image);
        let coordinator = self.coordinator(protocol)?;
        let sight = self.look(protocol, &coordinator)?;
        let (key, offset) = ((group, topic, unit.index), sight.moment.1 as i64);
        // An earlier epoch will do for what the member has held ever since (KIP-1251).
        let has_passed_on = stage
            .ledger
            .borrow_mut()
            .roll(protocol)
            .has_passed_on(member, unit, commit.held_since);
        let known = sight.members.get(member);
        let is_stale = known.is_none_or(|known| *known < epoch || (*known > epoch && has_passed_on));
        if !is_stale {
            stage.ledger.borrow_mut().commits.of(key).sent.insert(offset);
        }
        let mut request = offsets::commit(group, offset)
            .with_member_id(member.to_owned().into())
            .with_generation_id_or_member_epoch(epoch);
        let named = &mut request.topics[0];
        (named.name, named.topic_id) = (StrBytes::from_static_str(topic).into(), unit.topic);
        named.partitions[0].partition_index = unit.index;
        let answer = coordinator.call_for(group, |shard, token, now| {
            shard.offset_commit(token, VERSION, &request, now)
        });
        let Response::OffsetCommit(response) = self.received(answer?).await? else {
            unreachable!("a commit is answered as one");
        };
        let result = result_of(response.topics[0].partitions[0].error_code);
        stage.say(format!(
            "{member} of epoch {epoch} commits {offset} for {key:?}: {result:?}"
        ));
        match result {
            Ok(()) => stage.count("offsets that members committed"),
            Err(ResponseError::StaleMemberEpoch) => stage.count("commits refused for their epoch"),
            Err(ResponseError::UnknownMemberId) => stage.count("commits refused for their member"),
            Err(_) => {}
        }
        result?;
        stage.check(|ledger| {
            let offsets = ledger.commits.of(key);
            offsets.least = offsets.least.max(Some(offset));
            let what = || format!("{member} of epoch {epoch} commits for {key:?} in {sight:?}");
            if is_stale {
                Err(Broken::new(STALE, what()))
            } else {
                Ok(())
            }
        });
        Ok(())
    }

    async fn fetch_for_member(&self, (group, topic, index): Key) -> Result<i64, ResponseError> {
        let coordinator = self.host().coordinators.find(group)?;
        let mut request = offsets::question(group);
        for named in request.topics.iter_mut().flatten() {
            (named.name, named.partition_indexes) = (StrBytes::from_static_str(topic).into(), vec![index]);
        }
        let answer = coordinator.call(|shard, token, now| shard.offset_fetch(token, &request, false, now));
        let Response::OffsetFetch(response) = self.received(answer?).await? else {
            unreachable!("a question is answered as one");
        };
        result_of(response.error_code)?;
        self.confirm(&coordinator).await?;
        Ok(response.topics[0].partitions[0].committed_offset)
    }
}
