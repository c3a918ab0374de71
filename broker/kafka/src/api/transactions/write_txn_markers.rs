//! WriteTxnMarkers, versions 1 and 2: from the coordinators on other nodes, and from tools that abort a transaction which hangs.
//!
//! Deviation: of the internal topics only `__consumer_offsets` takes markers; the others are INVALID_TOPIC_EXCEPTION.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use kafka_protocol::messages::WriteTxnMarkersResponse;
use kafka_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use kafka_protocol::protocol::StrBytes;
use weir_coordinator::codec::write_txn_markers::{self, Markers};
use weir_network::connection::{Outcome, Request};

use super::{code_of, markers};
use crate::api::Context;
use crate::api::answer_budget::check_names;
use crate::api::group_answer::detached;

/// Error codes by topic and partition.
type Codes = BTreeMap<Arc<str>, BTreeMap<i32, i16>>;

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let header = detached(&request.header);
    let all = match write_txn_markers::decode(&request.body, header.api_version) {
        Ok(all) => all,
        Err(error) => return error.into(),
    };
    if let Err(close) = check_names(&context.limits, all.iter().map(|it| it.partitions.len()).sum()) {
        return close;
    }
    let allowed = context.gate(&request).cluster();
    let write = |it: &Markers| {
        let (writing, count) = (allowed.map(|()| markers::write(context, it)), it.partitions.len());
        async move {
            match writing {
                Ok(writing) => writing.await,
                Err(error) => vec![Err(error); count],
            }
        }
    };
    let written = join_all(all.iter().map(write).collect::<Vec<_>>());
    Outcome::later(async move {
        let (mut by_producer, mut failed) = (BTreeMap::<i64, Codes>::new(), false);
        for (markers, results) in all.into_iter().zip(written.await) {
            for ((topic, index), result) in markers.partitions.into_iter().zip(results) {
                failed |= result.is_err();
                let codes = by_producer.entry(markers.marker.producer_id).or_default();
                codes.entry(topic).or_default().insert(index, code_of(&result, true));
            }
        }
        let response =
            WriteTxnMarkersResponse::default().with_markers(by_producer.into_iter().map(result_of).collect());
        let encoded = write_txn_markers::encode(&header, &response);
        encoded.map(|response| response.failed(failed)).into()
    })
}

fn result_of((producer_id, codes): (i64, Codes)) -> WritableTxnMarkerResult {
    let topics = codes.into_iter().map(|(topic, codes)| {
        let partitions = codes.into_iter().map(|(index, code)| {
            WritableTxnMarkerPartitionResult::default()
                .with_partition_index(index)
                .with_error_code(code)
        });
        WritableTxnMarkerTopicResult::default()
            .with_name(StrBytes::from_string(topic.to_string()).into())
            .with_partitions(partitions.collect())
    });
    WritableTxnMarkerResult::default()
        .with_producer_id(producer_id.into())
        .with_topics(topics.collect())
}
