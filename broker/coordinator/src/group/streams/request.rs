//! Stateless validation of a StreamsGroupHeartbeat, and extraction of its member's profile and tasks.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::StreamsGroupHeartbeatRequest;
use kafka_protocol::messages::streams_group_describe_response::{Endpoint, KeyValue, TaskOffset};
use kafka_protocol::messages::streams_group_heartbeat_request::TaskIds;

use super::member::{Profile, Role, Tasks};
use super::topology::{self, Topology};
use crate::group::assigned::epochs::{JOINING_EPOCH, STATIC_LEAVE_EPOCH};
use crate::group::assigned::heartbeat::{NO_TIMEOUT, is_blank};
use crate::group::group_error::GroupError;
use crate::group::runtime::{Client, str_bytes};
use crate::group::shard::names_fit_in_record;

/// A heartbeat that has passed the stateless validation, which needs no coordinator lock. What the group keeps is
/// copied, because the request's strings keep its frame alive.
#[derive(Debug)]
pub struct CheckedStreamsHeartbeat<'a> {
    pub(super) request: &'a StreamsGroupHeartbeatRequest,
    pub(super) client: Client<'a>,
    /// A joining member's topology, and its approximate size in memory.
    pub(super) topology: Option<(Arc<Topology>, usize)>,
    /// Sorted and deduplicated by key.
    tags: Option<Vec<KeyValue>>,
    /// The task offsets and the task end offsets, each sorted by task.
    pub(super) offsets: [Option<Vec<TaskOffset>>; 2],
}

impl<'a> CheckedStreamsHeartbeat<'a> {
    /// Validates a request.
    ///
    /// # Errors
    /// INVALID_REQUEST, STREAMS_INVALID_TOPOLOGY.
    pub fn new(request: &'a StreamsGroupHeartbeatRequest, client: Client<'a>) -> Result<Self, GroupError> {
        let sent = request.topology.as_ref();
        let invalid = |reason| Err(GroupError::new(ResponseError::StreamsInvalidTopology, reason));
        if let Some(fault) = sent.and_then(topology::topic_name_error) {
            return invalid(fault);
        } else if let Some(fault) = unsupported_feature(request).or_else(|| validation_error(request, client)) {
            return Err(GroupError::new(ResponseError::InvalidRequest, fault));
        } else if let Some(fault) = sent.and_then(topology::validation_error) {
            return invalid(fault);
        }
        let tags = request.client_tags.as_ref().map(|tags| {
            let by_key: BTreeMap<_, _> = tags.iter().map(|tag| (&tag.key, &tag.value)).collect();
            let by_key = by_key.into_iter();
            by_key
                .map(|(key, value)| {
                    KeyValue::default()
                        .with_key(str_bytes(key))
                        .with_value(str_bytes(value))
                })
                .collect()
        });
        let offsets: [Option<Vec<TaskOffset>>; 2] = [&request.task_offsets, &request.task_end_offsets].map(|offsets| {
            let by_task = offsets
                .as_ref()?
                .iter()
                .map(|it| ((it.subtopology_id.as_str(), it.partition), it.offset));
            let by_task = by_task.collect::<BTreeMap<_, _>>().into_iter();
            let copies = by_task.map(|((id, partition), offset)| {
                TaskOffset::default()
                    .with_subtopology_id(str_bytes(id))
                    .with_partition(partition)
                    .with_offset(offset)
            });
            Some(copies.collect())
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
            topology: sent.map(|sent| (Arc::new(Topology::new(sent.clone())), topology::memory_bytes(sent))),
            tags,
        })
    }

    /// Number of tasks that the member reports as owned.
    pub(super) fn owned_task_count(&self) -> usize {
        let lists = [
            &self.request.active_tasks,
            &self.request.standby_tasks,
            &self.request.warmup_tasks,
        ];
        let lists = lists.into_iter().flatten().flatten();
        lists.map(|list| list.partitions.len()).sum()
    }

    /// Returns the tasks that the member reports as owned; `None` if the request omits them.
    pub(super) fn owned_tasks(&self, topology: &Topology) -> Option<Tasks> {
        let active = topology.resolve_tasks(self.request.active_tasks.as_ref()?);
        let standby = topology.resolve_tasks(self.request.standby_tasks.as_ref()?);
        let active = active.map(|task| (Role::Active, task));
        Some(active.chain(standby.map(|task| (Role::Standby, task))).collect())
    }

