//! StreamsGroupHeartbeat, versions 0 and 1 (Kafka: `GroupMetadataManager.streamsGroupHeartbeat`).
//!
//! Epoch 0 joins, −1 leaves, and −2 is a static member's temporary leave. Omitted fields keep their values. A rejected
//! request changes nothing.
//!
//! Deviations from Kafka: a member that has just joined, or is waiting for tasks, gets a shorter heartbeat interval.
//! The assignment is repeated in every response until the member confirms it, because a response may be lost.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::streams_group_heartbeat_response::{Status, TaskIds};
use kafka_protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use node::metadata::image::Image;

use super::group::{CachedLayout, StreamsGroup};
use super::layout::{Layout, status};
use super::member::{CurrentAssignment, Member, Profile, Role, Task, Tasks, offsets_bytes};
use super::request::CheckedStreamsHeartbeat;
use super::topology::Topology;
use super::{STREAMS_GROUP_TYPE, describe, rebalance, reconcile, static_member, status_code};
use crate::group::Family;
use crate::group::assigned::deadlines::DeadlineKind;
use crate::group::assigned::epochs::{JOINING_EPOCH, LEAVING_EPOCH, STATIC_LEAVE_EPOCH, check_member_epoch};
use crate::group::config::MAX_PENDING_APPENDS;
use crate::group::group_entry::{Kind, names_memory_bytes};
use crate::group::group_error::GroupError;
use crate::group::runtime::{Now, Response, Runtime, Token, non_negative_ms, str_bytes};
use crate::group::shard::Shard;

/// The first version that supports the status MISSING_CLIENT_TAGS.
const MISSING_TAGS_VERSION: i16 = 1;

type HeartbeatResult = Result<StreamsGroupHeartbeatResponse, GroupError>;

/// The changes that a validated heartbeat makes to its member and group.
struct MemberUpdate {
    /// The group's topology, or the request's if the group has none yet.
    topology: Arc<Topology>,
    cached_layout: CachedLayout,
    /// The new profile; `None` if unchanged.
    profile: Option<Profile>,
    /// The profile change requires a new assignment.
    needs_bump: bool,
    endpoint_changed: bool,
    /// The id of the static member being replaced.
    replaced: Option<Arc<str>>,
    owned: Option<Tasks>,
}

impl Shard {
    /// Handles a StreamsGroupHeartbeat. Responds after the group's pending records are committed. Call
    /// [`Shard::take_missing_topics`] afterwards, because internal topics may need creating.
    pub fn streams_group_heartbeat(&mut self, token: Token, heartbeat: &CheckedStreamsHeartbeat<'_>, now: Now) {
        self.runtime.now = now;
        let request = heartbeat.request;
        let result = match request.member_epoch {
            _ if self.runtime.appends.len() >= MAX_PENDING_APPENDS => {
                Err(ResponseError::CoordinatorLoadInProgress.into())
            }
            JOINING_EPOCH => self.join_streams_group(heartbeat),
            LEAVING_EPOCH | STATIC_LEAVE_EPOCH => self.leave_streams_group(request),
            _ => self.update_streams_member(heartbeat),
        };
        self.finish_heartbeat(&request.group_id, token, result, Response::StreamsGroupHeartbeat);
    }

    fn update_streams_member(&mut self, heartbeat: &CheckedStreamsHeartbeat<'_>) -> HeartbeatResult {
        let (group, runtime) = self.streams_group(&heartbeat.request.group_id)?;
        let image = runtime.image();
        let update = heartbeat.validate(group, &image, runtime)?;
        Ok(heartbeat.apply(group, update, &image, runtime))
    }

    /// Handles a joining member. If the group is missing or an empty classic group, a new one is built and installed
    /// only if the member is accepted.
    fn join_streams_group(&mut self, heartbeat: &CheckedStreamsHeartbeat<'_>) -> HeartbeatResult {
        let group_id = heartbeat.request.group_id.as_str();
        let runtime = &mut self.runtime;
        match self.groups.get(group_id) {
            Some(group) if group.is_being_deleted(&runtime.appends) => {
                return Err(ResponseError::CoordinatorLoadInProgress.into());
            }
            Some(group) if matches!(group.kind, Kind::Classic(_)) && group.kind.is_empty() => {}
            Some(_) => return self.update_streams_member(heartbeat),
            None => {}
        }
        let image = runtime.image();
        let mut new_group = StreamsGroup::new(group_id.into(), &runtime.config);
        let update = heartbeat.validate(&new_group, &image, runtime)?;
        let response = heartbeat.apply(&mut new_group, update, &image, runtime);
        self.install_group(group_id, Kind::Streams(new_group), ResponseError::UnknownMemberId);
        Ok(response)
    }

