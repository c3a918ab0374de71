//! ConsumerGroupDescribe, versions 0–1. Members are sorted by id, and deleted topics are omitted.

use kafka_protocol::messages::GroupId;
use kafka_protocol::messages::consumer_group_describe_response::{self as wire, DescribedGroup};
use node::metadata::image::Image;

use super::assignors;
use super::member::Member;
use crate::group::Family;
use crate::group::group_entry::Kind;
use crate::group::group_error::GroupError;
use crate::group::runtime::str_bytes;
use crate::group::shard::Shard;
use crate::group::topics::{TopicPartition, group_by_topic_with_names};

impl Shard {
    /// Describes one group for ConsumerGroupDescribe.
    pub fn describe_consumer_group(&self, group_id: &GroupId) -> DescribedGroup {
        let described = DescribedGroup::default().with_group_id(group_id.clone());
        let group = match self.groups.get(group_id.as_str()).map(|group| &group.kind) {
            Some(Kind::Consumer(group)) => group,
            other => {
                let (code, message) = GroupError::not_found(Family::Consumer, group_id, other.is_some()).into_wire();
                return described.with_error_code(code).with_error_message(message);
            }
        };
        let image = self.runtime.image();
        let assignor = assignors::preferred_assignor(group, &self.runtime.config.consumer);
        described
            .with_group_state(str_bytes(group.state().name()))
            .with_group_epoch(group.epoch())
            .with_assignment_epoch(group.target_epoch())
            .with_assignor_name(str_bytes(assignor.name()))
            .with_members(group.members().map(|member| describe(member, &image)).collect())
    }
}

fn describe(member: &Member, image: &Image) -> wire::Member {
    let profile = &member.profile;
    let topics = profile.subscription.topics.iter();
    wire::Member::default()
        .with_member_id(str_bytes(&member.id))
        .with_instance_id(profile.instance_id.as_deref().map(str_bytes))
        .with_rack_id(profile.rack_id.as_deref().map(str_bytes))
        .with_member_epoch(member.current.epoch)
        .with_client_id(str_bytes(&profile.client_id))
        .with_client_host(str_bytes(&profile.client_host))
        .with_subscribed_topic_names(topics.map(|topic| str_bytes(topic).into()).collect())
        .with_subscribed_topic_regex(Some(str_bytes(&profile.subscription.regex)))
        .with_assignment(to_wire_assignment(member.current.owned(), image))
        .with_target_assignment(to_wire_assignment(member.target.iter().copied(), image))
        .with_member_type(i8::from(!member.is_classic()))
}

fn to_wire_assignment(partitions: impl IntoIterator<Item = TopicPartition>, image: &Image) -> wire::Assignment {
    let topics = group_by_topic_with_names(partitions, image).map(|(id, name, partitions)| {
        wire::TopicPartitions::default()
            .with_topic_id(id)
            .with_topic_name(str_bytes(name).into())
            .with_partitions(partitions)
    });
    wire::Assignment::default().with_topic_partitions(topics.collect())
}
