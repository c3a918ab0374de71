//! A consumer group member for the classic protocol: join, sync, heartbeat, commit and leave.
//!
//! Invariant: offsets are committed in the generation that assigned their partitions, so a member that has unknowingly
//! lost a partition cannot move its offset.

mod assign;
mod protocol;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    GroupId, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::admin::TopicPartition;
use super::cluster::Cluster;
use super::error::{ClientError, ErrorCode, check_code};
use super::str_bytes;
use crate::millis;
use assign::{ASSIGNORS, assign};
pub(super) use protocol::decode_assignment;

const PROTOCOL_TYPE: &str = "consumer";
const SESSION_TIMEOUT: Duration = Duration::from_secs(45);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
/// Matches Java's default `max.poll.interval.ms`, since other members may take that long to rejoin.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(300);
const JOIN_BACKOFF: Duration = Duration::from_millis(100);
/// Minimum interval between queries for the cause of a failed join.
const DIAGNOSIS_INTERVAL: Duration = Duration::from_secs(1);

/// A member id and the group generation that it belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Generation {
    pub member: String,
    pub number: i32,
}

#[derive(Debug)]
pub struct Member {
    cluster: Arc<Cluster>,
    group: String,
    topics: Vec<String>,
    generation: Option<Generation>,
    /// Group leader only: the partition count of each topic at the last assignment.
    partition_counts: BTreeMap<String, i32>,
    heartbeat: Option<Heartbeat>,
}

/// A background heartbeat task, aborted on drop.
#[derive(Debug)]
struct Heartbeat {
    must_rejoin: watch::Receiver<bool>,
    task: JoinHandle<()>,
}

impl Drop for Heartbeat {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Member {
    /// Creates a member without joining the group.
    pub fn new(cluster: Arc<Cluster>, group: &str, topics: Vec<String>) -> Self {
        Member {
            cluster,
            group: group.to_owned(),
            topics,
            generation: None,
            partition_counts: BTreeMap::new(),
            heartbeat: None,
        }
    }

    /// Joins or rejoins the group, waits for the rebalance, and returns the assigned partitions.
    pub async fn join(&mut self) -> Result<Vec<TopicPartition>, ClientError> {
        self.heartbeat = None;
        let began = Instant::now();
        let mut diagnosed = None;
        loop {
            let error = match self.try_join().await {
                Ok(partitions) => {
                    self.heartbeat = self
                        .generation
                        .as_ref()
                        .map(|generation| self.start_heartbeat(generation));
                    return Ok(partitions);
                }
                Err(error) if diagnosed.is_none_or(|at: Instant| at.elapsed() >= DIAGNOSIS_INTERVAL) => {
                    diagnosed = Some(Instant::now());
                    self.cluster.explain_offline_error(error).await
                }
                Err(error) => error,
            };
            let code = error.code();
            if code == Some(ErrorCode::UNKNOWN_MEMBER_ID) {
                self.generation = None;
            }
            let rejoin = [
                ErrorCode::MEMBER_ID_REQUIRED,
                ErrorCode::UNKNOWN_MEMBER_ID,
                ErrorCode::ILLEGAL_GENERATION,
                ErrorCode::REBALANCE_IN_PROGRESS,
            ];
            let rejoin = code.is_some_and(|code| rejoin.contains(&code));
            if !rejoin && (!error.may_pass() || began.elapsed() >= self.cluster.timeout()) {
                return Err(error);
            }
            if code != Some(ErrorCode::MEMBER_ID_REQUIRED) {
                sleep(JOIN_BACKOFF).await;
            }
        }
    }

    /// Waits until the group rebalances or evicts this member.
    pub async fn until_rebalance(&self) {
        match &self.heartbeat {
            // The member must also rejoin if the heartbeat task has died.
            Some(heartbeat) => drop(heartbeat.must_rejoin.clone().wait_for(|must_rejoin| *must_rejoin).await),
            None => std::future::pending().await,
        }
    }

    /// Commits offsets. Fails if the member's generation is stale.
    pub async fn commit(&self, offsets: &BTreeMap<TopicPartition, i64>) -> Result<(), ClientError> {
        if offsets.is_empty() {
            return Ok(());
        }
        let outcomes = self
            .cluster
            .commit_as_member(&self.group, self.generation.as_ref(), offsets)
            .await?;
        for ((topic, partition), outcome) in outcomes {
            if let Err(code) = outcome {
                check_code(
                    code.0,
                    format_args!("the offset of group {} for {topic}-{partition}", self.group),
                )?;
            }
        }
        Ok(())
    }

    /// Leaves the group, so that other members need not wait for the session timeout.
    pub async fn leave(mut self) -> Result<(), ClientError> {
        self.heartbeat = None;
        let Some(generation) = self.generation.take() else {
            return Ok(());
        };
        let connection = self.cluster.coordinator(&self.group).await?;
        let request = LeaveGroupRequest::default().with_group_id(self.group_id());
        let request = match connection.version::<LeaveGroupRequest>()? {
            3.. => request.with_members(vec![
                MemberIdentity::default().with_member_id(str_bytes(&generation.member)),
            ]),
            _ => request.with_member_id(str_bytes(&generation.member)),
        };
        let response = connection.call(&request).await?;
        check_code(response.error_code, format_args!("group {}", self.group))
    }

    fn group_id(&self) -> GroupId {
        GroupId(str_bytes(&self.group))
    }

