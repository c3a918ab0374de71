//! An application's processor graph, which a member sends on request and StreamsGroupDescribe returns (KIP-1331).
//!
//! It is kept in memory only, like that of Kafka's own plug-in. A new coordinator asks for it again.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::streams_group_describe_response as described;
use kafka_protocol::messages::streams_group_topology_description_update_request::TopologyDescription;
use kafka_protocol::messages::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable};

use super::request::CheckedStreamsHeartbeat;
use crate::group::group_entry::Kind;
use crate::group::group_error::GroupError;
use crate::group::member_memory::MemoryCharge;
use crate::group::runtime::Now;
use crate::group::shard::{Shard, names_fit_in_record};

/// Minimum time between two requests for a group's description.
const REQUEST_INTERVAL_MS: u64 = 30_000;
/// Approximate memory per wire byte of a decoded description, which has many short names and lists.
const MEMORY_PER_WIRE_BYTE: usize = 8;
const SAME_LAYOUT: &str = "a description has the same fields in both APIs";

// The types of nodes.
const SOURCE: i8 = 1;
const PROCESSOR: i8 = 2;
const SINK: i8 = 3;

/// A group's topology description, and when to request it if it is missing.
#[derive(Debug, Default)]
pub(super) struct Description {
    /// Encoded. Charged to the offset budget, because it lives as long as the group's offsets.
    stored: Option<(Bytes, MemoryCharge)>,
    /// The earliest time to request the description again, on the monotonic clock.
    next_request_ms: u64,
}

impl Description {
    pub(super) fn get(&self) -> Option<described::TopologyDescription> {
        let (encoded, _) = self.stored.as_ref()?;
        Some(Decodable::decode(&mut encoded.clone(), 1).expect(SAME_LAYOUT))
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
        let Some(Kind::Streams(group)) = self
            .groups
            .get_mut(request.group_id.as_str())
            .map(|group| &mut group.kind)
        else {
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
    pub fn store_topology_description(
        &mut self,
        request: StreamsGroupTopologyDescriptionUpdateRequest,
    ) -> Result<(), GroupError> {
        let (group, runtime) = self.streams_group(&request.group_id)?;
        group.require_member(&request.member_id)?;
        let description = request.topology_description;
        if group.topology().is_none_or(|it| it.epoch() != request.topology_epoch) {
            let message = "The topology epoch is not the group's.";
            return Err(GroupError::new(ResponseError::StreamsInvalidTopologyEpoch, message));
        } else if let Some(fault) = validation_error(&description) {
            return Err(GroupError::new(ResponseError::InvalidRequest, fault));
        }
        let (bytes, config) = (description.compute_size(0).expect(SAME_LAYOUT), &runtime.config);
        config.member_memory.check_size(bytes * MEMORY_PER_WIRE_BYTE)?;
        if !config.offset_memory.fits(bytes) {
            return Err(GroupError::offset_memory_full());
        }
        let mut charge = config.offset_memory.new_charge();
        charge.set(bytes);
        let mut encoded = Vec::<u8>::with_capacity(bytes);
        description.encode(&mut encoded, 0).expect(SAME_LAYOUT);
        group.data.transient.description.stored = Some((encoded.into(), charge));
        Ok(())
    }
}

impl From<GroupError> for StreamsGroupTopologyDescriptionUpdateResponse {
    fn from(error: GroupError) -> Self {
        let (error_code, message) = error.into_wire();
        Self::default().with_error_code(error_code).with_error_message(message)
    }
}

/// Returns the reason if clients could not parse this description.
fn validation_error(description: &TopologyDescription) -> Option<&'static str> {
    let (parts, stores) = (&description.subtopologies, &description.global_stores);
    let mut nodes = parts
        .iter()
        .flat_map(|it| &it.nodes)
        .chain(stores.iter().flat_map(|it| [&it.source, &it.processor]));
    let names = nodes.clone().flat_map(|node| {
        let topics = node.source_topics.iter().chain(&node.sink_topic).map(|topic| &topic.0);
        topics.chain([&node.name]).chain(&node.stores).chain(&node.successors)
    });
    let names = names.chain(parts.iter().map(|it| &it.subtopology_id));
    if stores
        .iter()
        .any(|it| (it.source.node_type, it.processor.node_type) != (SOURCE, PROCESSOR))
    {
        Some("A global store must consist of a source and a processor.")
    } else if nodes.any(|node| !(SOURCE..=SINK).contains(&node.node_type)) {
        Some("A node has an unknown type.")
    } else if !names_fit_in_record(names.map(|name| name.as_str())) {
        Some("A name is longer than 32767 bytes.")
    } else {
        None
    }
}
