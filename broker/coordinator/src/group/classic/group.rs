//! A classic group: its state, generation and members (Kafka: `ClassicGroup`).
//!
//! ```text
//! Empty ──join──▶ PreparingRebalance ──all joined──▶ CompletingRebalance ──leader synced, stored──▶ Stable
//!   ▲                 │        ▲                            │                                        │
//!   └────nobody left──┘        └──── a member joins, leaves, is lost, or changes its metadata ───────┘
//! ```
//!
//! Invariants: `awaiting_join` counts the members with a pending JoinGroup; `protocol_support` counts the members that
//! support each protocol; the leader is a member unless the group is Empty; `static_members` maps each instance id to
//! its member.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::ResponseError;

use super::member::{Member, Protocol};
use crate::group::appends::AppendId;
use crate::group::consumer_protocol::{CONSUMER_PROTOCOL_TYPE, add_subscribed_topics};
use crate::group::member_memory::{MemberMemory, MemoryCharge};
use crate::group::records::{GroupMetadata, MemberMetadata};
use crate::group::ref_counts::{decrement, increment};
use crate::group::runtime::Token;
use crate::group::timers::TimerKey;

/// The states of an existing classic group. Kafka's Dead state is only reported, for groups that do not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum State {
    #[default]
    Empty,
    PreparingRebalance,
    CompletingRebalance,
    Stable,
}

