//! StreamsGroupTopologyDescriptionUpdate (KIP-1331).

use std::sync::Arc;

use super::STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE;
use super::field::{api, structures};

api!(
    STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE,
    0,
    TopologyDescriptionUpdateRequest,
    TopologyDescriptionUpdateResponse
);

structures! {
    /// A member sends the description that a heartbeat response asked for.
    TopologyDescriptionUpdateRequest {
        group_id: Arc<str>,
        member_id: Arc<str>,
        topology_epoch: i32,
        topology_description: TopologyDescription,
    }

    /// Whether the description was stored.
    TopologyDescriptionUpdateResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<Arc<str>>,
    }

    /// An application's processor graph. It is for display, and has no effect on assignment.
    TopologyDescription {
        subtopologies: Vec<SubtopologyDescription>,
        global_stores: Vec<GlobalStoreDescription>,
    }

    /// The nodes of one subtopology.
    SubtopologyDescription {
        subtopology_id: Arc<str>,
        nodes: Vec<NodeDescription>,
    }

    /// A source, processor or sink.
    NodeDescription {
        name: Arc<str>,
        node_type: i8,
        source_topics: Vec<Arc<str>>,
        sink_topic: Option<Arc<str>>,
        stores: Vec<Arc<str>>,
        successors: Vec<Arc<str>>,
    }

    /// The two nodes that fill a global store.
    GlobalStoreDescription {
        source: NodeDescription,
        processor: NodeDescription,
    }
}

impl NodeDescription {
    /// The node reads topics.
    pub const SOURCE: i8 = 1;
    /// The node processes records.
    pub const PROCESSOR: i8 = 2;
    /// The node writes a topic.
    pub const SINK: i8 = 3;
}
