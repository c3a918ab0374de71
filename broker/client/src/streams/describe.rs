//! StreamsGroupDescribe.

use std::sync::Arc;

use super::field::{api, structures};
use super::{Endpoint, KeyValue, STREAMS_GROUP_DESCRIBE, TaskIds, TaskOffset, TopicInfo};

api!(
    STREAMS_GROUP_DESCRIBE,
    StreamsGroupDescribeRequest,
    StreamsGroupDescribeResponse
);

structures! {
    /// Asks for groups of one coordinator.
    StreamsGroupDescribeRequest {
        group_ids: Vec<Arc<str>>,
        include_authorized_operations: bool,
    }

    /// The groups that were asked for.
    StreamsGroupDescribeResponse {
        throttle_time_ms: i32,
        groups: Vec<DescribedGroup>,
    }

    /// A group, or why it is not described.
    DescribedGroup {
        error_code: i16,
        error_message: Option<Arc<str>>,
        group_id: Arc<str>,
        group_state: Arc<str>,
        group_epoch: i32,
        assignment_epoch: i32,
        topology: Option<DescribedTopology>,
        members: Vec<DescribedMember>,
        /// The least number where they were not asked for.
        authorized_operations: i32,
    }

    /// A group's topology; once the group is ready, with the partitions that its internal topics have.
    DescribedTopology {
        epoch: i32,
        subtopologies: Option<Vec<DescribedSubtopology>>,
    }

    /// A part of it.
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

    /// A member's tasks. The record of its target has them in the same form.
    Assignment {
        active_tasks: Vec<TaskIds>,
        standby_tasks: Vec<TaskIds>,
        warmup_tasks: Vec<TaskIds>,
    }
}

impl DescribedGroup {
    /// What stands for a group that is not described.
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
