//! DescribeLogDirs, versions 1 to 5 (KIP-113, KIP-827): each log directory, with the size of its partitions. As in
//! Kafka, partitions without a local replica are omitted. So is the metadata log, which is not a topic.
//!
//! An offline partition reports the cause in a Weir-specific tagged field ([`node::metadata::fault`]); the first directory has
//! that field for the metadata log. Unlike in Kafka, an offline directory lists its partitions. The lag of a future
//! replica is counted in whole segments. A tie-breaker is listed only while it leads, or if the request has
//! [`TIE_BREAKER_TAG`]. Other tagged fields of the first directory list the tables that cannot be loaded
//! ([`TABLES_TAG`]) and stalled work ([`STALLS_TAG`]).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use client::admin::{STALLS_TAG, StallReport, TABLES_TAG, TIE_BREAKER_TAG, TableProblem};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use node::dirs::LogDir;
use node::{Node, PartitionFault, fault};
use storage::journal::GroupId;
use tables::Tables;
use weir_network::broker_context::BrokerContext;
use weir_network::connection::{Outcome, Request};

use super::Context;
use super::response_budget::check_count;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: DescribeLogDirsRequest = or_close!(request.decode());
    // Run off the connection's task: the caller may be investigating a stalled disk.
    let context = context.clone();
    Outcome::large(move || respond(&context, &request, &body))
}

fn respond(context: &Context, request: &Request, body: &DescribeLogDirsRequest) -> Outcome {
    let named = body.topics.iter().flatten().map(|it| 1 + it.partitions.len()).sum();
    or_close!(check_count(&context.limits, named));
    let mut filter: Option<BTreeMap<&str, BTreeSet<i32>>> = body.topics.as_ref().map(|_| BTreeMap::new());
    for topic in body.topics.iter().flatten() {
        let partitions = filter.get_or_insert_default().entry(topic.topic.as_str()).or_default();
        partitions.extend(&topic.partitions);
    }

    let node = &context.node;
    let with_tie_breakers = body.unknown_tagged_fields.contains_key(&TIE_BREAKER_TAG);
    let mut topics = partitions_by_dir(node, filter.as_ref(), with_tie_breakers);
    let describe = |dir: &Arc<LogDir>| {
        describe(node, dir, topics.remove(&Arc::as_ptr(dir)).unwrap_or_default())
            .with_is_cordoned(node.is_cordoned(dir))
    };
    let mut results: Vec<_> = node.log_dirs().iter().map(describe).collect();
    let problems = context
        .tables()
        .map(|tables| table_problems(&tables))
        .unwrap_or_default();
    if let Some(first) = results.first_mut().filter(|_| !problems.is_empty()) {
        let tagged = TableProblem::encode(&problems);
        first.unknown_tagged_fields.insert(TABLES_TAG, tagged);
    }
    let stalls = context.stalls.load();
    if let Some(first) = results.first_mut().filter(|_| !stalls.is_empty()) {
        first
            .unknown_tagged_fields
            .insert(STALLS_TAG, StallReport::encode(&stalls));
    }
    let failed = results.iter().any(|result| result.error_code != 0);
    let response = DescribeLogDirsResponse::default().with_results(results);
    super::reply(request, &response, failed)
}

fn table_problems(tables: &Tables) -> Vec<TableProblem> {
    let memory = tables.memory();
    let full = memory.is_full().then(|| {
        let (used, bound) = (memory.used(), memory.bound());
        let reason = format!("tables reject new keys: they use {used} bytes of weir.tables.memory.bytes={bound}");
        TableProblem::new(None, reason)
    });
    let closed = tables.closed().into_iter();
    let closed = closed.map(|it| TableProblem::new(Some((it.topic, it.partition)), it.reason));
    let skipped = tables.skipped().into_iter();
    let misplaced = skipped.filter(|((_, reason), keys)| *reason == model::SkipReason::WrongPartition && *keys > 0);
    let misplaced = misplaced.map(|((topic, _), keys)| {
        let reason = format!("{keys} keys were written to the wrong partition and are invisible to reads");
        TableProblem::new(Some((topic.to_string(), TableProblem::MISPLACED_KEYS)), reason)
    });
    let views = tables.views().into_iter().flat_map(|views| views.problems()).map(|it| {
        let kind = if it.is_stopped {
            TableProblem::VIEW_STOPPED
        } else {
            TableProblem::VIEW_PAUSED
        };
        TableProblem::new(Some((it.view, kind)), it.reason)
    });
    full.into_iter().chain(closed).chain(misplaced).chain(views).collect()
}

