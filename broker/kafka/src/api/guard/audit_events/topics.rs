//! Audit events for topics, their records and their replicas.

use client::admin::SURVIVOR_TAG;
use kafka_protocol::messages::*;
use node::metadata::image::ResourceType;
use weir_coordinator::service::transaction::Markers;
use weir_coordinator::transaction::by_topic;
use weir_network::connection::Request;

use super::{
    AuditEvents, decode_unless_dry_run, format_detail_list, format_setting, keyed_event, keyed_result, request_event,
    request_result, summarize_error_codes, topic_event,
};
use crate::api::Context;

pub(in crate::api::guard) fn create_topics(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body = decode_unless_dry_run(request, |it: &CreateTopicsRequest| it.validate_only)?;
    let events = body.topics.iter().map(|topic| {
        let sizes = format!(
            "partitions={} replicas={}",
            topic.num_partitions, topic.replication_factor
        );
        let settings = topic
            .configs
            .iter()
            .map(|it| format_setting(ResourceType::Topic.code(), &it.name, it.value.as_deref()));
        topic_event(&topic.name, format_detail_list(sizes, settings))
    });
    Some(AuditEvents::new(events, |response: CreateTopicsResponse| {
        let results = response.topics.iter();
        results.map(|it| keyed_result(&it.name, it.error_code)).collect()
    }))
}

pub(in crate::api::guard) fn delete_topics(context: &Context, request: &Request) -> Option<AuditEvents> {
    let (body, image) = (request.decode::<DeleteTopicsRequest>().ok()?, context.node.image());
    let by_name = body.topic_names.iter().map(|name| topic_event(name, None));
    let others = body.topics.iter().map(|topic| match &topic.name {
        Some(name) => topic_event(name, None),
        None => {
            let id = topic.topic_id.to_string();
            let name = image.topic_by_id(topic.topic_id).map_or(&*id, |topic| &topic.name);
            keyed_event(&id, format!("Topic:{name}"), None)
        }
    });
    Some(AuditEvents::new(
        by_name.chain(others),
        |response: DeleteTopicsResponse| {
            let topics = || response.responses.iter();
            let by_id = topics().map(|it| keyed_result(&it.topic_id.to_string(), it.error_code));
            let by_name = topics().filter_map(|it| Some(keyed_result(it.name.as_ref()?, it.error_code)));
            by_id.chain(by_name).collect()
        },
    ))
}

pub(in crate::api::guard) fn create_partitions(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body = decode_unless_dry_run(request, |it: &CreatePartitionsRequest| it.validate_only)?;
    let events = body
        .topics
        .iter()
        .map(|it| topic_event(&it.name, Some(format!("partitions={}", it.count))));
    Some(AuditEvents::new(events, |response: CreatePartitionsResponse| {
        let results = response.results.iter();
        results.map(|it| keyed_result(&it.name, it.error_code)).collect()
    }))
}

pub(in crate::api::guard) fn delete_records(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body: DeleteRecordsRequest = request.decode().ok()?;
    let topics = body.topics.iter().filter(|topic| !topic.partitions.is_empty());
    let events = topics.map(|topic| {
        let partitions = topic.partitions.iter();
        let offsets = partitions.map(|it| format!("{}={}", it.partition_index, it.offset));
        topic_event(&topic.name, format_detail_list("before", offsets))
    });
    Some(AuditEvents::new(events, |response: DeleteRecordsResponse| {
        let topics = response.topics.iter();
        topics
            .flat_map(|topic| summarize_error_codes(&topic.name, topic.partitions.iter().map(|it| it.error_code)))
            .collect()
    }))
}

