//! AlterShareGroupOffsets 0, DeleteShareGroupOffsets 0, and DeleteGroups for a share group. Each needs a group without members.
//!
//! The response is sent after the share state has changed and the group's record of that is committed. A failed
//! deletion is retried later.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as AlteredPartition, AlterShareGroupOffsetsResponseTopic as AlteredTopic,
};
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as DeletedTopic;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, GroupId,
};
use node::metadata::image::Image;
use uuid::Uuid;

use super::group::ShareGroup;
use super::state_requests::{self, Failures};
use crate::group::group_error::GroupError;
use crate::group::runtime::{Now, Response, Runtime, Token, str_bytes};
use crate::group::shard::{Shard, names_fit_in_record};
use crate::group::topics::TopicPartition;

impl Shard {
    /// Handles an AlterShareGroupOffsets, creating the group if necessary.
    pub fn alter_share_group_offsets(&mut self, token: Token, request: &AlterShareGroupOffsetsRequest, now: Now) {
        self.runtime.now = now;
        let image = self.runtime.image();
        let (offsets, response) = plan_offsets(request, &image);
        let response = Response::AlterShareGroupOffsets(response);
        if !self.has_group(&request.group_id) && offsets.is_empty() {
            return self.runtime.respond(token, response);
        }
        let alter = |group: &mut ShareGroup, runtime: &mut Runtime| {
            check_idle(group, runtime)?;
            if offsets
                .keys()
                .any(|(id, _)| group.state_partitions().deleting.contains_key(id))
            {
                return Err(ResponseError::CoordinatorLoadInProgress.into());
            } else if !state_requests::fits_in_memory(group, &offsets, &image, runtime) {
                return Err(GroupError::offset_memory_full());
            }
            state_requests::initialize(group, offsets, Some((token, response)), &image, runtime);
            Ok(())
        };
        let result = match names_fit_in_record([request.group_id.as_str()]) {
            true => self.change_share_group(&request.group_id, true, alter),
            false => Err(ResponseError::InvalidGroupId.into()),
        };
        if let Err(error) = result {
            self.runtime
                .respond(token, Response::AlterShareGroupOffsets(error.into()));
        }
    }

    /// Handles a DeleteShareGroupOffsets.
    pub fn delete_share_group_offsets(&mut self, token: Token, request: &DeleteShareGroupOffsetsRequest, now: Now) {
        self.runtime.now = now;
        let result = self.change_share_group(&request.group_id, false, |group, runtime| {
            check_idle(group, runtime)?;
            let image = runtime.image();
            let mut to_delete = BTreeSet::new();
            let (mut results, mut rejected) = (Vec::new(), Vec::new());
            for requested in &request.topics {
                let entry = DeletedTopic::default().with_topic_name(str_bytes(&requested.topic_name).into());
                match image.topic(&requested.topic_name) {
                    Some(topic) if group.state_partitions().has_topic(topic.id) => {
                        results.extend(to_delete.insert(topic.id).then(|| entry.with_topic_id(topic.id)));
                    }
                    topic => {
                        let reason =
                            topic.map_or(UNKNOWN_TOPIC_MESSAGE, |_| "The group has no offsets for this topic.");
                        let (code, message) =
                            GroupError::new(ResponseError::UnknownTopicOrPartition, reason).into_wire();
                        rejected.push(entry.with_error_code(code).with_error_message(message));
                    }
                }
            }
            results.extend(rejected);
            let response = DeleteShareGroupOffsetsResponse::default().with_responses(results);
            let waiter = (token, Response::DeleteShareGroupOffsets(response));
            state_requests::delete(group, &to_delete, Some(waiter), &image, runtime);
            Ok(())
        });
        if let Err(error) = result {
            self.runtime
                .respond(token, Response::DeleteShareGroupOffsets(error.into()));
        }
    }

    /// Like [`Shard::delete_groups`] for one share group, whose share state is deleted first.
    pub fn delete_share_group(&mut self, token: Token, group_id: &GroupId, now: Now) {
        self.runtime.now = now;
        let response = |error_code| {
            let result = DeletableGroupResult::default().with_group_id(str_bytes(group_id).into());
            Response::DeleteGroups(vec![result.with_error_code(error_code)])
        };
        let result = self.change_share_group(group_id, false, |group, runtime| {
            check_idle(group, runtime)?;
            let topics = group.state_partitions().topics().collect();
            state_requests::delete(group, &topics, Some((token, response(0))), &runtime.image(), runtime);
            Ok(())
        });
        if let Err(error) = result {
            self.runtime.respond(token, response(ResponseError::from(error).code()));
        }
    }