    fn leave_streams_group(&mut self, request: &StreamsGroupHeartbeatRequest) -> HeartbeatResult {
        let (group, runtime) = self.streams_group(&request.group_id)?;
        static_member::find_member(group, request)?;
        if request.shutdown_application {
            request_shutdown(group, &request.member_id);
        }
        match request.member_epoch {
            STATIC_LEAVE_EPOCH => static_member::leave(group, &request.member_id),
            _ => rebalance::remove_member(group, &request.member_id, runtime),
        }
        Ok(StreamsGroupHeartbeatResponse::default()
            .with_member_id(str_bytes(&request.member_id))
            .with_member_epoch(request.member_epoch))
    }

    pub(super) fn streams_group(&mut self, group_id: &str) -> Result<(&mut StreamsGroup, &mut Runtime), GroupError> {
        match self.groups.get_mut(group_id).map(|group| &mut group.kind) {
            Some(Kind::Streams(group)) => Ok((group, &mut self.runtime)),
            other => Err(GroupError::not_found(Family::Streams, group_id, other.is_some())),
        }
    }
}

impl CheckedStreamsHeartbeat<'_> {
    fn validate(&self, group: &StreamsGroup, image: &Image, runtime: &Runtime) -> Result<MemberUpdate, GroupError> {
        let (request, config) = (self.request, &runtime.config);
        let is_joining = request.member_epoch == JOINING_EPOCH;
        let replaced = match request.instance_id.as_deref().filter(|_| is_joining) {
            Some(instance_id) => static_member::predecessor(group, &request.member_id, instance_id)?,
            None => None,
        };
        let before = match is_joining {
            true => replaced.or_else(|| group.member(&request.member_id)),
            false => Some(static_member::find_member(group, request)?),
        };
        if before.is_none() && group.size() >= config.streams.max_size {
            return Err(GroupError::group_full(Family::Streams, config.streams.max_size));
        }
        // Check the size first, because tasks are sorted and the topology is compared under the coordinator lock.
        let request_bytes = self.owned_task_count() * size_of::<Task>() + self.topology.as_ref().map_or(0, |it| it.1);
        config.member_memory.check_size(request_bytes)?;
        let topology = self.topology_for(group, runtime)?;
        let owned = self.owned_tasks(&topology);
        if let Some(member) = before.filter(|_| !is_joining) {
            check_epoch(request.member_epoch, owned.as_ref(), &member.current)?;
        }
        let profile = match before {
            Some(member) => {
                Some(self.updated_profile(&member.profile)).filter(|new| replaced.is_some() || *new != member.profile)
            }
            None => Some(self.updated_profile(&Profile::default())),
        };
        if let Some(profile) = &profile {
            let before = before.map_or(0, |member| member.profile.memory_bytes(&member.id));
            config
                .member_memory
                .check_growth(profile.memory_bytes(&request.member_id), before)?;
        }
        if self.offsets.iter().any(Option::is_some) {
            let bytes = self.offsets.iter().flatten().map(|it| offsets_bytes(it)).sum();
            config
                .member_memory
                .check_growth(bytes, before.map_or(0, Member::offsets_bytes))?;
        }
        let cached_layout = rebalance::current_layout(group, &topology, image)?;
        if cached_layout.layout.is_ready() {
            // Warm-up tasks are never assigned, so they are only validated.
            let warmups = topology.resolve_tasks(request.warmup_tasks.as_deref().unwrap_or_default());
            let warmups = warmups.map(|task| (Role::Standby, task));
            check_tasks(
                owned.iter().flatten().copied().chain(warmups),
                before,
                &cached_layout.layout,
            )?;
        }
        // If a static member rejoins with another member's id, it replaces both that member and its own predecessor, so
        // the group shrinks.
        let displaces =
            replaced.is_some_and(|it| *it.id != *request.member_id) && group.member(&request.member_id).is_some();
        let needs_bump = profile.as_ref().is_some_and(|new| match before {
            Some(before) if request.instance_id.is_some() => static_member::affects_assignment(&before.profile, new),
            _ => true,
        });
        let endpoint_before = before.and_then(|member| member.profile.endpoint.as_ref());
        Ok(MemberUpdate {
            needs_bump: needs_bump || displaces,
            endpoint_changed: profile
                .as_ref()
                .is_some_and(|new| new.endpoint.as_ref() != endpoint_before),
            replaced: replaced.map(|member| Arc::clone(&member.id)),
            topology,
            cached_layout,
            profile,
            owned,
        })
    }

    /// Returns the topology that the group will use. A member with an older one is accepted, and gets the status
    /// STALE_TOPOLOGY.
    fn topology_for(&self, group: &StreamsGroup, runtime: &Runtime) -> Result<Arc<Topology>, GroupError> {
        match (group.topology(), &self.topology) {
            (Some(own), Some((sent, _))) if sent.epoch() >= own.epoch() && sent != own => {
                let message = "The group has a different topology, and topology updates are not supported. Use another \
                               application.id, or stop the application and delete the group.";
                let error = match sent.epoch() == own.epoch() {
                    true => ResponseError::StreamsInvalidTopologyEpoch,
                    false => ResponseError::InvalidRequest,
                };
                Err(GroupError::new(error, message))
            }
            (Some(own), _) => Ok(Arc::clone(own)),
            (None, Some((sent, bytes))) => {
                let memory = &runtime.config.offset_memory;
                let fits = memory.fits(bytes + names_memory_bytes(&group.id, STREAMS_GROUP_TYPE));
                fits.then(|| Arc::clone(sent))
                    .ok_or_else(GroupError::offset_memory_full)
            }
            (None, None) => unreachable!("a join has a topology, and so has a group with members"),
        }
    }

    fn apply(
        &self,
        group: &mut StreamsGroup,
        update: MemberUpdate,
        image: &Image,
        runtime: &mut Runtime,
    ) -> StreamsGroupHeartbeatResponse {
        let (request, member_id) = (self.request, self.request.member_id.as_str());
        let (topology, layout) = (update.topology, Arc::clone(&update.cached_layout.layout));
        let (is_joining, is_first) = (request.member_epoch == JOINING_EPOCH, group.topology().is_none());
        let now_ms = runtime.now.monotonic_ms;
        if is_first {
            group.set_topology(Arc::clone(&topology));
        }
        if group.size() == 0 && group.data.transient.delayed_until_ms <= now_ms {
            let delay_ms = runtime.config.streams.initial_rebalance_delay_ms(&group.id, image);
            group.data.transient.delayed_until_ms = now_ms.saturating_add(non_negative_ms(delay_ms));
        }
        if let Some(profile) = update.profile {
            group.store_profile(&member_id.into(), profile);
        }
        if let Some(predecessor) = &update.replaced {
            group.take_over(member_id, predecessor, runtime);
        }
        self.record_task_offsets(group);
        rebalance::maybe_bump_epoch(group, update.cached_layout, update.needs_bump, image, runtime);
        let delay = rebalance::update_targets(group, &topology, &layout, image, runtime).err();
        let assignment_changed = group.reconcile(member_id, runtime, |group, member| {
            reconcile::next_assignment(group, member, update.owned.as_ref())
        });
        if request.shutdown_application {
            request_shutdown(group, member_id);
        }

        let timing = &runtime.config.streams.timing;
        let session_ms = timing.session_timeout_ms(&group.id, image);
        let mut interval_ms = timing.heartbeat_interval_ms(&group.id, image);
        let member = group.member_mut(member_id).expect("the member exists");
        if is_joining {
            member.transient.new_until_ms = now_ms.saturating_add(non_negative_ms(interval_ms));
        }
        let expects_target = delay.is_some() || now_ms < member.transient.new_until_ms;
        // Do not shorten the interval while source topics are missing: Kafka Streams stops after two heartbeat
        // intervals without them.
        if member.current.state.expects_assignment(expects_target)
            && !layout.has_problem(status_code::MISSING_SOURCE_TOPICS)
        {
            interval_ms = interval_ms.min(timing.settling_heartbeat_interval_ms);
        }
        member.deadlines.set(DeadlineKind::Heartbeat, session_ms, runtime);
        let send_assignment =
            track_assignment_confirmation(member, update.owned.as_ref(), assignment_changed) || is_joining;
        let new_list = |id, partitions| TaskIds::default().with_subtopology_id(id).with_partitions(partitions);
        let lists = |role| send_assignment.then(|| topology.task_lists(member.current.assigned.keys(), role, new_list));
        let mut response = StreamsGroupHeartbeatResponse::default()
            .with_member_id(str_bytes(member_id))
            .with_member_epoch(member.current.epoch)
            .with_heartbeat_interval_ms(interval_ms)
            .with_task_offset_interval_ms(runtime.config.streams.task_offset_interval_ms(&request.group_id, image))
            .with_active_tasks(lists(Role::Active))
            .with_standby_tasks(lists(Role::Standby))
            .with_warmup_tasks(send_assignment.then(Vec::new));

        let is_stale = member.profile.topology_epoch < topology.epoch();
        let missing_tags = self.missing_tags(&member.profile, image, runtime);
        let moves_endpoint = update.endpoint_changed || (member.profile.endpoint.is_some() && assignment_changed);
        if moves_endpoint && !is_first {
            rebalance::bump_endpoints_epoch(group);
        }
        response.endpoint_information_epoch = group.data.transient.endpoints_epoch;
        if moves_endpoint || request.endpoint_information_epoch != group.data.transient.endpoints_epoch {
            response.partitions_by_user_endpoint = Some(describe::endpoints(group, &topology, image));
        }
        response.status = Some(
            response_statuses(group, &layout, is_stale, delay)
                .chain(missing_tags)
                .collect(),
        );
        response
    }

    fn record_task_offsets(&self, group: &mut StreamsGroup) {
        let has_offsets = self.offsets.iter().any(Option::is_some);
        if let Some(member) = group.member_mut(&self.request.member_id).filter(|_| has_offsets) {
            for (known, reported) in [
                &mut member.transient.task_offsets,
                &mut member.transient.task_end_offsets,
            ]
            .into_iter()
            .zip(&self.offsets)
            {
                reported.iter().for_each(|reported| known.clone_from(reported));
            }
            member.update_memory_charge(&self.request.group_id);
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
            status(status_code::MISSING_CLIENT_TAGS, detail)
        })
    }
}

