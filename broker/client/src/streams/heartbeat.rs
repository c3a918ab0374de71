//! StreamsGroupHeartbeat.

use std::sync::Arc;

use super::STREAMS_GROUP_HEARTBEAT;
use super::field::{api, structures};

api!(
    STREAMS_GROUP_HEARTBEAT,
    0,
    StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse
);
api!(message StreamsGroupHeartbeatResponseV1, 1, 1);

structures! {
    /// Joins, stays in or leaves a group. Null fields are unchanged since the last heartbeat.
    StreamsGroupHeartbeatRequest {
        group_id: Arc<str>,
        member_id: Arc<str>,
        /// 0 to join, −1 to leave, −2 for a static member that leaves temporarily.
        member_epoch: i32,
        endpoint_information_epoch: i32,
        instance_id: Option<Arc<str>>,
        rack_id: Option<Arc<str>>,
        /// −1 if unchanged.
        rebalance_timeout_ms: i32,
        topology: Option<Topology>,
        active_tasks: Option<Vec<TaskIds>>,
        standby_tasks: Option<Vec<TaskIds>>,
        warmup_tasks: Option<Vec<TaskIds>>,
        process_id: Option<Arc<str>>,
        user_endpoint: Option<Endpoint>,
        client_tags: Option<Vec<KeyValue>>,
        task_offsets: Option<Vec<TaskOffset>>,
        task_end_offsets: Option<Vec<TaskOffset>>,
        shutdown_application: bool,
    }

    /// A member's epoch and assignment. Null fields are unchanged since the last heartbeat.
    StreamsGroupHeartbeatResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<Arc<str>>,
        member_id: Arc<str>,
        member_epoch: i32,
        heartbeat_interval_ms: i32,
        acceptable_recovery_lag: i32,
        task_offset_interval_ms: i32,
        status: Option<Vec<Status>>,
        active_tasks: Option<Vec<TaskIds>>,
        standby_tasks: Option<Vec<TaskIds>>,
        warmup_tasks: Option<Vec<TaskIds>>,
        endpoint_information_epoch: i32,
        partitions_by_user_endpoint: Option<Vec<EndpointPartitions>>,
    }

    /// The version 1 response. The request is the same as in version 0.
    StreamsGroupHeartbeatResponseV1 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<Arc<str>>,
        member_id: Arc<str>,
        member_epoch: i32,
        heartbeat_interval_ms: i32,
        task_offset_interval_ms: i32,
        acceptable_recovery_lag: i64,
        status: Option<Vec<Status>>,
        active_tasks: Option<Vec<TaskIds>>,
        standby_tasks: Option<Vec<TaskIds>>,
        warmup_tasks: Option<Vec<TaskIds>>,
        topology_description_required: bool,
        endpoint_information_epoch: i32,
        partitions_by_user_endpoint: Option<Vec<EndpointPartitions>>,
    }

    /// The topics that each subtopology reads and writes. The group's topology record uses the same encoding.
    Topology {
        epoch: i32,
        subtopologies: Vec<Subtopology>,
    }

    /// A part of a topology, with one task per input partition.
    Subtopology {
        subtopology_id: Arc<str>,
        source_topics: Vec<Arc<str>>,
        source_topic_regex: Vec<Arc<str>>,
        state_changelog_topics: Vec<TopicInfo>,
        repartition_sink_topics: Vec<Arc<str>>,
        repartition_source_topics: Vec<TopicInfo>,
        copartition_groups: Vec<CopartitionGroup>,
    }

    /// An internal topic that the broker creates for an application.
    TopicInfo {
        name: Arc<str>,
        /// 0 lets the broker choose.
        partitions: i32,
        /// 0 for the broker's default.
        replication_factor: i16,
        topic_configs: Vec<KeyValue>,
    }

    /// Topics that need the same partition count, as indexes into their subtopology's lists.
    CopartitionGroup {
        source_topics: Vec<i16>,
        source_topic_regex: Vec<i16>,
        repartition_source_topics: Vec<i16>,
    }

    /// Tasks of one subtopology.
    TaskIds {
        subtopology_id: Arc<str>,
        partitions: Vec<i32>,
    }

    /// How far a task has read its changelogs.
    TaskOffset {
        subtopology_id: Arc<str>,
        partition: i32,
        offset: i64,
    }

    /// Where an instance answers interactive queries.
    Endpoint {
        host: Arc<str>,
        port: u16,
    }

    /// A topic config or a client tag.
    KeyValue {
        key: Arc<str>,
        value: Arc<str>,
    }

    /// A non-fatal condition of a member or its group.
    Status {
        status_code: i8,
        status_detail: Arc<str>,
    }

    /// The partitions whose state is hosted at one member's endpoint.
    EndpointPartitions {
        user_endpoint: Endpoint,
        active_partitions: Vec<TopicPartitions>,
        standby_partitions: Vec<TopicPartitions>,
    }

    /// Partitions of one topic.
    TopicPartitions {
        topic: Arc<str>,
        partitions: Vec<i32>,
    }
}

impl Status {
    /// The member's topology is older than its group's.
    pub const STALE_TOPOLOGY: i8 = 0;
    /// Source topics do not exist.
    pub const MISSING_SOURCE_TOPICS: i8 = 1;
    /// Topics do not have the number of partitions that they need.
    pub const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
    /// Internal topics have not been created yet.
    pub const MISSING_INTERNAL_TOPICS: i8 = 3;
    /// A member has requested a shutdown of the whole application.
    pub const SHUTDOWN_APPLICATION: i8 = 4;
    /// Task assignment is postponed.
    pub const ASSIGNMENT_DELAYED: i8 = 5;
    /// The member lacks a client tag that its group requires. From version 1 on.
    pub const MISSING_CLIENT_TAGS: i8 = 6;
}

impl From<StreamsGroupHeartbeatResponse> for StreamsGroupHeartbeatResponseV1 {
    /// The fields that version 1 adds have their defaults.
    fn from(response: StreamsGroupHeartbeatResponse) -> Self {
        Self {
            throttle_time_ms: response.throttle_time_ms,
            error_code: response.error_code,
            error_message: response.error_message,
            member_id: response.member_id,
            member_epoch: response.member_epoch,
            heartbeat_interval_ms: response.heartbeat_interval_ms,
            task_offset_interval_ms: response.task_offset_interval_ms,
            acceptable_recovery_lag: -1,
            status: response.status,
            active_tasks: response.active_tasks,
            standby_tasks: response.standby_tasks,
            warmup_tasks: response.warmup_tasks,
            topology_description_required: false,
            endpoint_information_epoch: response.endpoint_information_epoch,
            partitions_by_user_endpoint: response.partitions_by_user_endpoint,
        }
    }
}
