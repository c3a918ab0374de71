//! StreamsGroupHeartbeat, versions 0 and 1 (Kafka: `GroupMetadataManager.streamsGroupHeartbeat`).
//!
//! Epoch 0 joins, −1 leaves, −2 leaves a static member's place open. What a request leaves out is as it was. A refused request changes nothing.
//!
//! Deviations: a member that has just joined, or waits for tasks, is asked to come back sooner than the others. A member is told its
//! tasks again and again until it says that it has them, for an answer may be lost.

use std::sync::Arc;

use client::streams::{Status, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use kafka_protocol::ResponseError;
use node::metadata::features::{NEEDS_LEVEL_2, knows_kafka_4_4};
use node::metadata::image::Image;
use storage::planted::{Bug, is_planted};

use super::group::{CachedLayout, StreamsGroup};
use super::layout::{Layout, status};
use super::member::{Current, Member, Profile, Role, Task, Tasks, offsets_bytes};
use super::request::CheckedStreamsHeartbeat;
use super::topology::Topology;
use super::{STREAMS, describe, rebalance, static_member};
use crate::group::assigned::Family;
use crate::group::assigned::deadlines::DeadlineKind;
use crate::group::assigned::epochs::{AWAY_EPOCH, JOINING_EPOCH, LEAVING_EPOCH, check_member_epoch};
use crate::group::config::MAX_PENDING_APPENDS;
use crate::group::group_entry::{Kind, names_bytes};
use crate::group::group_error::GroupError;
use crate::group::runtime::{Now, Response, Runtime, Token, millis};
use crate::group::shard::Shard;

const LOG_TARGET: &str = "broker::group::streams::heartbeat";

/// From this version on members know the status MISSING_CLIENT_TAGS.
const MISSING_TAGS_VERSION: i16 = 1;

type Answer = Result<StreamsGroupHeartbeatResponse, GroupError>;

/// What a heartbeat that is let in brings.
struct Admitted {
    /// The group's, or the one that it is about to get.
    topology: Arc<Topology>,
    laid: CachedLayout,
    /// `None` where it is as it was.
    profile: Option<Profile>,
    /// The profile's change calls for a new assignment.
    needs_epoch: bool,
    has_other_endpoint: bool,
    /// The static member whose place it takes.
    replaced: Option<Arc<str>>,
    owned: Option<Tasks>,
}

impl Shard {
    /// Handles a StreamsGroupHeartbeat. Answered once all that the answer rests on is committed. Afterwards the group may want topics
    /// made: [`Shard::take_missing_topics`].
    pub fn streams_group_heartbeat(&mut self, token: Token, heartbeat: &CheckedStreamsHeartbeat<'_>, now: Now) {
        self.runtime.now = now;
        let request = heartbeat.request;
        let result = match request.member_epoch {
            _ if self.runtime.appends.len() >= MAX_PENDING_APPENDS => {
                Err(ResponseError::CoordinatorLoadInProgress.into())
            }
            JOINING_EPOCH => self.join_streams_group(heartbeat),
            LEAVING_EPOCH | AWAY_EPOCH => self.leave_streams_group(request),
            _ => self.go_on_in_streams_group(heartbeat),
        };
        self.answer_heartbeat(&request.group_id, token, result, Response::StreamsGroupHeartbeat);
    }

    fn go_on_in_streams_group(&mut self, heartbeat: &CheckedStreamsHeartbeat<'_>) -> Answer {
        let (group, runtime) = self.streams_group(&heartbeat.request.group_id)?;
        let image = runtime.image();
        let admitted = heartbeat.admit(group, &image, runtime)?;
        Ok(heartbeat.carry_out(group, admitted, &image, runtime))
    }

    /// Where there is no group, or a classic one without members, one is made aside, and takes its place once the member is let in.
    fn join_streams_group(&mut self, heartbeat: &CheckedStreamsHeartbeat<'_>) -> Answer {
        let group_id = &heartbeat.request.group_id;
        let runtime = &mut self.runtime;
        match self.groups.get(group_id) {
            Some(group) if group.is_being_deleted(&runtime.appends) => {
                return Err(ResponseError::CoordinatorLoadInProgress.into());
            }
            Some(group) if matches!(group.kind, Kind::Classic(_)) && group.kind.is_empty() => {}
            Some(_) => return self.go_on_in_streams_group(heartbeat),
            None => {}
        }
        let image = runtime.image();
        let mut made = StreamsGroup::new(Arc::clone(group_id), &runtime.config);
        let admitted = heartbeat.admit(&made, &image, runtime)?;
        let response = heartbeat.carry_out(&mut made, admitted, &image, runtime);
        self.install_group(group_id, Kind::Streams(made), ResponseError::UnknownMemberId);
        Ok(response)
    }

    fn leave_streams_group(&mut self, request: &StreamsGroupHeartbeatRequest) -> Answer {
        let (group, runtime) = self.streams_group(&request.group_id)?;
        identify(group, request)?;
        if request.shutdown_application {
            stop(group, &request.member_id);
        }
        match request.member_epoch {
            AWAY_EPOCH => static_member::leave(group, &request.member_id),
            _ => rebalance::remove_member(group, &request.member_id, runtime),
        }
        Ok(StreamsGroupHeartbeatResponse {
            member_id: Arc::clone(&request.member_id),
            member_epoch: request.member_epoch,
            status: Some(Vec::new()),
            ..StreamsGroupHeartbeatResponse::default()
        })
    }

    pub(super) fn streams_group(&mut self, group_id: &str) -> Result<(&mut StreamsGroup, &mut Runtime), GroupError> {
        match self.groups.get_mut(group_id).map(|group| &mut group.kind) {
            Some(Kind::Streams(group)) => Ok((group, &mut self.runtime)),
            other => Err(GroupError::no_group(Family::Streams, group_id, other.is_some())),
        }
    }
}

impl CheckedStreamsHeartbeat<'_> {
    fn admit(&self, group: &StreamsGroup, image: &Image, runtime: &Runtime) -> Result<Admitted, GroupError> {
        let (request, config) = (self.request, &runtime.config);
        if request.instance_id.is_some() && !knows_kafka_4_4(image) {
            let message = format!("Cannot use group.instance.id: {NEEDS_LEVEL_2}.");
            return Err(GroupError::new(ResponseError::InvalidRequest, message));
        }
        let is_joining = request.member_epoch == JOINING_EPOCH;
        let replaced = match request.instance_id.as_deref().filter(|_| is_joining) {
            Some(instance_id) => static_member::predecessor(group, instance_id)?,
            None => None,
        };
        let before = match is_joining {
            true => replaced.or_else(|| group.member(&request.member_id)),
            false => Some(identify(group, request)?),
        };
        if before.is_none() && group.size() >= config.streams.max_size {
            return Err(GroupError::full(Family::Streams, config.streams.max_size));
        }
        // Before the tasks are sorted and the topology is compared, for which the coordinator is held.
        let brought = self.owned_count() * size_of::<Task>() + self.topology.as_ref().map_or(0, |it| it.1);
        config
            .member_memory
            .admit_size(brought)
            .map_err(GroupError::too_large)?;
        let topology = self.topology_for(group, runtime)?;
        let owned = self.owned(&topology);
        if let Some(member) = before.filter(|_| !is_joining) {
            check_epoch(request.member_epoch, owned.as_ref(), &member.current)?;
        }
        let profile = match before {
            Some(member) => {
                Some(self.profile(&member.profile)).filter(|new| replaced.is_some() || *new != member.profile)
            }
            None => Some(self.profile(&Profile::default())),
        };
        if let Some(profile) = &profile {
            let before = before.map_or(0, |member| member.profile.bytes(&member.id));
            let admitted = config.member_memory.admit(profile.bytes(&request.member_id), before);
            admitted.map_err(GroupError::too_large)?;
        }
        if self.offsets.iter().any(Option::is_some) {
            let bytes = self.offsets.iter().flatten().map(|it| offsets_bytes(it)).sum();
            let admitted = config
                .member_memory
                .admit(bytes, before.map_or(0, Member::offsets_bytes));
            admitted.map_err(GroupError::too_large)?;
        }
        let laid = rebalance::lay_out(group, &topology, image)?;
        if laid.layout.is_ready() {
            // None is ever assigned, so they are only checked.
            let warmups = topology.tasks(request.warmup_tasks.as_deref().unwrap_or_default());
            let warmups = warmups.map(|task| (Role::Standby, task));
            check_tasks(owned.iter().flatten().copied().chain(warmups), before, &laid.layout)?;
        }
        // If another member had this id, the group has one member less.
        let displaces =
            replaced.is_some_and(|it| it.id != request.member_id) && group.member(&request.member_id).is_some();
        let needs_epoch = profile.as_ref().is_some_and(|new| match before {
            Some(before) if request.instance_id.is_some() => static_member::affects_assignment(&before.profile, new),
            _ => true,
        });
        let endpoint_before = before.and_then(|member| member.profile.endpoint.as_ref());
        Ok(Admitted {
            needs_epoch: needs_epoch || displaces,
            has_other_endpoint: profile
                .as_ref()
                .is_some_and(|new| new.endpoint.as_ref() != endpoint_before),
            replaced: replaced.map(|member| Arc::clone(&member.id)),
            topology,
            laid,
            profile,
            owned,
        })
    }

    /// A member with an older topology is let in, and told so.
    fn topology_for(&self, group: &StreamsGroup, runtime: &Runtime) -> Result<Arc<Topology>, GroupError> {
        match (group.topology(), &self.topology) {
            (Some(own), Some((said, _))) if said.epoch() >= own.epoch() && said != own => {
                let message = "The group has a different topology, and topology updates are not supported. Use another \
                               application.id, or stop the application and delete the group.";
                Err(GroupError::new(ResponseError::InvalidRequest, message))
            }
            (Some(own), _) => Ok(Arc::clone(own)),
            (None, Some((said, bytes))) => {
                let memory = &runtime.config.offset_memory;
                let has_room = memory.has_room(bytes + names_bytes(&group.id, STREAMS));
                has_room.then(|| Arc::clone(said)).ok_or_else(GroupError::no_room)
            }
            (None, None) => unreachable!("who joins brings a topology, and a group with members has one"),
        }
    }

    fn carry_out(
        &self,
        group: &mut StreamsGroup,
        admitted: Admitted,
        image: &Image,
        runtime: &mut Runtime,
    ) -> StreamsGroupHeartbeatResponse {
        let (request, member_id) = (self.request, &self.request.member_id);
        let (topology, layout) = (admitted.topology, Arc::clone(&admitted.laid.layout));
        let (is_joining, is_first) = (request.member_epoch == JOINING_EPOCH, group.topology().is_none());
        let now_ms = runtime.now.monotonic_ms;
        if is_first {
            group.set_topology(Arc::clone(&topology));
        }
        if group.size() == 0 && group.passing.delayed_until_ms <= now_ms {
            let delay_ms = runtime.config.streams.initial_rebalance_delay_ms(&group.id, image);
            group.passing.delayed_until_ms = now_ms.saturating_add(millis(delay_ms));
        }
        if let Some(profile) = admitted.profile {
            group.set_profile(member_id, profile);
        }
        if let Some(predecessor) = &admitted.replaced {
            static_member::take_over(group, member_id, predecessor, runtime);
        }
        self.note_offsets(group);
        rebalance::follow(group, admitted.laid, admitted.needs_epoch, image, runtime);
        let delay = rebalance::assign(group, &topology, &layout, image, runtime).err();
        let has_other_tasks = rebalance::step(group, member_id, admitted.owned.as_ref(), runtime);
        if request.shutdown_application {
            stop(group, member_id);
        }

        let timing = &runtime.config.streams.timing;
        let session_ms = timing.session_timeout_ms(&group.id, image);
        let mut interval_ms = timing.heartbeat_interval_ms(&group.id, image);
        let member = group.member_mut(member_id).expect("it was there, or has entered");
        if is_joining {
            member.new_until_ms = now_ms.saturating_add(millis(interval_ms));
        }
        let expects_another = delay.is_some() || now_ms < member.new_until_ms;
        // Kafka Streams waits for its source topics for two intervals, and then stops.
        if member.current.progress.is_settling(expects_another) && !layout.has(Status::MISSING_SOURCE_TOPICS) {
            interval_ms = interval_ms.min(timing.settling_heartbeat_interval_ms);
        }
        member
            .deadlines
            .set(DeadlineKind::Heartbeat, millis(session_ms), runtime);
        let tells_tasks = confirm(member, admitted.owned.as_ref(), has_other_tasks) || is_joining;
        let lists = |role| tells_tasks.then(|| topology.lists(member.current.assigned.keys(), role));
        let mut response = StreamsGroupHeartbeatResponse {
            member_id: Arc::clone(member_id),
            member_epoch: member.current.epoch,
            heartbeat_interval_ms: interval_ms,
            task_offset_interval_ms: runtime.config.streams.task_offset_interval_ms(&request.group_id, image),
            active_tasks: lists(Role::Active),
            standby_tasks: lists(Role::Standby),
            warmup_tasks: tells_tasks.then(Vec::new),
            ..StreamsGroupHeartbeatResponse::default()
        };

        let is_stale = member.profile.topology_epoch < topology.epoch();
        let missing_tags = self.missing_tags(&member.profile, image, runtime);
        let moves_endpoint = admitted.has_other_endpoint || (member.profile.endpoint.is_some() && has_other_tasks);
        if moves_endpoint && !is_first {
            rebalance::endpoints_changed(group);
        }
        response.endpoint_information_epoch = group.passing.endpoints_epoch;
        if moves_endpoint || request.endpoint_information_epoch != group.passing.endpoints_epoch {
            response.partitions_by_user_endpoint = Some(describe::endpoints(group, &topology, image));
        }
        response.status = Some(statuses(group, &layout, is_stale, delay).chain(missing_tags).collect());
        response
    }

    fn note_offsets(&self, group: &mut StreamsGroup) {
        let has_offsets = self.offsets.iter().any(Option::is_some);
        if let Some(member) = group.member_mut(&self.request.member_id).filter(|_| has_offsets) {
            for (known, reported) in [&mut member.task_offsets, &mut member.task_end_offsets]
                .into_iter()
                .zip(&self.offsets)
            {
                reported.iter().for_each(|reported| known.clone_from(reported));
            }
            member.recharge(&self.request.group_id);
        }
    }

    fn missing_tags(&self, profile: &Profile, image: &Image, runtime: &Runtime) -> Option<Status> {
        let mut missing = runtime.config.streams.required_tags(&self.request.group_id, image);
        missing.retain(|key| !profile.tags.iter().any(|tag| *tag.key == **key));
        (!missing.is_empty() && self.client.api_version >= MISSING_TAGS_VERSION).then(|| {
            let detail = format!(
                "Required client tags are missing: {}. Set client.tag.<key>.",
                missing.join(", ")
            );
            status(Status::MISSING_CLIENT_TAGS, detail)
        })
    }
}

