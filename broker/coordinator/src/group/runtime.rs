//! What a shard's decisions act on besides its groups: the time, the timers, the appends under way, the effects.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use client::streams::StreamsGroupHeartbeatResponse;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsResponse, ShareGroupHeartbeatResponse,
};
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatResponse, HeartbeatResponse, JoinGroupResponse, LeaveGroupResponse, OffsetCommitResponse,
    OffsetDeleteResponse, SyncGroupResponse,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::appends::{AppendId, Appends, Change, Completion, InTransaction, Waiter};
use super::config::GroupConfig;
use super::metrics::Counters;
use super::share::state_requests::Orders;
use super::timers::{Timer, TimerKey, Timers};
use node::ClockWatch;
use node::metadata::image::Image;

pub use crate::machine::{Now, Token};

/// Who sends a request, and in which version of its API.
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

/// Gives the cluster's metadata as it is now: topics, and what is set for groups. `None` is as good as empty.
pub type MetadataSource = Box<dyn Fn() -> Option<Arc<Image>> + Send>;

/// What the shard wants done.
pub type Effect = crate::machine::Effect<Response>;

/// An answer.
#[derive(Debug, Clone, PartialEq)]
pub enum Response {
    /// To JoinGroup.
    JoinGroup(JoinGroupResponse),
    /// To SyncGroup.
    SyncGroup(SyncGroupResponse),
    /// To Heartbeat.
    Heartbeat(HeartbeatResponse),
    /// To LeaveGroup.
    LeaveGroup(LeaveGroupResponse),
    /// To ConsumerGroupHeartbeat.
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse),
    /// To StreamsGroupHeartbeat.
    StreamsGroupHeartbeat(StreamsGroupHeartbeatResponse),
    /// To OffsetCommit.
    OffsetCommit(OffsetCommitResponse),
    /// To one group of an OffsetFetch.
    OffsetFetch(OffsetFetchResponseGroup),
    /// To ShareGroupHeartbeat.
    ShareGroupHeartbeat(ShareGroupHeartbeatResponse),
    /// To AlterShareGroupOffsets.
    AlterShareGroupOffsets(AlterShareGroupOffsetsResponse),
    /// To DeleteShareGroupOffsets.
    DeleteShareGroupOffsets(DeleteShareGroupOffsetsResponse),
    /// To OffsetDelete.
    OffsetDelete(OffsetDeleteResponse),
    /// To those groups of a DeleteGroups that this shard was asked to delete.
    DeleteGroups(Vec<DeletableGroupResult>),
    /// To the marker of a transaction: whether it is committed.
    Marker(Result<(), ResponseError>),
}

/// See the module.
pub(crate) struct Runtime {
    pub(crate) config: GroupConfig,
    pub(crate) now: Now,
    pub(crate) clock: ClockWatch,
    pub(crate) is_time_agreed: bool,
    pub(crate) timers: Timers,
    pub(crate) appends: Appends,
    pub(crate) effects: VecDeque<Effect>,
    pub(crate) share_orders: Orders,
    pub(crate) counters: Counters,
    pub(crate) metadata: MetadataSource,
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
            share_orders: Orders::default(),
            counters: Counters::default(),
            metadata: Box::new(|| None),
            uuids,
        }
    }

    /// Answers a request.
    pub(crate) fn respond(&mut self, token: Token, response: Response) {
        self.effects.push_back(Effect::Respond { token, response });
    }

    /// Sets a timer that fires `delay_ms` from now.
    pub(crate) fn schedule(&mut self, delay_ms: u64, timer: Timer) -> TimerKey {
        self.timers
            .schedule(self.now.monotonic_ms.saturating_add(delay_ms), timer)
    }

    /// Asks for an append; `completion` and `waiters` learn its result.
    pub(crate) fn append(&mut self, changes: Vec<Change>, completion: Completion, waiters: Vec<Waiter>) -> AppendId {
        let id = self.appends.next_id();
        let timer = self.schedule(self.config.offset_commit_timeout_ms, Timer::AppendTimeout(id));
        let records = changes.iter().map(Change::record).collect();
        self.appends.push(id, changes, completion, waiters, timer);
        self.effects.push_back(Effect::Append { id, records });
        id
    }

    /// Notes an append of a transaction, whose effect the caller gives.
    pub(crate) fn await_in_transaction(
        &mut self,
        changes: Vec<Change>,
        part: InTransaction,
        waiter: Waiter,
    ) -> AppendId {
        let id = self.appends.next_id();
        let timer = self.schedule(self.config.offset_commit_timeout_ms, Timer::AppendTimeout(id));
        self.appends.push(id, changes, Completion::Nothing, vec![waiter], timer);
        self.appends.get_mut(id).expect("just pushed").transaction = Some(part);
        id
    }

    /// A member id that nobody has: what the member is known by, and a UUID (Kafka: `ClassicGroup.generateMemberId`).
    pub(crate) fn new_member_id(&mut self, prefix: &str) -> String {
        format!("{prefix}-{}", (self.uuids)())
    }

    /// The same in a consumer group: a UUID alone, as Kafka writes them.
    pub(crate) fn new_plain_member_id(&mut self) -> Arc<str> {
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

/// A timeout that a client set, which is not negative where it is used.
pub(crate) fn millis(timeout_ms: i32) -> u64 {
    u64::try_from(timeout_ms).unwrap_or(0)
}
