//! The streams group protocol (KIP-1071). The application has one subtopology per permanent topic, named after the
//! topic. Each member has its own process id.

use std::collections::BTreeMap;

use client::streams::{StreamsGroupHeartbeatRequest, Subtopology, TaskIds, TopicInfo, Topology};
use kafka_protocol::ResponseError;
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
        let units = |lists: &[TaskIds], is_standby| -> Vec<Unit> {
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
        let described = shard.describe_streams_group(&GROUP.into());
        let members = described.members.iter();
        members.map(|it| (it.member_id.to_string(), it.member_epoch)).collect()
    }
}

fn request(beat: &Heartbeat) -> StreamsGroupHeartbeatRequest {
    let tasks = |is_standby: bool| {
        let units = beat.owned.as_ref()?.iter().filter(|unit| unit.is_shared == is_standby);
        let task = |unit: &Unit| {
            Some(TaskIds {
                subtopology_id: SUBSCRIBED.into_iter().find(|name| topic_id(name) == unit.topic)?.into(),
                partitions: vec![unit.index],
            })
        };
        units.map(task).collect()
    };
    let is_joining = beat.epoch == 0;
    StreamsGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: (*beat.member).into(),
        member_epoch: beat.epoch,
        rebalance_timeout_ms: if is_joining { REBALANCE_MS as i32 } else { -1 },
        topology: is_joining.then(topology),
        active_tasks: tasks(false),
        standby_tasks: tasks(true),
        warmup_tasks: beat.owned.as_ref().map(|_| Vec::new()),
        process_id: is_joining.then(|| (*beat.member).into()),
        ..StreamsGroupHeartbeatRequest::default()
    }
}

/// The second subtopology is stateful, with its source topic as the changelog, so its task has a standby.
fn topology() -> Topology {
    let mut subtopologies = SUBSCRIBED.map(|name| Subtopology {
        subtopology_id: name.into(),
        source_topics: vec![name.into()],
        ..Subtopology::default()
    });
    subtopologies[1].state_changelog_topics = vec![TopicInfo {
        name: SUBSCRIBED[1].into(),
        ..TopicInfo::default()
    }];
    Topology {
        epoch: 0,
        subtopologies: subtopologies.to_vec(),
    }
}
