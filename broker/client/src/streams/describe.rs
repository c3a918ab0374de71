//! StreamsGroupDescribe.

use std::sync::Arc;

use super::field::{api, structures};
use super::{Endpoint, KeyValue, STREAMS_GROUP_DESCRIBE, TaskIds, TaskOffset, TopicInfo, TopologyDescription};

api!(
    STREAMS_GROUP_DESCRIBE,
    0,
    StreamsGroupDescribeRequest,
    StreamsGroupDescribeResponse
);
api!(
    STREAMS_GROUP_DESCRIBE,
    1,
    StreamsGroupDescribeRequestV1,
    StreamsGroupDescribeResponseV1
);

structures! {
    /// Describes groups that share a coordinator.
    StreamsGroupDescribeRequest {
        group_ids: Vec<Arc<str>>,
        include_authorized_operations: bool,
    }

    /// Has one entry per requested group.
    StreamsGroupDescribeResponse {
        throttle_time_ms: i32,
        groups: Vec<DescribedGroup>,
    }

    /// A group's description, or an error.
    DescribedGroup {
        error_code: i16,
        error_message: Option<Arc<str>>,
        group_id: Arc<str>,
        group_state: Arc<str>,
        group_epoch: i32,
        assignment_epoch: i32,
        topology: Option<DescribedTopology>,
        members: Vec<DescribedMember>,
        /// `i32::MIN` if not requested.
        authorized_operations: i32,
    }

    /// The request of version 1.
    StreamsGroupDescribeRequestV1 {
        group_ids: Vec<Arc<str>>,
        include_authorized_operations: bool,
        include_topology_description: bool,
    }

    /// The response of version 1.
    StreamsGroupDescribeResponseV1 {
        throttle_time_ms: i32,
        groups: Vec<DescribedGroupV1>,
    }

    /// A [`DescribedGroup`] with the fields that version 1 adds.
    DescribedGroupV1 {
        error_code: i16,
        error_message: Option<Arc<str>>,
        group_id: Arc<str>,
        group_state: Arc<str>,
        group_epoch: i32,
        assignment_epoch: i32,
        topology: Option<DescribedTopology>,
        members: Vec<DescribedMember>,
        authorized_operations: i32,
        topology_description: Option<TopologyDescription>,
        /// 0 if it was not requested, else [`Self::NOT_STORED`] or [`Self::AVAILABLE`].
        topology_description_status: i8,
        assignor_name: Option<Arc<str>>,
    }

    /// A group's topology. Includes the partition counts of internal topics once the group is ready.
    DescribedTopology {
        epoch: i32,
        subtopologies: Option<Vec<DescribedSubtopology>>,
    }

    /// The input, output and changelog topics of a subtopology.
    DescribedSubtopology {
        subtopology_id: Arc<str>,
        source_topics: Vec<Arc<str>>,
        repartition_sink_topics: Vec<Arc<str>>,
        state_changelog_topics: Vec<TopicInfo>,
        repartition_source_topics: Vec<TopicInfo>,
    }

    /// A member: one thread of an instance of the application.
    DescribedMember {
        member_id: Arc<str>,
        member_epoch: i32,
        instance_id: Option<Arc<str>>,
        rack_id: Option<Arc<str>>,
        client_id: Arc<str>,
        client_host: Arc<str>,
        topology_epoch: i32,
        process_id: Arc<str>,
        user_endpoint: Option<Endpoint>,
        client_tags: Vec<KeyValue>,
        task_offsets: Vec<TaskOffset>,
        task_end_offsets: Vec<TaskOffset>,
        assignment: Assignment,
        target_assignment: Assignment,
        is_classic: bool,
    }

    /// A member's tasks. The target assignment record uses the same encoding.
    Assignment {
        active_tasks: Vec<TaskIds>,
        standby_tasks: Vec<TaskIds>,
        warmup_tasks: Vec<TaskIds>,
    }
}

impl DescribedGroup {
    /// Creates an error entry for a group.
    pub fn refused(group_id: &Arc<str>, error_code: i16, error_message: Option<&str>) -> Self {
        Self {
            error_code,
            error_message: error_message.map(Into::into),
            group_id: Arc::clone(group_id),
            authorized_operations: i32::MIN,
            ..Self::default()
        }
    }
}

impl DescribedGroupV1 {
    /// The coordinator has no description of the group's topology.
    pub const NOT_STORED: i8 = 1;
    /// The response has the description.
    pub const AVAILABLE: i8 = 3;
}

impl From<DescribedGroup> for DescribedGroupV1 {
    fn from(group: DescribedGroup) -> Self {
        Self {
            error_code: group.error_code,
            error_message: group.error_message,
            group_id: group.group_id,
            group_state: group.group_state,
            group_epoch: group.group_epoch,
            assignment_epoch: group.assignment_epoch,
            topology: group.topology,
            members: group.members,
            authorized_operations: group.authorized_operations,
            ..Self::default()
        }
    }
}

impl From<DescribedGroupV1> for DescribedGroup {
    fn from(group: DescribedGroupV1) -> Self {
        Self {
            error_code: group.error_code,
            error_message: group.error_message,
            group_id: group.group_id,
            group_state: group.group_state,
            group_epoch: group.group_epoch,
            assignment_epoch: group.assignment_epoch,
            topology: group.topology,
            members: group.members,
            authorized_operations: group.authorized_operations,
        }
    }
}

impl From<StreamsGroupDescribeRequest> for StreamsGroupDescribeRequestV1 {
    fn from(request: StreamsGroupDescribeRequest) -> Self {
        Self {
            group_ids: request.group_ids,
            include_authorized_operations: request.include_authorized_operations,
            include_topology_description: false,
        }
    }
}