/// The partitions in a directory, by the names of their topics.
type DirContents = BTreeMap<Arc<str>, Vec<DescribeLogDirsPartition>>;

fn describe(node: &Node, dir: &LogDir, content: DirContents) -> DescribeLogDirsResult {
    let path = StrBytes::from_string(dir.whole_path().display().to_string());
    let result = DescribeLogDirsResult::default().with_log_dir(path);
    let topics = content.into_iter().map(|(name, partitions)| {
        DescribeLogDirsTopic::default()
            .with_name(TopicName(StrBytes::from_string(name.to_string())))
            .with_partitions(partitions)
    });
    let failed = ResponseError::KafkaStorageError.code();
    let space = match dir.space() {
        Ok(space) => space,
        Err(_) if dir.offline_reason().is_some() => {
            return result.with_error_code(failed).with_topics(topics.collect());
        }
        Err(error) => {
            tracing::warn!(%error, "cannot inspect the data directory");
            return result.with_error_code(failed);
        }
    };
    let mut tagged_dir = fault_tagged_fields(node.metadata_fault().filter(|_| dir.is_first()).as_ref());
    tagged_dir.extend(node.meta().place.map(|_| (client::admin::NODE_TAG, Bytes::new())));
    tagged_dir.extend(fault::tagged_strays(space.strays));
    result
        .with_unknown_tagged_fields(tagged_dir)
        .with_topics(topics.collect())
        .with_total_bytes(saturating_i64(space.total))
        .with_usable_bytes(saturating_i64(space.free))
}

fn saturating_i64(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

/// The requested partitions, grouped by directory.
fn partitions_by_dir(
    node: &Node,
    filter: Option<&BTreeMap<&str, BTreeSet<i32>>>,
    with_tie_breakers: bool,
) -> BTreeMap<*const LogDir, DirContents> {
    let is_requested =
        |topic: &str, index| filter.is_none_or(|filter| filter.get(topic).is_some_and(|it| it.contains(&index)));
    let image = node.image();
    let is_listed = |group| with_tie_breakers || !image.is_unlisted(group, node.meta().node_id);
    let mut all: BTreeMap<_, DirContents> = BTreeMap::new();
    let mut add = |dir: &Arc<LogDir>, topic: &Arc<str>, entry| {
        let content = all.entry(Arc::as_ptr(dir)).or_default();
        content.entry(topic.clone()).or_default().push(entry);
    };
    // Read the moves first, so that a move that completes in between does not appear cancelled.
    let (moves, local) = (node.moves(), node.topics().load_full());
    let listed = local
        .partitions()
        .filter(|it| is_listed(it.id) || it.leader_epoch().is_some());
    for partition in listed.filter(|it| is_requested(&it.topic, it.id.partition)) {
        let reader = partition.reader();
        let entry = || DescribeLogDirsPartition::default().with_partition_index(partition.id.partition);
        let fault = partition.fault().filter(|_| !node.is_deleted(partition.id.topic_id));
        let here = entry()
            .with_partition_size(saturating_i64(reader.size()))
            .with_offset_lag((reader.high_watermark().offset - reader.end_offset()).max(0))
            .with_unknown_tagged_fields(fault_tagged_fields(fault.as_ref()));
        add(partition.dir(), &partition.topic, here);
        if let Some(moving) = moves
            .get(&partition.id)
            .filter(|it| !Arc::ptr_eq(&it.to, partition.dir()))
        {
            let future = entry()
                .with_partition_size(saturating_i64(moving.bytes))
                .with_offset_lag((reader.end_offset() - moving.offset.max(reader.start_offset())).max(0))
                .with_is_future_key(true);
            add(&moving.to, &partition.topic, future);
        }
    }
    // Partitions that have never been opened report the cause instead of a size.
    for (topic, index, cause) in node.missing_partitions() {
        let group = image.topic(&topic).map(|it| GroupId::new(it.id, index));
        // A deleted topic loses its partitions before it leaves the image.
        if is_requested(&topic, index) && group.is_none_or(|it| is_listed(it) && !node.is_deleted(it.topic_id)) {
            let entry = DescribeLogDirsPartition::default()
                .with_partition_index(index)
                .with_unknown_tagged_fields(fault_tagged_fields(Some(&cause)));
            add(&node.log_dirs()[0], &topic, entry);
        }
    }
    all
}

fn fault_tagged_fields(cause: Option<&PartitionFault>) -> BTreeMap<i32, Bytes> {
    cause.map(|cause| (fault::TAG, cause.tagged())).into_iter().collect()
}

#[cfg(test)]
mod tests;
