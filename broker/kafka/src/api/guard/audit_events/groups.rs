//! Audit events for groups and their offsets.

use std::sync::Arc;

use kafka_protocol::messages::*;
use weir_network::audit::Kind;
use weir_network::connection::Request;

use super::{AuditEvents, format_detail_list, keyed_event, keyed_result, request_result, summarize_error_codes};
use crate::api::Context;

fn group_resource(id: &str) -> Arc<str> {
    format!("Group:{id}").into()
}

pub(in crate::api::guard) fn delete_groups(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body: DeleteGroupsRequest = request.decode().ok()?;
    let events = body
        .groups_names
        .iter()
        .map(|id| keyed_event(id, group_resource(id), None));
    Some(AuditEvents::new(events, |response: DeleteGroupsResponse| {
        let results = response.results.iter();
        results.map(|it| keyed_result(&it.group_id, it.error_code)).collect()
    }))
}

/// Audits only removals by an admin. A member that leaves by itself names only its own member id.
pub(in crate::api::guard) fn leave_group(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body: LeaveGroupRequest = request.decode().ok()?;
    let is_by_admin = |it: &leave_group_request::MemberIdentity| {
        it.member_id.is_empty() || it.reason.as_deref().is_some_and(|reason| reason.contains("admin"))
    };
    if body.members.len() <= 1 && !body.members.iter().any(is_by_admin) {
        return None;
    }
    let members = body
        .members
        .iter()
        .map(|it| it.group_instance_id.as_ref().unwrap_or(&it.member_id).as_str());
    let removal = keyed_event(
        "",
        group_resource(&body.group_id),
        format_detail_list("remove", members),
    );
    Some(AuditEvents::new([removal], |response: LeaveGroupResponse| {
        let each = response.members.iter().map(|it| keyed_result("", it.error_code));
        each.chain([request_result(response.error_code)]).collect()
    }))
}

/// Audits only commits from outside the group, which have no generation.
pub(in crate::api::guard) fn offset_commit(context: &Context, request: &Request) -> Option<AuditEvents> {
    let body = request.decode::<OffsetCommitRequest>().ok();
    let body = body.filter(|body| body.generation_id_or_member_epoch < 0)?;
    let (group, image) = (group_resource(&body.group_id), context.node.image());
    let topics = body.topics.iter().filter(|topic| !topic.partitions.is_empty());
    let events = topics.map(|topic| {
        let name = image
            .topic_by_id(topic.topic_id)
            .map_or(topic.name.as_str(), |it| &it.name);
        let partitions = topic.partitions.iter();
        let offsets = partitions.map(|it| format!("{}={}", it.partition_index, it.committed_offset));
        let key = format!("{}{}", topic.topic_id, topic.name.as_str());
        keyed_event(&key, group.clone(), format_detail_list(name, offsets))
    });
    let mut events = AuditEvents::new(events, |response: OffsetCommitResponse| {
        let each = response.topics.iter().flat_map(|topic| {
            let key = format!("{}{}", topic.topic_id, topic.name.as_str());
            summarize_error_codes(&key, topic.partitions.iter().map(|it| it.error_code))
        });
        each.collect()
    });
    events.kind = Kind::Commit;
    Some(events)
}

pub(in crate::api::guard) fn offset_delete(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body: OffsetDeleteRequest = request.decode().ok()?;
    let group = group_resource(&body.group_id);
    let topics = body.topics.iter().filter(|topic| !topic.partitions.is_empty());
    let events = topics.map(|topic| {
        let partitions = topic.partitions.iter().map(|it| it.partition_index);
        keyed_event(
            &topic.name,
            group.clone(),
            format_detail_list(topic.name.as_str(), partitions),
        )
    });
    Some(AuditEvents::new(events, |response: OffsetDeleteResponse| {
        let topics = response.topics.iter();
        let each = topics
            .flat_map(|topic| summarize_error_codes(&topic.name, topic.partitions.iter().map(|it| it.error_code)));
        each.chain([request_result(response.error_code)]).collect()
    }))
}

pub(in crate::api::guard) fn alter_share_offsets(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body: AlterShareGroupOffsetsRequest = request.decode().ok()?;
    let group = group_resource(&body.group_id);
    let topics = body.topics.iter().filter(|topic| !topic.partitions.is_empty());
    let events = topics.map(|topic| {
        let partitions = topic.partitions.iter();
        let offsets = partitions.map(|it| format!("{}={}", it.partition_index, it.start_offset));
        let name = topic.topic_name.as_str();
        keyed_event(name, group.clone(), format_detail_list(name, offsets))
    });
    Some(AuditEvents::new(events, |response: AlterShareGroupOffsetsResponse| {
        let topics = response.responses.iter();
        let each = topics.flat_map(|topic| {
            summarize_error_codes(&topic.topic_name, topic.partitions.iter().map(|it| it.error_code))
        });
        each.chain([request_result(response.error_code)]).collect()
    }))
}

pub(in crate::api::guard) fn delete_share_offsets(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body: DeleteShareGroupOffsetsRequest = request.decode().ok()?;
    let group = group_resource(&body.group_id);
    let events = body
        .topics
        .iter()
        .map(|it| keyed_event(&it.topic_name, group.clone(), Some(it.topic_name.to_string())));
    Some(AuditEvents::new(events, |response: DeleteShareGroupOffsetsResponse| {
        let each = response
            .responses
            .iter()
            .map(|it| keyed_result(&it.topic_name, it.error_code));
        each.chain([request_result(response.error_code)]).collect()
    }))
}
