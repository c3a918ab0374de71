//! AddPartitionsToTxn. Clients send versions 0 to 3. Brokers send 4 and 5, which batch transactions and have a
//! verify-only mode.
//!
//! A transaction's partitions are added atomically. Deviation: even brokers cannot add internal topics other than
//! `__consumer_offsets`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use weir_coordinator::service::transaction::{BROKERS_VERSION, add_partitions};
use weir_network::connection::{Outcome, Request};

use crate::api::Context;
use crate::api::group_response::{encode, without_client_id};
use crate::api::guard::Authorizer;
use crate::api::response_budget::check_count;

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: AddPartitionsToTxnRequest = or_close!(request.decode());
    let header = without_client_id(&request.header);
    let version = header.api_version;
    let authorizer = context.authorizer(&request);
    if version >= BROKERS_VERSION
        && let Err(error) = authorizer.check_cluster()
    {
        let response = AddPartitionsToTxnResponse::default().with_error_code(error.code());
        return encode(&header, &response, true);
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
    or_close!(check_count(&context.limits, transactions.len()));
    let mut seen = BTreeSet::new();
    let unique = transactions
        .into_iter()
        .filter(|it| seen.insert(it.transactional_id.clone()));
    let pending: Vec<_> = unique
        .map(|transaction| {
            let denied = (version < BROKERS_VERSION).then(|| denied_topics(authorizer, &transaction));
            add_partitions(&**context, transaction, version, denied.flatten())
        })
        .collect();
    Outcome::later(async move {
        let mut results = join_all(pending).await;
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

/// The authorization error of each topic that has one, or `None` if the whole transaction is authorized.
fn denied_topics(
    authorizer: Authorizer<'_>,
    transaction: &AddPartitionsToTxnTransaction,
) -> Option<BTreeMap<Arc<str>, ResponseError>> {
    let allowed = authorizer.check_transactional_id(&transaction.transactional_id);
    let denied = transaction.topics.iter().filter_map(|topic| {
        let error = allowed.and_then(|()| authorizer.check_topic(&topic.name)).err()?;
        Some((topic.name.as_str().into(), error))
    });
    let denied: BTreeMap<_, _> = denied.collect();
    (allowed.is_err() || !denied.is_empty()).then_some(denied)
}