impl State {
    /// The name in ListGroups and DescribeGroups responses.
    pub(crate) fn name(self) -> &'static str {
        match self {
            State::Empty => "Empty",
            State::PreparingRebalance => "PreparingRebalance",
            State::CompletingRebalance => "CompletingRebalance",
            State::Stable => "Stable",
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct ClassicGroup {
    pub(crate) id: Arc<str>,
    state: State,
    previous_state: State,
    /// Wall-clock time of the last state change. `None` if loaded from an old record version.
    state_timestamp_ms: Option<i64>,
    pub(crate) generation: i32,
    pub(crate) protocol_type: Option<Arc<str>>,
    pub(crate) protocol_name: Option<Arc<str>>,
    pub(crate) leader: Option<Arc<str>>,
    members: BTreeMap<Arc<str>, Member>,
    static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// Member ids issued with MEMBER_ID_REQUIRED (KIP-394) that have not joined yet.
    pub(crate) pending_joins: BTreeMap<Arc<str>, PendingJoin>,
    /// Members of this generation that have not sent SyncGroup yet.
    pub(crate) pending_syncs: BTreeSet<Arc<str>>,
    awaiting_join: usize,
    protocol_support: BTreeMap<Arc<str>, usize>,
    /// The topics that the members subscribe to; `None` if their metadata cannot be parsed.
    subscribed_topics: Option<BTreeSet<String>>,
    /// A member joined during the initial rebalance delay, so the delay may be extended.
    pub(crate) new_member_added: bool,
    pub(crate) join_timer: Option<TimerKey>,
    pub(crate) sync_timer: Option<TimerKey>,
    /// The append that stores this generation's assignment.
    pub(crate) assignment_append: Option<AppendId>,
    /// The last assignment could not be stored. The group keeps rebalancing until an assignment is stored, and those
    /// rebalances produce no log messages.
    pub(crate) store_failed: bool,
    /// The stored record has members but no leader, which marks a consumer group that was downgraded during
    /// reconciliation.
    pub(crate) stored_mid_rebalance: bool,
}

/// A member id that was issued but has not joined yet.
#[derive(Debug)]
pub(crate) struct PendingJoin {
    /// The session timer.
    pub(crate) timer: TimerKey,
    _charge: MemoryCharge,
}

impl PendingJoin {
    pub(crate) fn new(timer: TimerKey, id_bytes: usize, memory: &MemberMemory) -> Self {
        let mut charge = memory.new_charge();
        charge.set(size_of::<Self>() + id_bytes);
        Self { timer, _charge: charge }
    }
}

impl ClassicGroup {
    /// Creates an empty group.
    pub(crate) fn new(id: Arc<str>, wall_ms: i64) -> Self {
        Self {
            id,
            state_timestamp_ms: Some(wall_ms),
            ..Self::default()
        }
    }

    /// Restores a group from its record. It is Stable if it has members.
    pub(crate) fn from_metadata(id: Arc<str>, stored: &GroupMetadata, memory: &MemberMemory) -> Self {
        let mut group = Self::new(id, 0);
        group.generation = stored.generation;
        group.protocol_type = Some(stored.protocol_type.as_str())
            .filter(|name| !name.is_empty())
            .map(Into::into);
        group.protocol_name = stored.protocol.as_deref().map(Into::into);
        group.leader = stored.leader.as_deref().map(Into::into);
        group.state_timestamp_ms = stored.state_timestamp_ms;
        let protocol = group.protocol_name.clone().unwrap_or_else(|| "".into());
        for member in &stored.members {
            group.add(Member::from_metadata(member, &protocol, memory));
        }
        if !group.members.is_empty() {
            group.state = State::Stable;
            group.stored_mid_rebalance = stored.leader.is_none();
            // A leader that is not a member would never be replaced.
            if group
                .leader
                .as_ref()
                .is_none_or(|leader| !group.members.contains_key(leader))
            {
                group.leader = group.members.keys().next().cloned();
            }
        }
        group.subscribed_topics = group.compute_subscribed_topics();
        group
    }

    /// Creates a Stable group from consumers that already have assignments. Returns `None` if they have no protocol in
    /// common.
    pub(crate) fn from_consumers(
        id: Arc<str>,
        generation: i32,
        members: impl Iterator<Item = Member>,
        wall_ms: i64,
    ) -> Option<Self> {
        let mut group = Self::new(id, wall_ms);
        members.for_each(|member| group.add(member));
        group.state = State::Stable;
        group.generation = generation;
        group.protocol_type = Some(CONSUMER_PROTOCOL_TYPE.into());
        group.protocol_name = Some(group.select_protocol()?);
        group.subscribed_topics = group.compute_subscribed_topics();
        Some(group)
    }

    /// The current assignment, by member id.
    pub(crate) fn assignment(&self) -> BTreeMap<Arc<str>, Bytes> {
        let entry = |member: &Member| (Arc::clone(&member.id), member.assignment.clone());
        self.members().map(entry).collect()
    }

    /// Builds the group's metadata record with this assignment.
    pub(crate) fn to_metadata(&self, assignment: &BTreeMap<Arc<str>, Bytes>) -> GroupMetadata {
        let protocol = self.protocol_name.as_deref();
        let members = self.members.values().map(|member| MemberMetadata {
            member_id: member.id.as_ref().into(),
            instance_id: member.instance_id.as_deref().map(Into::into),
            client_id: member.client_id.as_ref().into(),
            client_host: member.client_host.as_ref().into(),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            session_timeout_ms: member.session_timeout_ms,
            subscription: member.metadata(protocol),
            assignment: assignment.get(&member.id).cloned().unwrap_or_default(),
        });
        GroupMetadata {
            protocol_type: self.protocol_type.as_deref().unwrap_or_default().into(),
            generation: self.generation,
            protocol: protocol.map(Into::into),
            leader: self.leader.as_deref().map(Into::into),
            state_timestamp_ms: self.state_timestamp_ms,
            members: members.collect(),
        }
    }

    pub(crate) fn state(&self) -> State {
        self.state
    }

    /// Whether the running rebalance is the first one since the group was empty.
    pub(crate) fn is_initial_rebalance(&self) -> bool {
        self.state == State::PreparingRebalance && self.previous_state == State::Empty
    }

    pub(crate) fn transition(&mut self, state: State, wall_ms: i64) {
        let allowed = matches!(
            (self.state, state),
            (
                State::Empty | State::CompletingRebalance | State::Stable,
                State::PreparingRebalance
            ) | (State::PreparingRebalance, State::Empty | State::CompletingRebalance)
                | (State::CompletingRebalance, State::Stable)
        );
        assert!(
            allowed,
            "group {} cannot go from {} to {}",
            self.id,
            self.state.name(),
            state.name()
        );
        self.previous_state = self.state;
        self.state = state;
        self.state_timestamp_ms = Some(wall_ms);
    }

    /// Adjusts the state timestamp after a wall-clock jump.
    pub(crate) fn adjust_timestamps(&mut self, adjust: impl Fn(i64) -> i64) {
        self.state_timestamp_ms = self.state_timestamp_ms.map(adjust);
    }

    pub(crate) fn state_timestamp_ms(&self) -> Option<i64> {
        self.state_timestamp_ms
    }

    pub(crate) fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_deref() == Some(member_id)
    }

    pub(crate) fn has_member(&self, member_id: &str) -> bool {
        self.members.contains_key(member_id)
    }

    pub(crate) fn member(&self, member_id: &str) -> Option<&Member> {
        self.members.get(member_id)
    }

    /// Do not change `awaiting_join` or `protocols` through this reference: the group keeps counts of them.
    pub(crate) fn member_mut(&mut self, member_id: &str) -> Option<&mut Member> {
        self.members.get_mut(member_id)
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    pub(crate) fn member_ids(&self) -> Vec<Arc<str>> {
        self.members.keys().cloned().collect()
    }

    pub(crate) fn size(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn static_member_id(&self, instance_id: &str) -> Option<&Arc<str>> {
        self.static_members.get(instance_id)
    }

    pub(crate) fn awaiting_join_count(&self) -> usize {
        self.awaiting_join
    }

    pub(crate) fn all_joined(&self) -> bool {
        self.members.len() == self.awaiting_join && self.pending_joins.is_empty()
    }

    /// The longest of the members' rebalance timeouts.
    pub(crate) fn rebalance_timeout_ms(&self) -> u64 {
        let longest = self.members.values().map(|member| member.rebalance_timeout_ms).max();
        longest.and_then(|timeout| u64::try_from(timeout).ok()).unwrap_or(0)
    }

    /// Checks that the member exists and owns the instance id (KIP-345).
    ///
    /// # Errors
    /// UNKNOWN_MEMBER_ID, or FENCED_INSTANCE_ID if another member has taken over the instance id.
    pub(crate) fn validate_member(&self, member_id: &str, instance_id: Option<&str>) -> Result<(), ResponseError> {
        if let Some(instance_id) = instance_id {
            match self.static_members.get(instance_id) {
                None => return Err(ResponseError::UnknownMemberId),
                Some(current) if current.as_ref() != member_id => return Err(ResponseError::FencedInstanceId),
                Some(_) => {}
            }
        }
        if self.members.contains_key(member_id) {
            Ok(())
        } else {
            Err(ResponseError::UnknownMemberId)
        }
    }

    /// Adds a validated member. The caller sets the group's protocol type before adding the first.
    pub(crate) fn add(&mut self, mut member: Member) {
        member.update_memory_charge();
        if let Some(instance_id) = &member.instance_id {
            self.static_members
                .insert(Arc::clone(instance_id), Arc::clone(&member.id));
        }
        self.leader.get_or_insert_with(|| Arc::clone(&member.id));
        for protocol in &member.protocols {
            increment(&mut self.protocol_support, &protocol.name);
        }
        self.awaiting_join += usize::from(member.awaiting_join.is_some());
        self.members.insert(Arc::clone(&member.id), member);
    }

    /// Removes a member. The caller cancels its timer and responds to its pending requests. If it was the leader, the
    /// first remaining member becomes leader.
    pub(crate) fn remove(&mut self, member_id: &str) -> Option<Member> {
        let member = self.members.remove(member_id);
        if let Some(member) = &member {
            self.remove_protocol_support(&member.protocols);
            self.awaiting_join -= usize::from(member.awaiting_join.is_some());
            if let Some(instance_id) = &member.instance_id {
                self.static_members.remove(instance_id);
            }
        }
        if self.is_leader(member_id) {
            self.leader = self.members.keys().next().cloned();
        }
        self.pending_syncs.remove(member_id);
        member
    }

    /// Changes only a static member's id. Returns false if the member does not exist.
    pub(crate) fn rename_member(&mut self, old_id: &str, new_id: &Arc<str>) -> bool {
        let Some(mut member) = self.members.remove(old_id) else {
            return false;
        };
        member.id = Arc::clone(new_id);
        if let Some(instance_id) = &member.instance_id {
            self.static_members.insert(Arc::clone(instance_id), Arc::clone(new_id));
        }
        if self.is_leader(old_id) {
            self.leader = Some(Arc::clone(new_id));
        }
        if self.pending_syncs.remove(old_id) {
            self.pending_syncs.insert(Arc::clone(new_id));
        }
        self.members.insert(Arc::clone(new_id), member);
        true
    }

    /// Sets or clears a member's pending JoinGroup; returns the previous one.
    pub(crate) fn set_awaiting_join(&mut self, member_id: &str, token: Option<Token>) -> Option<Token> {
        let member = self.members.get_mut(member_id)?;
        let before = std::mem::replace(&mut member.awaiting_join, token);
        self.awaiting_join += usize::from(token.is_some());
        self.awaiting_join -= usize::from(before.is_some());
        before
    }

    /// Replaces a member's protocols; returns the previous ones.
    pub(crate) fn set_protocols(&mut self, member_id: &str, protocols: Vec<Protocol>) -> Option<Vec<Protocol>> {
        let member = self.members.get_mut(member_id)?;
        for protocol in &protocols {
            increment(&mut self.protocol_support, &protocol.name);
        }
        let before = std::mem::replace(&mut member.protocols, protocols);
        member.update_memory_charge();
        self.remove_protocol_support(&before);
        Some(before)
    }

    /// Whether a member with this protocol type and these protocols is compatible with the group.
    pub(crate) fn supports_protocols(&self, protocol_type: &str, protocols: &[Protocol]) -> bool {
        if self.state == State::Empty {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols
                .iter()
                .any(|protocol| self.is_supported_by_all(&protocol.name))
    }

    /// Selects the protocol with the most votes among those that all members support. Ties go to the first by name.
    pub(crate) fn select_protocol(&self) -> Option<Arc<str>> {
        let mut votes: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
        for member in self.members.values() {
            let choice = member
                .protocols
                .iter()
                .find(|protocol| self.is_supported_by_all(&protocol.name));
            *votes.entry(&choice?.name).or_default() += 1;
        }
        votes
            .into_iter()
            .rev()
            .max_by_key(|(_, count)| *count)
            .map(|(name, _)| Arc::clone(name))
    }

    fn is_supported_by_all(&self, protocol: &str) -> bool {
        self.protocol_support.get(protocol).copied().unwrap_or(0) == self.members.len()
    }

    fn remove_protocol_support(&mut self, protocols: &[Protocol]) {
        for protocol in protocols {
            decrement(&mut self.protocol_support, &protocol.name);
        }
    }

    /// Ensures that the leader is a member that has rejoined. Returns false if none has.
    pub(crate) fn elect_joined_leader(&mut self) -> bool {
        let Some(leader) = self.leader.as_ref().and_then(|leader| self.members.get(leader)) else {
            return false;
        };
        if leader.awaiting_join.is_none() {
            let Some(joined) = self.members.values().find(|member| member.awaiting_join.is_some()) else {
                return false;
            };
            self.leader = Some(Arc::clone(&joined.id));
        }
        true
    }

    /// Begins the next generation with the current members.
    pub(crate) fn begin_generation(&mut self, wall_ms: i64) {
        // Wrap to 0 on overflow. In Kafka the generation would turn negative, which no client could use.
        self.generation = self.generation.checked_add(1).unwrap_or(0);
        self.protocol_name = self.select_protocol();
        self.subscribed_topics = self.compute_subscribed_topics();
        self.pending_syncs.clear();
        self.assignment_append = None;
        let state = if self.members.is_empty() {
            State::Empty
        } else {
            State::CompletingRebalance
        };
        self.transition(state, wall_ms);
    }

    fn compute_subscribed_topics(&self) -> Option<BTreeSet<String>> {
        if !self.is_consumer_group() {
            return None;
        }
        let mut topics = BTreeSet::new();
        if !self.members.is_empty() {
            let protocol = self.protocol_name.as_deref()?;
            for member in self.members.values() {
                add_subscribed_topics(&member.metadata(Some(protocol)), &mut topics)?;
            }
        }
        Some(topics)
    }

    pub(crate) fn is_consumer_group(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER_PROTOCOL_TYPE)
    }

    pub(crate) fn knows_subscribed_topics(&self) -> bool {
        self.subscribed_topics.is_some()
    }

    /// Whether any member subscribes to the topic. True if a consumer group's subscriptions are unknown.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        match &self.subscribed_topics {
            Some(topics) => topics.contains(topic),
            None => self.is_consumer_group(),
        }
    }
}
