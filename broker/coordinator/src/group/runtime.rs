//! A shard's state other than its groups: the time, timers, pending appends and effects.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsResponse, ConsumerGroupHeartbeatResponse, DeleteShareGroupOffsetsResponse, HeartbeatResponse,
    JoinGroupResponse, LeaveGroupResponse, OffsetCommitResponse, OffsetDeleteResponse, ShareGroupHeartbeatResponse,
    StreamsGroupHeartbeatResponse, SyncGroupResponse,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::appends::{AppendId, Appends, Change, Completion, PendingAppend, TransactionalAppend, Waiter};
use super::config::GroupConfig;
use super::metrics::Counters;
use super::share::state_requests::StateChangeQueue;
use super::timers::{Timer, TimerKey, Timers};
use node::ClockWatch;
use node::metadata::image::Image;

pub use crate::machine::{Now, Token};

/// The sender and API version of a request.
#[derive(Debug, Clone, Copy)]
pub struct Client<'a> {
    /// The client id of the request header.
    pub id: &'a str,
    /// The peer's address as Kafka shows it: `/127.0.0.1`.
    pub host: &'a str,
    /// The version of the request.
    pub api_version: i16,
}

/// Makes the unique part of member ids. Injected, so that a simulation can replay.
pub type UuidSource = Box<dyn FnMut() -> Uuid + Send>;

/// Returns the current cluster metadata, for topics and group configuration. `None` is treated as empty metadata.
pub type MetadataSource = Box<dyn Fn() -> Option<Arc<Image>> + Send>;

/// A response or append for the caller to execute.
pub type Effect = crate::machine::Effect<Response>;

/// The response to a group request.
#[derive(Debug, Clone, PartialEq)]
pub enum Response {
    JoinGroup(JoinGroupResponse),
    SyncGroup(SyncGroupResponse),
    Heartbeat(HeartbeatResponse),
    LeaveGroup(LeaveGroupResponse),
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse),
    StreamsGroupHeartbeat(StreamsGroupHeartbeatResponse),
    OffsetCommit(OffsetCommitResponse),
    /// The result for one group of an OffsetFetch.
    OffsetFetch(OffsetFetchResponseGroup),
    ShareGroupHeartbeat(ShareGroupHeartbeatResponse),
    AlterShareGroupOffsets(AlterShareGroupOffsetsResponse),
    DeleteShareGroupOffsets(DeleteShareGroupOffsetsResponse),
    OffsetDelete(OffsetDeleteResponse),
    /// The results for this shard's groups of a DeleteGroups.
    DeleteGroups(Vec<DeletableGroupResult>),
    /// The result of writing a transaction marker.
    Marker(Result<(), ResponseError>),
}

pub(crate) struct Runtime {
    pub(crate) config: GroupConfig,
    pub(crate) now: Now,
    pub(crate) clock: ClockWatch,
    pub(crate) is_time_agreed: bool,
    pub(crate) timers: Timers,
    pub(crate) appends: Appends,
    pub(crate) effects: VecDeque<Effect>,
    pub(crate) share_orders: StateChangeQueue,
    pub(crate) counters: Counters,
    pub(crate) metadata: MetadataSource,
    /// Whether a topic is known to be deleted. One that is merely missing may be newer than this node's metadata.
    pub(crate) is_deleted: Box<dyn Fn(Uuid) -> bool + Send>,
    uuids: UuidSource,
}

impl Runtime {
    pub(crate) fn new(config: GroupConfig, uuids: UuidSource) -> Self {
        Self {
            config,
            now: Now::default(),
            clock: ClockWatch::default(),
            is_time_agreed: true,
            timers: Timers::default(),
            appends: Appends::default(),
            effects: VecDeque::new(),
            share_orders: StateChangeQueue::default(),
            counters: Counters::default(),
            metadata: Box::new(|| None),
            is_deleted: Box::new(|_| false),
            uuids,
        }
    }

    pub(crate) fn respond(&mut self, token: Token, response: Response) {
        self.effects.push_back(Effect::Respond { token, response });
    }

    /// Sets a timer that fires `delay_ms` from now.
    pub(crate) fn schedule(&mut self, delay_ms: u64, timer: Timer) -> TimerKey {
        self.timers
            .schedule(self.now.monotonic_ms.saturating_add(delay_ms), timer)
    }

    /// Queues an append. `completion` and `waiters` receive its result.
    pub(crate) fn append(&mut self, changes: Vec<Change>, completion: Completion, waiters: Vec<Waiter>) -> AppendId {
        let records = changes.iter().map(Change::encode_record).collect();
        let id = self.track_append(changes, None, completion, waiters);
        self.effects.push_back(Effect::Append { id, records });
        id
    }

    /// Registers a pending append and starts its timeout. The caller queues the effect.
    pub(crate) fn track_append(
        &mut self,
        changes: Vec<Change>,
        transaction: Option<TransactionalAppend>,
        completion: Completion,
        waiters: Vec<Waiter>,
    ) -> AppendId {
        let id = self.appends.next_id();
        let timer = Some(self.schedule(self.config.offset_commit_timeout_ms, Timer::AppendTimeout(id)));
        let append = PendingAppend {
            changes,
            transaction,
            completion,
            waiters,
            timer,
            result: None,
        };
        self.appends.push(id, append);
        id
    }

    /// Generates a classic member id from the client or instance id and a UUID (Kafka:
    /// `ClassicGroup.generateMemberId`).
    pub(crate) fn new_member_id(&mut self, prefix: &str) -> String {
        format!("{prefix}-{}", (self.uuids)())
    }

    /// Generates a consumer group member id: a base64 UUID, as in Kafka.
    pub(crate) fn new_base64_member_id(&mut self) -> Arc<str> {
        URL_SAFE_NO_PAD.encode((self.uuids)().as_bytes()).into()
    }

    /// The cluster's metadata.
    pub(crate) fn image(&self) -> Arc<Image> {
        (self.metadata)().unwrap_or_else(|| Arc::new(Image::empty("")))
    }
}

impl fmt::Debug for Runtime {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Runtime")
            .field("now", &self.now)
            .field("timers", &self.timers)
            .finish_non_exhaustive()
    }
}

/// A copy of a string for a response.
pub(crate) fn str_bytes(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Converts a client's timeout, treating negative values as 0.
pub(crate) fn non_negative_ms(timeout_ms: i32) -> u64 {
    u64::try_from(timeout_ms).unwrap_or(0)
}
