//! DescribeLogDirs, versions 1 to 5 (KIP-113, KIP-827): the one data directory, with the size of each partition's
//! segments. A partition that is not here is left out, as in Kafka; so is the metadata log, which is no topic.
//!
//! A partition that is out of service says why, in a tagged field of our own ([`node::trouble`]); the directory has
//! that field for the metadata log.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, absolute};
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::Context;
use super::answer_budget::check_names;
use crate::connection::{Outcome, Request};
use crate::wire::codec_gaps::describe_log_dirs;
use node::{LocalTopic, Node, Trouble, count_strays, tagged_strays, trouble};

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body = match describe_log_dirs::decode(&request.body, request.header.api_version) {
        Ok(body) => body,
        Err(error) => return error.into(),
    };
    // Whoever asks may do so because the disk does not answer.
    let context = context.clone();
    Outcome::large(move || answer(&context, &request, &body))
}

fn answer(context: &Context, request: &Request, body: &DescribeLogDirsRequest) -> Outcome {
    let named = body
        .topics
        .iter()
        .flatten()
        .map(|topic| 1 + topic.partitions.len())
        .sum();
    if let Err(close) = check_names(&context.limits, named) {
        return close;
    }
    let mut asked: Option<BTreeMap<&str, BTreeSet<i32>>> = None;
    for topic in body.topics.iter().flatten() {
        let partitions = asked.get_or_insert_default().entry(topic.topic.as_str()).or_default();
        partitions.extend(&topic.partitions);
    }
    if body.topics.is_some() {
        asked.get_or_insert_default();
    }
    let result = describe(&context.node, asked.as_ref());
    let failed = result.error_code != 0;
    let response = DescribeLogDirsResponse::default().with_results(vec![result]);
    describe_log_dirs::encode(&request.header, &response)
        .map(|response| response.failed(failed))
        .into()
}

fn describe(node: &Node, asked: Option<&BTreeMap<&str, BTreeSet<i32>>>) -> DescribeLogDirsResult {
    let dir = absolute(node.data_dir()).unwrap_or_else(|_| node.data_dir().to_owned());
    let result = DescribeLogDirsResult::default().with_log_dir(StrBytes::from_string(dir.display().to_string()));
    let (total, usable) = match space(node, &dir) {
        Ok(space) => space,
        Err(error) => {
            tracing::warn!(%error, "cannot tell how large the filesystem is");
            return result.with_error_code(ResponseError::KafkaStorageError.code());
        }
    };
    let local = node.topics().load_full();
    let mut topics: Vec<_> = local.iter().filter_map(|topic| describe_topic(topic, asked)).collect();
    add_missing(&mut topics, node, asked);
    topics.sort_by(|one, other| one.name.cmp(&other.name));
    let mut tagged_dir = tagged(node.metadata_trouble().as_ref());
    tagged_dir.extend(node.meta().place.map(|_| (client::admin::NODE_TAG, Bytes::new())));
    match count_strays(&**node.disk(), node.data_dir()) {
        Ok(strays) => tagged_dir.extend(tagged_strays(strays)),
        Err(error) => {
            tracing::warn!(%error, "cannot list the data directory");
            return result.with_error_code(ResponseError::KafkaStorageError.code());
        }
    }
    result
        .with_unknown_tagged_fields(tagged_dir)
        .with_topics(topics)
        .with_total_bytes(total)
        .with_usable_bytes(usable)
}

fn space(node: &Node, dir: &Path) -> io::Result<(i64, i64)> {
    let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    Ok((
        bytes(node.disk().total_bytes(dir)?),
        bytes(node.disk().free_bytes(dir)?),
    ))
}

/// The partitions of a topic that are asked for; `None` where none is.
fn describe_topic(topic: &LocalTopic, asked: Option<&BTreeMap<&str, BTreeSet<i32>>>) -> Option<DescribeLogDirsTopic> {
    let wanted = match asked {
        Some(asked) => Some(asked.get(&*topic.name)?),
        None => None,
    };
    let partitions = topic
        .partitions
        .iter()
        .filter(|(index, _)| wanted.is_none_or(|wanted| wanted.contains(index)));
    let partitions: Vec<_> = partitions
        .map(|(index, partition)| {
            let reader = partition.reader();
            let lag = (reader.high_watermark().offset - reader.end_offset()).max(0);
            DescribeLogDirsPartition::default()
                .with_partition_index(*index)
                .with_partition_size(i64::try_from(reader.size()).unwrap_or(i64::MAX))
                .with_offset_lag(lag)
                .with_unknown_tagged_fields(tagged(partition.trouble().as_ref()))
        })
        .collect();
    (!partitions.is_empty()).then(|| {
        DescribeLogDirsTopic::default()
            .with_name(TopicName(StrBytes::from_string(topic.name.to_string())))
            .with_partitions(partitions)
    })
}

fn tagged(trouble: Option<&Trouble>) -> BTreeMap<i32, Bytes> {
    trouble
        .map(|trouble| (trouble::TAG, trouble.tagged()))
        .into_iter()
        .collect()
}

/// Adds the partitions that could never be opened yet: they have no size, and a reason.
fn add_missing(topics: &mut Vec<DescribeLogDirsTopic>, node: &Node, asked: Option<&BTreeMap<&str, BTreeSet<i32>>>) {
    for (name, index, trouble) in node.missing_partitions() {
        let is_asked = |asked: &BTreeMap<&str, BTreeSet<i32>>| asked.get(&*name).is_some_and(|it| it.contains(&index));
        if !asked.is_none_or(is_asked) {
            continue;
        }
        let partition = DescribeLogDirsPartition::default()
            .with_partition_index(index)
            .with_unknown_tagged_fields(tagged(Some(&trouble)));
        match topics.iter_mut().find(|topic| topic.name.as_str() == &*name) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(
                DescribeLogDirsTopic::default()
                    .with_name(TopicName(StrBytes::from_string(name.to_string())))
                    .with_partitions(vec![partition]),
            ),
        }
    }
}

#[cfg(test)]
mod tests;
