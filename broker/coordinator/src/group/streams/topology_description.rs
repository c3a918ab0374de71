//! An application's processor graph, which a member sends on request and StreamsGroupDescribe returns (KIP-1331).
//!
//! It is kept in memory only, like that of Kafka's own plug-in. A new coordinator asks for it again.

use client::streams::{
    Field, NodeDescription, TopologyDescription, TopologyDescriptionUpdateRequest, TopologyDescriptionUpdateResponse,
};
use kafka_protocol::ResponseError;

use super::request::CheckedStreamsHeartbeat;
use crate::group::group_entry::Kind;
use crate::group::group_error::GroupError;
use crate::group::member_memory::MemoryCharge;
use crate::group::runtime::Now;
use crate::group::shard::Shard;

/// Minimum time between two requests for a group's description.
const REQUEST_INTERVAL_MS: u64 = 30_000;
/// Approximate memory per wire byte of a description, which has many short names and lists.
const MEMORY_PER_WIRE_BYTE: usize = 8;

/// A group's topology description, and when to request it if it is missing.
#[derive(Debug, Default)]
pub(super) struct Description {
    /// Charged to the offset budget, because it lives as long as the group's offsets.
    stored: Option<(TopologyDescription, MemoryCharge)>,
    /// The earliest time to request the description again, on the monotonic clock.
    next_request_ms: u64,
}

impl Description {
    pub(super) fn get(&self) -> Option<&TopologyDescription> {
        self.stored.as_ref().map(|(description, _)| description)
    }
}

impl Shard {
    /// Whether the response to the heartbeat just handled should request the topology description.
    pub fn needs_topology_description(&mut self, heartbeat: &CheckedStreamsHeartbeat<'_>, now: Now) -> bool {
        let request = heartbeat.request;
        let can_send = heartbeat.client.api_version >= 1 && request.member_epoch >= 0;
        if !can_send || !self.runtime.config.streams.keeps_topology_descriptions {
            return false;
        }
        let Some(Kind::Streams(group)) = self.groups.get_mut(&request.group_id).map(|group| &mut group.kind) else {
            return false;
        };
        let epoch = group
            .member(&request.member_id)
            .map(|member| member.profile.topology_epoch);
        let is_current = group.topology().is_some_and(|topology| epoch == Some(topology.epoch()));
        let description = &mut group.data.transient.description;
        let asks = is_current && description.stored.is_none() && now.monotonic_ms >= description.next_request_ms;
        if asks {
            description.next_request_ms = now.monotonic_ms.saturating_add(REQUEST_INTERVAL_MS);
        }
        asks
    }

    /// Handles a StreamsGroupTopologyDescriptionUpdate.
    ///
    /// # Errors
    /// GROUP_ID_NOT_FOUND, UNKNOWN_MEMBER_ID, STREAMS_INVALID_TOPOLOGY_EPOCH, INVALID_REQUEST; or a memory limit is reached.
    pub fn store_topology_description(&mut self, request: TopologyDescriptionUpdateRequest) -> Result<(), GroupError> {
        let (group, runtime) = self.streams_group(&request.group_id)?;
        group.require_member(&request.member_id)?;
        let description = request.topology_description;
        if group.topology().is_none_or(|it| it.epoch() != request.topology_epoch) {
            let message = "The topology epoch is not the group's.";
            return Err(GroupError::new(ResponseError::StreamsInvalidTopologyEpoch, message));
        } else if let Some(fault) = validation_error(&description) {
            return Err(GroupError::new(ResponseError::InvalidRequest, fault));
        }
        let (bytes, config) = (description.size() * MEMORY_PER_WIRE_BYTE, &runtime.config);
        config.member_memory.check_size(bytes)?;
        if !config.offset_memory.fits(bytes) {
            return Err(GroupError::offset_memory_full());
        }
        let mut charge = config.offset_memory.new_charge();
        charge.set(bytes);
        group.data.transient.description.stored = Some((description, charge));
        Ok(())
    }
}

impl From<GroupError> for TopologyDescriptionUpdateResponse {
    fn from(error: GroupError) -> Self {
        let (error_code, message) = error.into_wire();
        Self {
            throttle_time_ms: 0,
            error_code,
            error_message: message.map(|message| message.as_str().into()),
        }
    }
}

/// Returns the reason if clients could not parse this description.
fn validation_error(description: &TopologyDescription) -> Option<&'static str> {
    let mut nodes = description.subtopologies.iter().flat_map(|it| &it.nodes);
    let mut stores = description
        .global_stores
        .iter()
        .map(|it| (it.source.node_type, it.processor.node_type));
    if nodes.any(|node| !(NodeDescription::SOURCE..=NodeDescription::SINK).contains(&node.node_type)) {
        Some("A node has an unknown type.")
    } else if stores.any(|types| types != (NodeDescription::SOURCE, NodeDescription::PROCESSOR)) {
        Some("A global store must consist of a source and a processor.")
    } else {
        None
    }
}
