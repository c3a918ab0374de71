//! AddPartitionsToTxn, versions 0 to 3 from clients, 4 and 5 from brokers: these ask for several transactions, and may only verify.
//!
//! All partitions of a transaction are added, or none. Deviation: brokers, too, may add no internal topic but `__consumer_offsets`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use node::metadata::image::Image;
use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, is_internal_topic};
use weir_coordinator::transaction::{Ask, Partitions, Producer};
use weir_network::connection::{Outcome, Request};

use super::{ask, code_of};
use crate::api::Context;
use crate::api::answer_budget::check_names;
use crate::api::group_answer::{detached, encode};
use crate::api::guard::Gate;

/// From this version on clients know PRODUCER_FENCED.
const FENCED_VERSION: i16 = 2;
/// From this version on brokers ask.
const BROKERS_VERSION: i16 = 4;

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: AddPartitionsToTxnRequest = match request.decode() {
        Ok(body) => body,
        Err(error) => return error.into(),
    };
    let header = detached(&request.header);
    let version = header.api_version;
    let gate = context.gate(&request);
    if version >= BROKERS_VERSION
        && let Err(error) = gate.cluster()
    {
        return encode(
            &header,
            &AddPartitionsToTxnResponse::default().with_error_code(error.code()),
            true,
        );
    }
    let transactions = match version {
        BROKERS_VERSION.. => body.transactions,
        _ => vec![
            AddPartitionsToTxnTransaction::default()
                .with_transactional_id(body.v3_and_below_transactional_id)
                .with_producer_id(body.v3_and_below_producer_id)
                .with_producer_epoch(body.v3_and_below_producer_epoch)
                .with_topics(body.v3_and_below_topics),
        ],
    };
    if let Err(close) = check_names(&context.limits, transactions.len()) {
        return close;
    }
    let mut seen = BTreeSet::new();
    let firsts = transactions
        .into_iter()
        .filter(|it| seen.insert(it.transactional_id.clone()));
    let asked: Vec<_> = firsts
        .map(|transaction| add(context, gate, transaction, version))
        .collect();
    Outcome::later(async move {
        let mut results = join_all(asked).await;
        let topics = results.iter().flat_map(|result| &result.topic_results);
        let failed = topics
            .flat_map(|topic| &topic.results_by_partition)
            .any(|it| it.partition_error_code != 0);
        let response = AddPartitionsToTxnResponse::default();
        let response = match version {
            BROKERS_VERSION.. => response.with_results_by_transaction(results),
            _ => response.with_results_by_topic_v3_and_below(results.pop().unwrap_or_default().topic_results),
        };
        encode(&header, &response, failed)
    })
}

fn add(
    context: &Context,
    gate: Gate<'_>,
    transaction: AddPartitionsToTxnTransaction,
    version: i16,
) -> impl Future<Output = AddPartitionsToTxnResult> + use<> {
    let mut partitions = Partitions::new();
    for topic in &transaction.topics {
        let name: Arc<str> = topic.name.as_str().into();
        partitions.extend(topic.partitions.iter().map(|index| (name.clone(), *index)));
    }
    let image = context.node.image().clone();
    let mut barred = BTreeMap::new();
    let mut allowed = Ok(());
    if version < BROKERS_VERSION {
        allowed = gate.transactional_id(&transaction.transactional_id);
        for topic in &transaction.topics {
            let error = allowed.and_then(|()| gate.topic(&topic.name)).err();
            barred.extend(error.map(|error| (Arc::<str>::from(topic.name.as_str()), error)));
        }
    }
    let is_sound = allowed.is_ok()
        && barred.is_empty()
        && partitions
            .iter()
            .all(|(topic, index)| fault(&image, topic, *index, version).is_none());
    let producer = Producer {
        id: transaction.producer_id.0,
        epoch: transaction.producer_epoch,
    };
    let asked = is_sound.then(|| {
        let question = match transaction.verify_only {
            true => Ask::Verify { producer, partitions },
            false => Ask::Add {
                producer,
                partitions,
                bumps_epoch: version >= BROKERS_VERSION,
            },
        };
        ask(context, &transaction.transactional_id, question)
    });
    async move {
        let result = match asked {
            Some(asked) => asked.await,
            None => Err(ResponseError::OperationNotAttempted),
        };
        let code = |topic: &Arc<str>, index| match (
            barred.get(topic).copied().or(fault(&image, topic, index, version)),
            &result,
        ) {
            (Some(fault), _) => fault.code(),
            (None, Ok(granted)) if granted.unlisted.contains(&(topic.clone(), index)) => {
                ResponseError::TransactionAbortable.code()
            }
            (None, result) => code_of(result, version >= FENCED_VERSION),
        };
        let topics = transaction.topics.into_iter().map(|topic| {
            let name = topic.name.as_str().into();
            let results = topic.partitions.into_iter().map(|index| {
                AddPartitionsToTxnPartitionResult::default()
                    .with_partition_index(index)
                    .with_partition_error_code(code(&name, index))
            });
            AddPartitionsToTxnTopicResult::default()
                .with_results_by_partition(results.collect())
                .with_name(topic.name)
        });
        AddPartitionsToTxnResult::default()
            .with_transactional_id(transaction.transactional_id)
            .with_topic_results(topics.collect())
    }
}

/// Why a partition cannot be part of any transaction.
fn fault(image: &Image, topic: &str, index: i32, version: i16) -> Option<ResponseError> {
    if is_internal_topic(topic) && !(topic == CONSUMER_OFFSETS_TOPIC && version >= BROKERS_VERSION) {
        return Some(ResponseError::TopicAuthorizationFailed);
    }
    let known = image.topic(topic).and_then(|topic| topic.partition(index));
    known.is_none().then_some(ResponseError::UnknownTopicOrPartition)
}