    /// Returns `before` updated with the request's fields.
    pub(super) fn updated_profile(&self, before: &Profile) -> Profile {
        let request = self.request;
        let same_or = |before: &Arc<str>, sent: &str| match **before == *sent {
            true => Arc::clone(before),
            false => sent.into(),
        };
        // A joining member inherits neither the previous endpoint nor the rack.
        let inherits = request.member_epoch != JOINING_EPOCH;
        let kept_endpoint = before.endpoint.as_ref().filter(|_| inherits);
        let kept_rack = before.rack_id.as_ref().filter(|_| inherits);
        let endpoint = request.user_endpoint.as_ref();
        let endpoint = endpoint.map(|it| Endpoint::default().with_host(str_bytes(&it.host)).with_port(it.port));
        Profile {
            instance_id: request
                .instance_id
                .as_deref()
                .map(Arc::from)
                .or_else(|| before.instance_id.clone()),
            rack_id: request.rack_id.as_deref().map(Arc::from).or_else(|| kept_rack.cloned()),
            client_id: same_or(&before.client_id, self.client.id),
            client_host: same_or(&before.client_host, self.client.host),
            rebalance_timeout_ms: match request.rebalance_timeout_ms {
                NO_TIMEOUT => before.rebalance_timeout_ms,
                timeout_ms => timeout_ms,
            },
            topology_epoch: request.topology.as_ref().map_or(before.topology_epoch, |it| it.epoch),
            process_id: same_or(
                &before.process_id,
                request.process_id.as_deref().unwrap_or(&before.process_id),
            ),
            endpoint: endpoint.or_else(|| kept_endpoint.cloned()),
            tags: self.tags.as_ref().unwrap_or(&before.tags).clone(),
        }
    }
}

/// Returns an error message if the request uses a protocol feature that Kafka 4.4 does not implement either.
fn unsupported_feature(request: &StreamsGroupHeartbeatRequest) -> Option<&'static str> {
    let mut subtopologies = request.topology.iter().flat_map(|it| &it.subtopologies);
    let has_regex = subtopologies.any(|it| !it.source_topic_regex.is_empty());
    has_regex.then_some("Streams groups do not support regular expressions for source topics.")
}

/// The strings that the group keeps, except those with stricter limits.
fn kept_names(request: &StreamsGroupHeartbeatRequest) -> impl Iterator<Item = &str> {
    let subtopologies = request.topology.iter().flat_map(|it| &it.subtopologies);
    let internal = subtopologies.flat_map(|it| it.state_changelog_topics.iter().chain(&it.repartition_source_topics));
    let pairs = internal
        .flat_map(|topic| &topic.topic_configs)
        .chain(request.client_tags.iter().flatten());
    let offsets = request.task_offsets.iter().chain(&request.task_end_offsets).flatten();
    [&request.group_id.0, &request.member_id]
        .into_iter()
        .chain(
            [&request.instance_id, &request.rack_id, &request.process_id]
                .into_iter()
                .flatten(),
        )
        .chain(pairs.flat_map(|it| [&it.key, &it.value]))
        .chain(offsets.map(|it| &it.subtopology_id))
        .map(|name| name.as_str())
}

/// Returns the reason if the request is invalid.
fn validation_error(request: &StreamsGroupHeartbeatRequest, client: Client<'_>) -> Option<&'static str> {
    let lists: [&Option<Vec<TaskIds>>; 3] = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let sent = lists.iter().filter(|list| list.is_some()).count();
    let are_empty = lists.iter().all(|list| list.as_ref().is_some_and(Vec::is_empty));
    Some(match request.member_epoch {
        _ if is_blank(&request.member_id) => "The member id is empty.",
        _ if is_blank(&request.group_id) => "The group id is empty.",
        _ if request.instance_id.as_deref().is_some_and(is_blank) => "The instance id is empty.",
        _ if request.rack_id.as_deref().is_some_and(is_blank) => "The rack is empty.",
        _ if !names_fit_in_record(kept_names(request).chain([client.id, client.host])) => {
            "A name is longer than 32767 bytes."
        }
        // Limited because every member receives the hosts of all members.
        _ if request.user_endpoint.as_ref().is_some_and(|it| it.host.len() > 255) => {
            "The host in application.server is longer than 255 bytes."
        }
        JOINING_EPOCH if request.rebalance_timeout_ms == NO_TIMEOUT => {
            "A joining member must provide a rebalance timeout."
        }
        JOINING_EPOCH if !are_empty => "A joining member must send empty task lists.",
        JOINING_EPOCH if request.topology.is_none() => "A joining member must send its topology.",
        JOINING_EPOCH => return None,
        STATIC_LEAVE_EPOCH if request.instance_id.is_none() => {
            "Only a member with an instance id can leave with epoch -2."
        }
        ..STATIC_LEAVE_EPOCH => "The member epoch must be at least -2.",
        _ if sent != 0 && sent != lists.len() => "A member must send all three task lists, or none.",
        _ if request.topology.is_some() => "Only a joining member may send a topology.",
        _ => return None,
    })
}