pub(in crate::api::guard) fn write_txn_markers(_: &Context, request: &Request) -> Option<AuditEvents> {
    let all = Markers::from_request(request.decode().ok()?);
    let events = all.iter().flat_map(|markers| {
        let producer = markers.marker.producer_id;
        let ending = if markers.marker.commits { "commit" } else { "abort" };
        let action = format!("{ending} the transaction of producer {producer} in partitions");
        let topics = by_topic(&markers.partitions).into_iter();
        topics.map(move |(topic, indexes)| topic_event(topic, format_detail_list(&action, indexes)))
    });
    Some(AuditEvents::new(events, |response: WriteTxnMarkersResponse| {
        let topics = response.markers.iter().flat_map(|markers| &markers.topics);
        topics
            .flat_map(|topic| summarize_error_codes(&topic.name, topic.partitions.iter().map(|it| it.error_code)))
            .collect()
    }))
}

pub(in crate::api::guard) fn elect_leaders(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body: ElectLeadersRequest = request.decode().ok()?;
    let action = match body.unknown_tagged_fields.contains_key(&SURVIVOR_TAG) {
        true => "unclean recovery from a surviving replica: partitions",
        false => "partitions",
    };
    let all = body.topic_partitions.is_none().then(|| request_event("Topic:*", None));
    let repair = body.unknown_tagged_fields.get(&client::admin::REMOTE_REPAIR_TAG);
    let all = all.or(repair.map(|request| {
        let request = String::from_utf8_lossy(&request[..request.len().min(super::MAX_DETAIL_BYTES)]);
        request_event("Topic:*", Some(format!("remote repair {request}")))
    }));
    let named = body
        .topic_partitions
        .iter()
        .flatten()
        .map(|it| topic_event(&it.topic, format_detail_list(action, &it.partitions)));
    Some(AuditEvents::new(named.chain(all), |response: ElectLeadersResponse| {
        let topics = response.replica_election_results.iter();
        let each = topics.flat_map(|topic| {
            summarize_error_codes(&topic.topic, topic.partition_result.iter().map(|it| it.error_code))
        });
        each.chain([request_result(response.error_code)]).collect()
    }))
}

pub(in crate::api::guard) fn reassign(_: &Context, request: &Request) -> Option<AuditEvents> {
    let body: AlterPartitionReassignmentsRequest = request.decode().ok()?;
    let command = body.unknown_tagged_fields.get(&client::admin::REBALANCE_TAG);
    let rebalance = command.map(|command| {
        let command = String::from_utf8_lossy(&command[..command.len().min(super::MAX_DETAIL_BYTES)]);
        request_event("Topic:*", Some(format!("rebalance {command}")))
    });
    let events = body.topics.iter().map(|topic| {
        let moves = topic.partitions.iter().map(|it| match &it.replicas {
            Some(ids) => format!(
                "{}={:?}",
                it.partition_index,
                ids.iter().map(|id| id.0).collect::<Vec<_>>()
            ),
            None => format!("{}=cancel", it.partition_index),
        });
        topic_event(&topic.name, format_detail_list("replicas", moves))
    });
    Some(AuditEvents::new(
        events.chain(rebalance),
        |response: AlterPartitionReassignmentsResponse| {
            let topics = response.responses.iter();
            let each = topics
                .flat_map(|topic| summarize_error_codes(&topic.name, topic.partitions.iter().map(|it| it.error_code)));
            each.chain([request_result(response.error_code)]).collect()
        },
    ))
}

pub(in crate::api::guard) fn move_replicas(_: &Context, request: &Request) -> Option<AuditEvents> {
    // Truncate the path: the request contains it once, but each topic's event has a copy.
    const MAX_PATH_BYTES: usize = 128;
    let body: AlterReplicaLogDirsRequest = request.decode().ok()?;
    let events = body.dirs.iter().flat_map(|dir| {
        let path = &dir.path[..dir.path.floor_char_boundary(MAX_PATH_BYTES)];
        let action = format!("to {path}: partitions");
        let topics = dir.topics.iter();
        topics.map(move |it| topic_event(&it.name, format_detail_list(&action, &it.partitions)))
    });
    Some(AuditEvents::new(events, |response: AlterReplicaLogDirsResponse| {
        let topics = response.results.iter();
        let each = topics.flat_map(|topic| {
            summarize_error_codes(&topic.topic_name, topic.partitions.iter().map(|it| it.error_code))
        });
        each.collect()
    }))
}