impl From<GroupError> for StreamsGroupHeartbeatResponse {
    fn from(refusal: GroupError) -> Self {
        let (error_code, message) = refusal.into_wire();
        Self {
            error_code,
            error_message: message.map(|message| message.as_str().into()),
            status: Some(Vec::new()),
            ..Self::default()
        }
    }
}

fn identify<'a>(group: &'a StreamsGroup, request: &StreamsGroupHeartbeatRequest) -> Result<&'a Member, GroupError> {
    static_member::identify(group, &request.member_id, request.instance_id.as_deref())
}

/// A member that has missed the answer with its epoch is let through, if it has no task that is not its own.
fn check_epoch(epoch: i32, owned: Option<&Tasks>, current: &Current) -> Result<(), GroupError> {
    let is_own = |owned: &Tasks| owned.iter().all(|task| current.assigned.contains_key(task));
    check_member_epoch(
        epoch,
        (current.epoch, current.previous_epoch),
        || owned.is_some_and(is_own),
        "abandon its tasks and rejoin",
    )
}

/// A member may still have what it was given when the topics were larger.
fn check_tasks(
    mut owned: impl Iterator<Item = (Role, Task)>,
    member: Option<&Member>,
    layout: &Layout,
) -> Result<(), GroupError> {
    let exists = |task: Task| (0..*layout.tasks.get(task.subtopology).unwrap_or(&0)).contains(&task.partition);
    let was_given = |task: (Role, Task)| {
        member.is_some_and(|it| it.current.assigned.contains_key(&task) || it.current.revoking.contains_key(&task))
    };
    let refusal = || {
        GroupError::new(
            ResponseError::InvalidRequest,
            "The member reports a task that is not in the topology.",
        )
    };
    owned
        .all(|it| exists(it.1) || was_given(it))
        .then_some(())
        .ok_or_else(refusal)
}

