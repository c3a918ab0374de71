//! A member of a consumer group, by the classic protocol: it joins, is told what to read, says that it lives, commits, leaves.
//!
//! Invariant: offsets are committed in the generation in which their partitions were given out, so that one who has lost a
//! partition unseen cannot move its offset.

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
use super::text;
use assign::{WAYS, assign};
pub(super) use protocol::partitions as assigned_partitions;

const PROTOCOL_TYPE: &str = "consumer";
/// A member that says nothing for so long is taken for dead.
const SESSION_TIMEOUT: Duration = Duration::from_secs(45);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
/// How long the others may take to join anew: as long as Java's consumers may be busy with what they have read.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(300);
/// Before joining is tried again.
const PAUSE: Duration = Duration::from_millis(100);
/// Brokers are asked why it fails at most so often.
const DIAGNOSIS_INTERVAL: Duration = Duration::from_secs(1);

/// In which generation of a group a member is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Generation {
    /// The member's id.
    pub member: String,
    /// The generation's number.
    pub number: i32,
}

/// A member of a group.
#[derive(Debug)]
pub struct Member {
    cluster: Arc<Cluster>,
    group: String,
    topics: Vec<String>,
    generation: Option<Generation>,
    /// As the group's leader: how many partitions there were of each topic when they were given out.
    given_out: BTreeMap<String, i32>,
    heartbeat: Option<Heartbeat>,
}

/// Says that the member lives, until it is dropped.
#[derive(Debug)]
struct Heartbeat {
    /// Whether the member has to join anew.
    is_over: watch::Receiver<bool>,
    work: JoinHandle<()>,
}

impl Drop for Heartbeat {
    fn drop(&mut self) {
        self.work.abort();
    }
}

impl Member {
    /// One that has not joined yet.
    pub fn new(cluster: Arc<Cluster>, group: &str, topics: Vec<String>) -> Self {
        Member {
            cluster,
            group: group.to_owned(),
            topics,
            generation: None,
            given_out: BTreeMap::new(),
            heartbeat: None,
        }
    }

    /// Joins, for the first time or anew, and waits until the group has given out its partitions; those of this member.
    pub async fn join(&mut self) -> Result<Vec<TopicPartition>, ClientError> {
        self.heartbeat = None;
        let began = Instant::now();
        let mut diagnosed = None;
        loop {
            let problem = match self.try_join().await {
                Ok(partitions) => {
                    self.heartbeat = self
                        .generation
                        .as_ref()
                        .map(|generation| self.begin_to_beat(generation));
                    return Ok(partitions);
                }
                Err(problem) if diagnosed.is_none_or(|at: Instant| at.elapsed() >= DIAGNOSIS_INTERVAL) => {
                    diagnosed = Some(Instant::now());
                    self.cluster.diagnosed(problem).await
                }
                Err(problem) => problem,
            };
            let code = problem.code();
            if code == Some(ErrorCode::UNKNOWN_MEMBER_ID) {
                self.generation = None;
            }
            let is_under_way = [
                ErrorCode::MEMBER_ID_REQUIRED,
                ErrorCode::UNKNOWN_MEMBER_ID,
                ErrorCode::ILLEGAL_GENERATION,
                ErrorCode::REBALANCE_IN_PROGRESS,
            ];
            let is_under_way = code.is_some_and(|code| is_under_way.contains(&code));
            if !is_under_way && (!problem.may_pass() || began.elapsed() >= self.cluster.timeout()) {
                return Err(problem);
            }
            if code != Some(ErrorCode::MEMBER_ID_REQUIRED) {
                sleep(PAUSE).await;
            }
        }
    }

    /// Waits until the group gives out its partitions anew, or the member is none any more.
    pub async fn until_rebalance(&self) {
        match &self.heartbeat {
            // Without its heart a member has to join anew, too.
            Some(heartbeat) => drop(heartbeat.is_over.clone().wait_for(|is_over| *is_over).await),
            None => std::future::pending().await,
        }
    }

    /// Commits offsets; they stay as they were where the member has lost its partitions.
    pub async fn commit(&self, offsets: &BTreeMap<TopicPartition, i64>) -> Result<(), ClientError> {
        if offsets.is_empty() {
            return Ok(());
        }
        let outcomes = self
            .cluster
            .commit_in(&self.group, self.generation.as_ref(), offsets)
            .await?;
        for ((topic, partition), outcome) in outcomes {
            if let Err(code) = outcome {
                check_code(code.0, || {
                    format!("the offset of group {} for {topic}-{partition}", self.group)
                })?;
            }
        }
        Ok(())
    }

    /// Leaves, so that others need not wait until it is taken for dead.
    pub async fn leave(mut self) -> Result<(), ClientError> {
        self.heartbeat = None;
        let Some(generation) = self.generation.take() else {
            return Ok(());
        };
        let connection = self.cluster.coordinator(&self.group).await?;
        let request = LeaveGroupRequest::default().with_group_id(self.id());
        let request = match connection.version::<LeaveGroupRequest>()? {
            3.. => request.with_members(vec![MemberIdentity::default().with_member_id(text(&generation.member))]),
            _ => request.with_member_id(text(&generation.member)),
        };
        let answer = connection.call(&request).await?;
        check_code(answer.error_code, || format!("group {}", self.group))
    }

    fn id(&self) -> GroupId {
        GroupId(text(&self.group))
    }