impl From<GroupError> for StreamsGroupHeartbeatResponse {
    fn from(error: GroupError) -> Self {
        let (error_code, message) = error.into_wire();
        Self::default().with_error_code(error_code).with_error_message(message)
    }
}

/// Checks the request's member epoch. The previous epoch is accepted too, in case a response was lost, if the member
/// owns only tasks that are assigned to it.
fn check_epoch(epoch: i32, owned: Option<&Tasks>, current: &CurrentAssignment) -> Result<(), GroupError> {
    let is_own = |owned: &Tasks| owned.iter().all(|task| current.assigned.contains_key(task));
    check_member_epoch(
        epoch,
        (current.epoch, current.previous_epoch),
        || owned.is_some_and(is_own),
        "abandon its tasks and rejoin",
    )
}

/// Checks that the reported tasks exist, or were assigned to the member when the topics had more partitions.
fn check_tasks(
    mut owned: impl Iterator<Item = (Role, Task)>,
    member: Option<&Member>,
    layout: &Layout,
) -> Result<(), GroupError> {
    let exists = |task: Task| (0..*layout.tasks.get(task.subtopology).unwrap_or(&0)).contains(&task.partition);
    let was_assigned = |task: (Role, Task)| member.is_some_and(|it| it.current.owns(&task));
    if owned.all(|it| exists(it.1) || was_assigned(it)) {
        return Ok(());
    }
    let message = "The member reports a task that is not in the topology.";
    Err(GroupError::new(ResponseError::InvalidRequest, message))
}

