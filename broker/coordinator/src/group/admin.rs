//! DescribeGroups 0–6, ListGroups 0–5, DeleteGroups 0–2 (Kafka: `GroupMetadataManager.describeGroups`, `listGroups`,
//! `GroupCoordinatorShard.deleteGroups`).

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::GroupId;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::protocol::StrBytes;

use super::classic::member::Member;
use super::classic::{ClassicGroup, State};
use super::deletion::append_tombstones;
use super::group_entry::Kind;
use super::group_error::GroupError;
use super::offset_delete::{live_offsets, tombstone};
use super::runtime::{Now, Response, Token, str_bytes};
use super::shard::Shard;

/// The first version that reports a missing group as an error instead of as Dead.
const GROUP_NOT_FOUND_VERSION: i16 = 6;
/// The state reported for a group that does not exist.
const DEAD_STATE: &str = "Dead";
/// The value of `authorized_operations` if they were not requested or are unknown.
const NO_AUTHORIZED_OPERATIONS: i32 = i32::MIN;

impl Shard {
    /// Handles DescribeGroups. Returns the groups in request order.
    pub fn describe_groups(&self, group_ids: &[GroupId], api_version: i16) -> Vec<DescribedGroup> {
        let describe = |group_id: &GroupId| {
            let dead = || DescribedGroup::default().with_group_state(StrBytes::from_static_str(DEAD_STATE));
            let not_found = |reason: &str| {
                let message = format!("Group {} {reason}.", group_id.0);
                let (code, message) = GroupError::new(ResponseError::GroupIdNotFound, message).into_wire();
                dead().with_error_code(code).with_error_message(message)
            };
            let described = match self.groups.get(&*group_id.0).map(|group| &group.kind) {
                Some(Kind::Classic(classic)) => describe(classic),
                _ if api_version < GROUP_NOT_FOUND_VERSION => dead(),
                Some(_) => not_found("is not a classic group"),
                None => not_found("not found"),
            };
            described
                .with_group_id(group_id.clone())
                .with_authorized_operations(NO_AUTHORIZED_OPERATIONS)
        };
        group_ids.iter().map(describe).collect()
    }

    /// Lists the groups that match both filters, ignoring case. An empty filter matches all groups.
    pub fn list_groups(&self, states: &[StrBytes], types: &[StrBytes]) -> Vec<ListedGroup> {
        let passes = |filter: &[StrBytes], name: &str| {
            filter.is_empty() || filter.iter().any(|wanted| wanted.trim().eq_ignore_ascii_case(name))
        };
        let mut listed = Vec::new();
        for group in self.groups.values() {
            let state = group.kind.state_name();
            if passes(states, state) && passes(types, group.kind.name()) {
                listed.push(
                    ListedGroup::default()
                        .with_group_id(str_bytes(&group.id).into())
                        .with_protocol_type(str_bytes(group.kind.protocol_type()))
                        .with_group_state(StrBytes::from_static_str(state))
                        .with_group_type(StrBytes::from_static_str(group.kind.name())),
                );
            }
        }
        listed
    }

    /// Handles this shard's part of a DeleteGroups. Responds after the tombstones are committed; until then the groups
    /// reject joins and offset commits.
    pub fn delete_groups(&mut self, token: Token, group_ids: &[GroupId], now: Now) {
        self.runtime.now = now;
        let mut tombstones = Vec::new();
        let mut deleted: BTreeSet<Arc<str>> = BTreeSet::new();
        let mut results = Vec::with_capacity(group_ids.len());
        for group_id in group_ids {
            let error = self.deletion_error(group_id, &deleted);
            let result = DeletableGroupResult::default().with_group_id(group_id.clone());
            results.push(result.with_error_code(error.map_or(0, |error| error.code())));
            let Some(group) = self.groups.get(&*group_id.0).filter(|_| error.is_none()) else {
                continue;
            };
            let before = tombstones.len();
            for (topic, partition) in live_offsets(group, &self.runtime.appends, |_, _| true) {
                tombstones.push(tombstone(&group.id, &topic, partition));
            }
            self.runtime
                .counters
                .events
                .offset_deletions
                .add(tombstones.len() - before);
            tombstones.extend(group.tombstones());
            deleted.insert(Arc::clone(&group.id));
        }
        let response = Some((token, Response::DeleteGroups(results)));
        let last = append_tombstones(&mut self.runtime, tombstones, response);
        for group_id in deleted {
            if let Some(group) = self.groups.get_mut(&group_id) {
                group.mark_deleting(last, &mut self.runtime);
            }
        }
    }

    fn deletion_error(&self, group_id: &GroupId, deleted: &BTreeSet<Arc<str>>) -> Option<ResponseError> {
        let Some(group) = self.groups.get(&*group_id.0) else {
            return Some(ResponseError::GroupIdNotFound);
        };
        if deleted.contains(&group.id) {
            Some(ResponseError::GroupIdNotFound)
        } else if group.is_being_deleted(&self.runtime.appends) {
            Some(ResponseError::CoordinatorLoadInProgress)
        } else if !group.kind.is_empty() {
            Some(ResponseError::NonEmptyGroup)
        } else if matches!(&group.kind, Kind::Share(share) if share.has_share_state()) {
            // A group with share state must be deleted through `delete_share_group`.
            Some(ResponseError::CoordinatorLoadInProgress)
        } else {
            None
        }
    }
}

fn describe(group: &ClassicGroup) -> DescribedGroup {
    let is_stable = group.state() == State::Stable;
    let protocol = group.protocol_name.as_deref().filter(|_| is_stable);
    let member = |member: &Member| {
        DescribedGroupMember::default()
            .with_member_id(str_bytes(&member.id))
            .with_group_instance_id(member.instance_id())
            .with_client_id(str_bytes(&member.client_id))
            .with_client_host(str_bytes(&member.client_host))
            .with_member_metadata(protocol.map(|_| member.metadata(protocol)).unwrap_or_default())
            .with_member_assignment(protocol.map(|_| member.assignment.clone()).unwrap_or_default())
    };
    DescribedGroup::default()
        .with_group_state(StrBytes::from_static_str(group.state().name()))
        .with_protocol_type(group.protocol_type.as_deref().map(str_bytes).unwrap_or_default())
        .with_protocol_data(protocol.map(str_bytes).unwrap_or_default())
        .with_members(group.members().map(member).collect())
}
