//! ShareGroupDescribe, version 1. Members are sorted by id, and deleted topics are omitted.

use kafka_protocol::messages::GroupId;
use kafka_protocol::messages::share_group_describe_response::{self as wire, DescribedGroup};
use node::metadata::image::Image;
use uuid::Uuid;

use super::assignor;
use super::group::ShareGroup;
use super::member::Member;
use crate::group::Family;
use crate::group::group_entry::Kind;
use crate::group::group_error::GroupError;
use crate::group::runtime::str_bytes;
use crate::group::shard::Shard;
use crate::group::topics::group_by_topic_with_names;

impl Shard {
    /// Describes one group for ShareGroupDescribe.
    pub fn describe_share_group(&self, group_id: &GroupId) -> DescribedGroup {
        let described = DescribedGroup::default().with_group_id(group_id.clone());
        let Some(group) = self.share_group(group_id) else {
            let (code, message) = GroupError::not_found(Family::Share, group_id, self.has_group(group_id)).into_wire();
            return described.with_error_code(code).with_error_message(message);
        };
        let image = self.runtime.image();
        described
            .with_group_state(str_bytes(group.state().name()))
            .with_group_epoch(group.epoch())
            .with_assignment_epoch(group.target_epoch())
            .with_assignor_name(str_bytes(assignor::NAME))
            .with_members(group.members().map(|member| describe(member, &image)).collect())
    }

    pub fn is_share_group(&self, group_id: &str) -> bool {
        self.share_group(group_id).is_some()
    }

    /// Returns the partitions with initialized share state, by topic. Empty if the group does not exist.
    pub fn share_partitions(&self, group_id: &str) -> Vec<(Uuid, Vec<i32>)> {
        let group = self.share_group(group_id).into_iter();
        let topics = group.flat_map(|group| &group.state_partitions().initialized);
        topics
            .map(|(id, listed)| (*id, listed.partitions.iter().copied().collect()))
            .collect()
    }

    fn share_group(&self, group_id: &str) -> Option<&ShareGroup> {
        match &self.groups.get(group_id)?.kind {
            Kind::Share(group) => Some(group),
            _ => None,
        }
    }
}

fn describe(member: &Member, image: &Image) -> wire::Member {
    let profile = &member.profile;
    let assigned =
        group_by_topic_with_names(member.current.assigned.iter().copied(), image).map(|(id, name, partitions)| {
            wire::TopicPartitions::default()
                .with_topic_id(id)
                .with_topic_name(str_bytes(name).into())
                .with_partitions(partitions)
        });
    wire::Member::default()
        .with_member_id(str_bytes(&member.id))
        .with_rack_id(profile.rack_id.as_deref().map(str_bytes))
        .with_member_epoch(member.current.epoch)
        .with_client_id(str_bytes(&profile.client_id))
        .with_client_host(str_bytes(&profile.client_host))
        .with_subscribed_topic_names(profile.topics.iter().map(|topic| str_bytes(topic).into()).collect())
        .with_assignment(wire::Assignment::default().with_topic_partitions(assigned.collect()))
}