    async fn try_join(&mut self) -> Result<Vec<TopicPartition>, ClientError> {
        let connection = self.cluster.coordinator(&self.group).await?;
        let subscription = protocol::subscription(&self.topics);
        let way = |name: &&'static str| {
            JoinGroupRequestProtocol::default()
                .with_name(StrBytes::from_static_str(name))
                .with_metadata(subscription.clone())
        };
        let member = self.generation.as_ref().map_or("", |generation| &generation.member);
        let request = JoinGroupRequest::default()
            .with_group_id(self.id())
            .with_session_timeout_ms(millis(SESSION_TIMEOUT))
            .with_rebalance_timeout_ms(millis(REBALANCE_TIMEOUT))
            .with_member_id(text(member))
            .with_protocol_type(StrBytes::from_static_str(PROTOCOL_TYPE))
            .with_protocols(WAYS.iter().map(way).collect());
        let joined = connection.call_within(&request, REBALANCE_TIMEOUT).await?;
        if joined.error_code == 0 || ErrorCode(joined.error_code) == ErrorCode::MEMBER_ID_REQUIRED {
            self.generation = Some(Generation {
                member: joined.member_id.to_string(),
                number: joined.generation_id,
            });
        }
        check_code(joined.error_code, || format!("group {}", self.group))?;
        let way = joined
            .protocol_name
            .as_ref()
            .map(|name| name.to_string())
            .unwrap_or_default();
        self.given_out.clear();
        let assignments = match joined.leader == joined.member_id {
            true => self.give_out(&way, &joined).await?,
            false => Vec::new(),
        };
        let mut request = SyncGroupRequest::default()
            .with_group_id(self.id())
            .with_generation_id(joined.generation_id)
            .with_member_id(joined.member_id)
            .with_assignments(assignments);
        if connection.version::<SyncGroupRequest>()? >= 5 {
            request = request
                .with_protocol_type(Some(StrBytes::from_static_str(PROTOCOL_TYPE)))
                .with_protocol_name(Some(text(&way)));
        }
        let answer = connection.call_within(&request, REBALANCE_TIMEOUT).await?;
        check_code(answer.error_code, || format!("group {}", self.group))?;
        Ok(protocol::partitions(&answer.assignment).unwrap_or_default())
    }

    /// As the group's leader: what each member is to read.
    async fn give_out(
        &mut self,
        way: &str,
        joined: &JoinGroupResponse,
    ) -> Result<Vec<SyncGroupRequestAssignment>, ClientError> {
        let wanted = joined.members.iter();
        let wanted = wanted.map(|member| (member.member_id.to_string(), protocol::topics(&member.metadata)));
        let wanted: BTreeMap<String, Vec<String>> = wanted.collect();
        let topics: BTreeSet<&str> = wanted.values().flatten().map(String::as_str).collect();
        let topics: Vec<&str> = topics.into_iter().collect();
        self.given_out = self.cluster.partition_counts(&topics).await?;
        for topic in topics {
            // One that is still to come will have grown.
            self.given_out.entry(topic.to_owned()).or_insert(0);
        }
        let assigned = assign(way, &wanted, &self.given_out);
        let one = |(member, partitions): (String, Vec<TopicPartition>)| {
            let assignment: Bytes = protocol::assignment(&partitions);
            SyncGroupRequestAssignment::default()
                .with_member_id(text(&member))
                .with_assignment(assignment)
        };
        Ok(assigned.into_iter().map(one).collect())
    }

    fn begin_to_beat(&self, generation: &Generation) -> Heartbeat {
        let (over, is_over) = watch::channel(false);
        let request = HeartbeatRequest::default()
            .with_group_id(self.id())
            .with_generation_id(generation.number)
            .with_member_id(text(&generation.member));
        let (cluster, group) = (self.cluster.clone(), self.group.clone());
        let given_out = self.given_out.clone();
        let work = tokio::spawn(async move {
            let mut heard = Instant::now();
            loop {
                sleep(HEARTBEAT_INTERVAL).await;
                match beat(&cluster, &group, &request).await {
                    // The group's leader joins anew, and gives out the new ones as well.
                    Ok(()) if has_grown(&cluster, &given_out).await => break,
                    Ok(()) => heard = Instant::now(),
                    Err(problem) if problem.may_pass() && heard.elapsed() < SESSION_TIMEOUT => {}
                    Err(_) => break,
                }
            }
            // Who listened may be gone.
            let _ = over.send(true);
        });
        Heartbeat { is_over, work }
    }
}

async fn beat(cluster: &Cluster, group: &str, request: &HeartbeatRequest) -> Result<(), ClientError> {
    let answer = cluster.coordinator(group).await?.call(request).await?;
    check_code(answer.error_code, || format!("group {group}"))
}

/// Whether a topic has got partitions since these were counted.
async fn has_grown(cluster: &Cluster, counted: &BTreeMap<String, i32>) -> bool {
    if counted.is_empty() {
        return false;
    }
    let topics: Vec<&str> = counted.keys().map(String::as_str).collect();
    let now = cluster.partition_counts(&topics).await.unwrap_or_default();
    now.iter()
        .any(|(topic, count)| counted.get(topic).is_some_and(|before| before < count))
}

fn millis(time: Duration) -> i32 {
    i32::try_from(time.as_millis()).unwrap_or(i32::MAX)
}
