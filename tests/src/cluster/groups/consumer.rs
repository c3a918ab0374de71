//! The consumer group protocol (KIP-848). Mirrors `weir_kafka::api::consumer_group_heartbeat`.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::protocol::StrBytes;
use weir_coordinator::coordinator::{Answer, Coordinator};
use weir_coordinator::group::{CheckedHeartbeat, ConsumerConfig, Response, Shard};

use super::protocol::{CLIENT, Heartbeat, HeartbeatReply, Protocol, Subscription, Unit};
use super::{REBALANCE_MS, SUBSCRIBED, Stage};
use crate::cluster::admin::TRANSIENT;
use crate::cluster::handler::result_of;

const GROUP: &str = "consumers";
/// Matches the permanent topics.
const REGEX: &str = "a|q.*";
/// Values of `Subscription::variant`. Any other value subscribes by topic name, with the default assignor.
const BY_REGEX: u64 = 0;
const BY_RANGE: u64 = 1;

pub(super) struct Consumer;

impl Protocol for Consumer {
    fn group(&self) -> &'static str {
        GROUP
    }

    fn has_static_members(&self) -> bool {
        true
    }

    fn random_subscription(&self, stage: &Stage) -> Subscription {
        let variant = stage.between(0, 4);
        let mut topics = SUBSCRIBED.to_vec();
        if variant != BY_REGEX {
            topics.push(TRANSIENT);
            if stage.percent(40) {
                topics.remove(stage.between(0, 2) as usize);
            }
        }
        Subscription { topics, variant }
    }

    fn submit(&self, coordinator: &Coordinator, beat: &Heartbeat) -> Result<Answer, ResponseError> {
        let request = request(beat);
        let checked =
            CheckedHeartbeat::new(&request, CLIENT, &ConsumerConfig::default()).expect("the heartbeat is valid");
        let mut lookup = None;
        let answer = coordinator.call_for(GROUP, |shard, token, now| {
            shard.consumer_group_heartbeat(token, &checked, now);
            lookup = shard.take_lookup(GROUP, now);
        });
        if let Some(lookup) = lookup {
            coordinator.look_up(lookup, |_| true);
        }
        answer
    }

    fn parse_response(&self, response: Response) -> Result<HeartbeatReply, ResponseError> {
        let Response::ConsumerGroupHeartbeat(response) = response else {
            unreachable!("expected a heartbeat response");
        };
        result_of(response.error_code)?;
        let assigned = response.assignment.map(|assignment| {
            let topics = assignment.topic_partitions.iter();
            let units = topics.flat_map(|topic| Unit::all(topic.topic_id, &topic.partitions, false));
            units.collect()
        });
        Ok(HeartbeatReply {
            epoch: response.member_epoch,
            interval_ms: response.heartbeat_interval_ms,
            assigned,
        })
    }

    fn members(&self, shard: &Shard) -> BTreeMap<String, i32> {
        let described = shard.describe_consumer_group(&StrBytes::from_static_str(GROUP).into());
        let members = described.members.iter();
        members.map(|it| (it.member_id.to_string(), it.member_epoch)).collect()
    }
}

fn request(beat: &Heartbeat) -> ConsumerGroupHeartbeatRequest {
    let owned = beat.owned.as_ref().map(|owned| {
        let topic = |unit: &Unit| {
            TopicPartitions::default()
                .with_topic_id(unit.topic)
                .with_partitions(vec![unit.index])
        };
        owned.iter().map(topic).collect()
    });
    let request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(StrBytes::from_static_str(GROUP).into())
        .with_member_id(beat.member.to_string().into())
        .with_instance_id(beat.instance.clone().map(Into::into))
        .with_member_epoch(beat.epoch)
        .with_topic_partitions(owned);
    let Some(Subscription { topics, variant }) = &beat.subscription else {
        return request;
    };
    let named = topics.iter().filter(|_| *variant != BY_REGEX);
    request
        .with_rebalance_timeout_ms(REBALANCE_MS as i32)
        .with_subscribed_topic_names(Some(named.map(|name| StrBytes::from_static_str(name).into()).collect()))
        .with_subscribed_topic_regex(Some(if *variant == BY_REGEX { REGEX } else { "" }.into()))
        .with_server_assignor((*variant == BY_RANGE).then(|| "range".into()))
}