/// Notes whether a member has what it is assigned; true where it is to be told what that is.
fn confirm(member: &mut Member, owned: Option<&Tasks>, has_other_tasks: bool) -> bool {
    let current = &member.current;
    member.has_confirmed = match owned {
        Some(owned) => owned.iter().eq(current.assigned.keys()),
        None => member.has_confirmed && !has_other_tasks,
    };
    has_other_tasks || !(member.has_confirmed || is_planted(Bug::TasksToldOnce))
}

fn stop(group: &mut StreamsGroup, member_id: &Arc<str>) {
    if group.passing.stopped_by.is_none() {
        tracing::info!(
            target: LOG_TARGET,
            group = &*group.id,
            member = &**member_id,
            "a member requested application shutdown"
        );
        group.passing.stopped_by = Some(Arc::clone(member_id));
    }
}

fn statuses(
    group: &StreamsGroup,
    layout: &Layout,
    is_stale: bool,
    delay: Option<&str>,
) -> impl Iterator<Item = Status> {
    let stale = is_stale.then(|| {
        status(
            Status::STALE_TOPOLOGY,
            "The member's topology is older than the group's.",
        )
    });
    let delayed = delay.map(|why| status(Status::ASSIGNMENT_DELAYED, why));
    let problem = layout.problem.as_ref().map(|it| group.passing.creation.explain(it));
    let stopped = group.passing.stopped_by.as_ref().map(|member_id| {
        let detail = format!("Member {member_id} requested a shutdown of the application.");
        status(Status::SHUTDOWN_APPLICATION, detail)
    });
    [stale, delayed, problem, stopped].into_iter().flatten()
}
