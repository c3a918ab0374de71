//! What is asked of a StreamsGroupHeartbeat by itself, and what it says of its member.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::streams::{KeyValue, StreamsGroupHeartbeatRequest, TaskIds, TaskOffset};
use kafka_protocol::ResponseError;

use super::member::{Profile, Role, Tasks};
use super::topology::{self, Topology};
use crate::group::assigned::epochs::{AWAY_EPOCH, JOINING_EPOCH};
use crate::group::assigned::heartbeat::{NO_TIMEOUT, is_blank};
use crate::group::group_error::GroupError;
use crate::group::runtime::Client;
use crate::group::shard::are_storable;

/// A heartbeat that makes sense by itself. Checking needs no coordinator, and no lock.
#[derive(Debug)]
pub struct CheckedStreamsHeartbeat<'a> {
    pub(super) request: &'a StreamsGroupHeartbeatRequest,
    pub(super) client: Client<'a>,
    /// Of a member that joins, with what it takes.
    pub(super) topology: Option<(Arc<Topology>, usize)>,
    /// In order, each key once.
    tags: Option<Vec<KeyValue>>,
    /// The task offsets and the task end offsets: in order, each task once.
    pub(super) offsets: [Option<Vec<TaskOffset>>; 2],
}

impl<'a> CheckedStreamsHeartbeat<'a> {
    /// Checks a request.
    ///
    /// # Errors
    /// INVALID_REQUEST, STREAMS_INVALID_TOPOLOGY.
    pub fn new(request: &'a StreamsGroupHeartbeatRequest, client: Client<'a>) -> Result<Self, GroupError> {
        let said = request.topology.as_ref();
        let invalid = |why| Err(GroupError::new(ResponseError::StreamsInvalidTopology, why));
        if let Some(fault) = said.and_then(topology::fault_of_names) {
            return invalid(fault);
        } else if let Some(fault) = unserved(request).or_else(|| fault(request, client)) {
            return Err(GroupError::new(ResponseError::InvalidRequest, fault));
        } else if let Some(fault) = said.and_then(topology::fault) {
            return invalid(fault);
        }
        let tags = request.client_tags.as_ref().map(|tags| {
            let by_key: BTreeMap<_, _> = tags.iter().map(|tag| (&tag.key, tag)).collect();
            by_key.into_values().cloned().collect()
        });
        let offsets: [Option<Vec<TaskOffset>>; 2] = [&request.task_offsets, &request.task_end_offsets].map(|offsets| {
            let by_task = offsets
                .as_ref()?
                .iter()
                .map(|it| ((&it.subtopology_id, it.partition), it));
            Some(by_task.collect::<BTreeMap<_, _>>().into_values().cloned().collect())
        });
        let reported = [&request.task_offsets, &request.task_end_offsets].map(|it| it.as_ref().map(Vec::len));
        if offsets.each_ref().map(|it| it.as_ref().map(Vec::len)) != reported {
            let message = "The task offsets name a task twice.";
            return Err(GroupError::new(ResponseError::InvalidRequest, message));
        }
        Ok(Self {
            offsets,
            request,
            client,
            topology: said.map(|said| (Arc::new(Topology::new(said.clone())), topology::bytes(said))),
            tags,
        })
    }

    /// How many tasks the member says that it has.
    pub(super) fn owned_count(&self) -> usize {
        let lists = [
            &self.request.active_tasks,
            &self.request.standby_tasks,
            &self.request.warmup_tasks,
        ];
        let lists = lists.into_iter().flatten().flatten();
        lists.map(|list| list.partitions.len()).sum()
    }

    /// Which they are, if it says so.
    pub(super) fn owned(&self, topology: &Topology) -> Option<Tasks> {
        let active = topology.tasks(self.request.active_tasks.as_ref()?);
        let standby = topology.tasks(self.request.standby_tasks.as_ref()?);
        let active = active.map(|task| (Role::Active, task));
        Some(active.chain(standby.map(|task| (Role::Standby, task))).collect())
    }

    /// The member's profile with what the request says.
    pub(super) fn profile(&self, before: &Profile) -> Profile {
        let request = self.request;
        let same_or = |before: &Arc<str>, said: &str| match **before == *said {
            true => Arc::clone(before),
            false => said.into(),
        };
        // A member that joins has the endpoint that it names, or none.
        let kept_endpoint = before
            .endpoint
            .as_ref()
            .filter(|_| request.member_epoch != JOINING_EPOCH);
        Profile {
            instance_id: request.instance_id.as_ref().or(before.instance_id.as_ref()).cloned(),
            rack_id: request.rack_id.as_ref().or(before.rack_id.as_ref()).cloned(),
            client_id: same_or(&before.client_id, self.client.id),
            client_host: same_or(&before.client_host, self.client.host),
            rebalance_timeout_ms: match request.rebalance_timeout_ms {
                NO_TIMEOUT => before.rebalance_timeout_ms,
                timeout_ms => timeout_ms,
            },
            topology_epoch: request.topology.as_ref().map_or(before.topology_epoch, |it| it.epoch),
            process_id: Arc::clone(request.process_id.as_ref().unwrap_or(&before.process_id)),
            endpoint: request.user_endpoint.as_ref().or(kept_endpoint).cloned(),
            tags: self.tags.as_ref().unwrap_or(&before.tags).clone(),
        }
    }
}

/// What the protocol has fields for, and Kafka 4.4 does not serve either.
fn unserved(request: &StreamsGroupHeartbeatRequest) -> Option<&'static str> {
    let mut subtopologies = request.topology.iter().flat_map(|it| &it.subtopologies);
    let has_regex = subtopologies.any(|it| !it.source_topic_regex.is_empty());
    has_regex.then_some("Streams groups do not support regular expressions for source topics.")
}

/// Why a request is no valid one.
fn fault(request: &StreamsGroupHeartbeatRequest, client: Client<'_>) -> Option<&'static str> {
    let lists: [&Option<Vec<TaskIds>>; 3] = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let said = lists.iter().filter(|list| list.is_some()).count();
    let are_empty = lists.iter().all(|list| list.as_ref().is_some_and(Vec::is_empty));
    Some(match request.member_epoch {
        _ if is_blank(&request.member_id) => "The member id is empty.",
        _ if is_blank(&request.group_id) => "The group id is empty.",
        _ if request.instance_id.as_deref().is_some_and(is_blank) => "The instance id is empty.",
        _ if request.rack_id.as_deref().is_some_and(is_blank) => "The rack is empty.",
        _ if !are_storable([&*request.group_id, &*request.member_id, client.id, client.host]) => {
            "A name is longer than 32767 bytes."
        }
        // Each member is told the hosts of all.
        _ if request.user_endpoint.as_ref().is_some_and(|it| it.host.len() > 255) => {
            "The host in application.server is longer than 255 bytes."
        }
        JOINING_EPOCH if request.rebalance_timeout_ms == NO_TIMEOUT => {
            "A joining member must provide a rebalance timeout."
        }
        JOINING_EPOCH if !are_empty => "A joining member must send empty task lists.",
        JOINING_EPOCH if request.topology.is_none() => "A joining member must send its topology.",
        JOINING_EPOCH => return None,
        AWAY_EPOCH if request.instance_id.is_none() => "Only a member with an instance id can leave with epoch -2.",
        ..AWAY_EPOCH => "The member epoch must be at least -2.",
        _ if said != 0 && said != lists.len() => "A member must send all three task lists, or none.",
        _ if request.topology.is_some() => "Only a joining member may send a topology.",
        _ => return None,
    })
}