    async fn try_join(&mut self) -> Result<Vec<TopicPartition>, ClientError> {
        let connection = self.cluster.coordinator(&self.group).await?;
        let subscription = protocol::encode_subscription(&self.topics);
        let assignor = |name: &&'static str| {
            JoinGroupRequestProtocol::default()
                .with_name(StrBytes::from_static_str(name))
                .with_metadata(subscription.clone())
        };
        let member = self.generation.as_ref().map_or("", |generation| &generation.member);
        let request = JoinGroupRequest::default()
            .with_group_id(self.group_id())
            .with_session_timeout_ms(millis(SESSION_TIMEOUT))
            .with_rebalance_timeout_ms(millis(REBALANCE_TIMEOUT))
            .with_member_id(str_bytes(member))
            .with_protocol_type(StrBytes::from_static_str(PROTOCOL_TYPE))
            .with_protocols(ASSIGNORS.iter().map(assignor).collect());
        let joined = connection.call_within(&request, REBALANCE_TIMEOUT).await?;
        if joined.error_code == 0 || ErrorCode(joined.error_code) == ErrorCode::MEMBER_ID_REQUIRED {
            self.generation = Some(Generation {
                member: joined.member_id.to_string(),
                number: joined.generation_id,
            });
        }
        check_code(joined.error_code, format_args!("group {}", self.group))?;
        let assignor = joined
            .protocol_name
            .as_ref()
            .map(|name| name.to_string())
            .unwrap_or_default();
        self.partition_counts.clear();
        let assignments = match joined.leader == joined.member_id {
            true => self.assign_partitions(&assignor, &joined).await?,
            false => Vec::new(),
        };
        let mut request = SyncGroupRequest::default()
            .with_group_id(self.group_id())
            .with_generation_id(joined.generation_id)
            .with_member_id(joined.member_id)
            .with_assignments(assignments);
        if connection.version::<SyncGroupRequest>()? >= 5 {
            request = request
                .with_protocol_type(Some(StrBytes::from_static_str(PROTOCOL_TYPE)))
                .with_protocol_name(Some(str_bytes(&assignor)));
        }
        let response = connection.call_within(&request, REBALANCE_TIMEOUT).await?;
        check_code(response.error_code, format_args!("group {}", self.group))?;
        Ok(decode_assignment(&response.assignment).unwrap_or_default())
    }

    /// Computes all members' assignments, as the group leader.
    async fn assign_partitions(
        &mut self,
        assignor: &str,
        joined: &JoinGroupResponse,
    ) -> Result<Vec<SyncGroupRequestAssignment>, ClientError> {
        let subscribed = joined.members.iter();
        let subscribed = subscribed.map(|member| {
            (
                member.member_id.to_string(),
                protocol::decode_subscription(&member.metadata),
            )
        });
        let subscribed: BTreeMap<String, Vec<String>> = subscribed.collect();
        let topics: BTreeSet<&str> = subscribed.values().flatten().map(String::as_str).collect();
        let topics: Vec<&str> = topics.into_iter().collect();
        self.partition_counts = self.cluster.partition_counts(&topics).await?;
        for topic in topics {
            // Count a missing topic as empty, so that its creation triggers a rebalance.
            self.partition_counts.entry(topic.to_owned()).or_insert(0);
        }
        let assigned = assign(assignor, &subscribed, &self.partition_counts);
        let entry = |(member, partitions): (String, Vec<TopicPartition>)| {
            let assignment: Bytes = protocol::encode_assignment(&partitions);
            SyncGroupRequestAssignment::default()
                .with_member_id(str_bytes(&member))
                .with_assignment(assignment)
        };
        Ok(assigned.into_iter().map(entry).collect())
    }

    fn start_heartbeat(&self, generation: &Generation) -> Heartbeat {
        let (sender, must_rejoin) = watch::channel(false);
        let request = HeartbeatRequest::default()
            .with_group_id(self.group_id())
            .with_generation_id(generation.number)
            .with_member_id(str_bytes(&generation.member));
        let (cluster, group) = (self.cluster.clone(), self.group.clone());
        let counts = self.partition_counts.clone();
        let task = tokio::spawn(async move {
            let mut last_success = Instant::now();
            loop {
                sleep(HEARTBEAT_INTERVAL).await;
                match send_heartbeat(&cluster, &group, &request).await {
                    // The leader rejoins in order to assign the new partitions.
                    Ok(()) if has_new_partitions(&cluster, &counts).await => break,
                    Ok(()) => last_success = Instant::now(),
                    Err(error) if error.may_pass() && last_success.elapsed() < SESSION_TIMEOUT => {}
                    Err(_) => break,
                }
            }
            // The receiver may have been dropped.
            let _ = sender.send(true);
        });
        Heartbeat { must_rejoin, task }
    }
}

async fn send_heartbeat(cluster: &Cluster, group: &str, request: &HeartbeatRequest) -> Result<(), ClientError> {
    let response = cluster.coordinator(group).await?.call(request).await?;
    check_code(response.error_code, format_args!("group {group}"))
}

async fn has_new_partitions(cluster: &Cluster, counted: &BTreeMap<String, i32>) -> bool {
    if counted.is_empty() {
        return false;
    }
    let topics: Vec<&str> = counted.keys().map(String::as_str).collect();
    let now = cluster.partition_counts(&topics).await.unwrap_or_default();
    now.iter()
        .any(|(topic, count)| counted.get(topic).is_some_and(|before| before < count))
}