/// Records whether the member has confirmed its assignment. Returns whether the response must include the assignment.
fn track_assignment_confirmation(member: &mut Member, owned: Option<&Tasks>, assignment_changed: bool) -> bool {
    let current = &member.current;
    member.transient.has_confirmed = match owned {
        Some(owned) => owned.iter().eq(current.assigned.keys()),
        None => member.transient.has_confirmed && !assignment_changed,
    };
    assignment_changed || !member.transient.has_confirmed
}

fn request_shutdown(group: &mut StreamsGroup, member_id: &str) {
    if group.data.transient.shutdown_by.is_none() {
        tracing::info!(
            group = &*group.id,
            member = member_id,
            "a member requested application shutdown"
        );
        group.data.transient.shutdown_by = Some(member_id.into());
    }
}

fn response_statuses(
    group: &StreamsGroup,
    layout: &Layout,
    is_stale: bool,
    delay: Option<&str>,
) -> impl Iterator<Item = Status> {
    let stale = is_stale.then(|| {
        status(
            status_code::STALE_TOPOLOGY,
            "The member's topology is older than the group's.",
        )
    });
    let delayed = delay.map(|reason| status(status_code::ASSIGNMENT_DELAYED, reason));
    let problem = layout
        .problem
        .as_ref()
        .map(|it| group.data.transient.creation.with_last_error(it));
    let stopped = group.data.transient.shutdown_by.as_ref().map(|member_id| {
        let detail = format!("Member {member_id} requested a shutdown of the application.");
        status(status_code::SHUTDOWN_APPLICATION, detail)
    });
    [stale, delayed, problem, stopped].into_iter().flatten()
}