    /// Responds to an admin request after its share state changes finish. Adds `failures` to the success `response`.
    pub(super) fn complete_admin_request(
        &mut self,
        group_id: &str,
        token: Token,
        mut response: Response,
        failures: &Failures,
    ) {
        match &mut response {
            Response::AlterShareGroupOffsets(altered) => {
                for topic in &mut altered.responses {
                    for it in &mut topic.partitions {
                        if let Some(error) = failures.get(&(topic.topic_id, it.partition_index)) {
                            (it.error_code, it.error_message) = error.clone().into_wire();
                        }
                    }
                }
            }
            Response::DeleteShareGroupOffsets(deleted) => {
                for topic in &mut deleted.responses {
                    let mut of_topic = failures.range((topic.topic_id, 0)..=(topic.topic_id, i32::MAX));
                    if let Some((_, error)) = of_topic.next() {
                        (topic.error_code, topic.error_message) = error.clone().into_wire();
                    }
                }
            }
            Response::DeleteGroups(results) => match failures.values().next() {
                None => return self.delete_groups(token, &[str_bytes(group_id).into()], self.runtime.now),
                Some(error) => results[0].error_code = error.clone().into_wire().0,
            },
            other => unreachable!("{other:?} is not an admin response"),
        }
        match self.groups.get(group_id) {
            Some(group) => group.respond_after_commit(token, response, &mut self.runtime),
            None => self.runtime.respond(token, response),
        }
    }
}

const UNKNOWN_TOPIC_MESSAGE: &str = "The topic or partition does not exist.";

impl From<GroupError> for AlterShareGroupOffsetsResponse {
    fn from(error: GroupError) -> Self {
        let (code, message) = error.into_wire();
        Self::default().with_error_code(code).with_error_message(message)
    }
}

impl From<GroupError> for DeleteShareGroupOffsetsResponse {
    fn from(error: GroupError) -> Self {
        let (code, message) = error.into_wire();
        Self::default().with_error_code(code).with_error_message(message)
    }
}

fn check_idle(group: &ShareGroup, runtime: &Runtime) -> Result<(), GroupError> {
    if group.size() > 0 {
        Err(GroupError::new(
            ResponseError::NonEmptyGroup,
            "The group is not empty. Stop its members first.",
        ))
    } else if runtime.share_orders.is_pending(&group.id) {
        let message = "Another change to the group's offsets is in progress.";
        Err(GroupError::new(ResponseError::CoordinatorLoadInProgress, message))
    } else {
        Ok(())
    }
}

/// Returns the start offsets of the existing partitions, and the success response. As in Kafka, unknown topics are
/// listed first.
fn plan_offsets(
    request: &AlterShareGroupOffsetsRequest,
    image: &Image,
) -> (BTreeMap<TopicPartition, i64>, AlterShareGroupOffsetsResponse) {
    let mut offsets = BTreeMap::new();
    let mut results = Vec::new();
    for requested in &request.topics {
        let topic = image.topic(&requested.topic_name);
        let mut partitions = Vec::new();
        for partition in &requested.partitions {
            let index = partition.partition_index;
            let (code, message) = match topic {
                Some(topic) if topic.partition(index).is_some() => {
                    offsets.insert((topic.id, index), partition.start_offset);
                    (0, None)
                }
                Some(_) if index < 0 => {
                    GroupError::new(ResponseError::InvalidRequest, UNKNOWN_TOPIC_MESSAGE).into_wire()
                }
                _ => GroupError::new(ResponseError::UnknownTopicOrPartition, UNKNOWN_TOPIC_MESSAGE).into_wire(),
            };
            let entry = AlteredPartition::default().with_partition_index(index);
            partitions.push(entry.with_error_code(code).with_error_message(message));
        }
        if topic.is_some() || !partitions.is_empty() {
            let entry = AlteredTopic::default().with_topic_name(str_bytes(&requested.topic_name).into());
            let id = topic.map_or(Uuid::nil(), |topic| topic.id);
            results.push(entry.with_topic_id(id).with_partitions(partitions));
        }
    }
    results.sort_by_key(|topic| !topic.topic_id.is_nil());
    (
        offsets,
        AlterShareGroupOffsetsResponse::default().with_responses(results),
    )
}
