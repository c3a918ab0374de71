//! The streams group protocol (KIP-1071). The application has one subtopology per permanent topic, named after the
//! topic. Each member has its own process id.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::streams_group_heartbeat_request::{Subtopology, TaskIds, TopicInfo, Topology};
use kafka_protocol::messages::{StreamsGroupHeartbeatRequest, streams_group_heartbeat_response};
use kafka_protocol::protocol::StrBytes;
use weir_coordinator::coordinator::{Answer, Coordinator};
use weir_coordinator::group::{CheckedStreamsHeartbeat, Response, Shard};

use super::protocol::{CLIENT, Heartbeat, HeartbeatReply, Protocol, Subscription, Unit};
use super::{REBALANCE_MS, SUBSCRIBED, Stage, topic_id};
use crate::cluster::handler::result_of;

const GROUP: &str = "streams";

pub(super) struct Streams;

impl Protocol for Streams {
    fn group(&self) -> &'static str {
        GROUP
    }

    fn random_subscription(&self, _: &Stage) -> Subscription {
        Subscription {
            topics: SUBSCRIBED.to_vec(),
            variant: 0,
        }
    }

    fn submit(&self, coordinator: &Coordinator, beat: &Heartbeat) -> Result<Answer, ResponseError> {
        let request = request(beat);
        let checked = CheckedStreamsHeartbeat::new(&request, CLIENT).expect("the heartbeat is valid");
        coordinator.call_for(GROUP, |shard, token, now| {
            shard.streams_group_heartbeat(token, &checked, now)
        })
    }

    fn parse_response(&self, response: Response) -> Result<HeartbeatReply, ResponseError> {
        let Response::StreamsGroupHeartbeat(response) = response else {
            unreachable!("expected a heartbeat response");
        };
        result_of(response.error_code)?;
        let units = |lists: &[streams_group_heartbeat_response::TaskIds], is_standby| -> Vec<Unit> {
            let units = lists
                .iter()
                .flat_map(|it| Unit::all(topic_id(&it.subtopology_id), &it.partitions, is_standby));
            units.collect()
        };
        let lists = response.active_tasks.zip(response.standby_tasks);
        let assigned = lists.map(|(active, standby)| [units(&active, false), units(&standby, true)].concat());
        Ok(HeartbeatReply {
            epoch: response.member_epoch,
            interval_ms: response.heartbeat_interval_ms,
            assigned: assigned.map(|units| units.into_iter().collect()),
        })
    }

    fn members(&self, shard: &Shard) -> BTreeMap<String, i32> {
        let described = shard.describe_streams_group(GROUP, false);
        let members = described.members.iter();
        members.map(|it| (it.member_id.to_string(), it.member_epoch)).collect()
    }
}

fn request(beat: &Heartbeat) -> StreamsGroupHeartbeatRequest {
    let tasks = |is_standby: bool| {
        let units = beat.owned.as_ref()?.iter().filter(|unit| unit.is_shared == is_standby);
        let task = |unit: &Unit| {
            Some(
                TaskIds::default()
                    .with_subtopology_id(SUBSCRIBED.into_iter().find(|name| topic_id(name) == unit.topic)?.into())
                    .with_partitions(vec![unit.index]),
            )
        };
        units.map(task).collect()
    };
    let is_joining = beat.epoch == 0;
    StreamsGroupHeartbeatRequest::default()
        .with_group_id(StrBytes::from(GROUP).into())
        .with_member_id(beat.member.to_string().into())
        .with_member_epoch(beat.epoch)
        .with_rebalance_timeout_ms(if is_joining { REBALANCE_MS as i32 } else { -1 })
        .with_topology(is_joining.then(topology))
        .with_active_tasks(tasks(false))
        .with_standby_tasks(tasks(true))
        .with_warmup_tasks(beat.owned.as_ref().map(|_| Vec::new()))
        .with_process_id(is_joining.then(|| beat.member.to_string().into()))
}

/// The second subtopology is stateful, with its source topic as the changelog, so its task has a standby.
fn topology() -> Topology {
    let mut subtopologies = SUBSCRIBED.map(|name| {
        Subtopology::default()
            .with_subtopology_id(name.into())
            .with_source_topics(vec![StrBytes::from(name).into()])
    });
    subtopologies[1].state_changelog_topics =
        vec![TopicInfo::default().with_name(StrBytes::from(SUBSCRIBED[1]).into())];
    Topology::default()
        .with_epoch(0)
        .with_subtopologies(subtopologies.to_vec())
}
