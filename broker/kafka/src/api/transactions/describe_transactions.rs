//! DescribeTransactions, version 0.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use kafka_protocol::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse, TransactionalId};
use kafka_protocol::protocol::StrBytes;
use weir_coordinator::transaction::{Transaction, by_topic};
use weir_network::connection::{Outcome, Request};

use crate::api::response_budget::{ResponseBudget, TOO_LARGE, check_count, encoded_len};
use crate::api::{Context, reply};

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: DescribeTransactionsRequest = or_close!(request.decode());
    or_close!(check_count(&context.limits, body.transactional_ids.len()));
    let mut budget = ResponseBudget::new(&context.limits);
    let authorizer = context.authorizer(&request);
    let state_of = |id: TransactionalId| {
        let found = if budget.is_exhausted() {
            Err(TOO_LARGE)
        } else {
            authorizer.check_transactional_id(&id).and_then(|()| find(context, &id))
        };
        let mut state = found.unwrap_or_else(|error| TransactionState::default().with_error_code(error.code()));
        state.topics.retain(|topic| authorizer.allows_topic(&topic.topic));
        budget.consume(encoded_len(&state, request.header.api_version));
        state.with_transactional_id(id)
    };
    let states: Vec<_> = body.transactional_ids.into_iter().map(state_of).collect();
    let failed = states.iter().any(|state| state.error_code != 0);
    let response = DescribeTransactionsResponse::default().with_transaction_states(states);
    reply(&request, &response, failed)
}

fn find(context: &Context, id: &str) -> Result<TransactionState, ResponseError> {
    if id.is_empty() {
        return Err(ResponseError::InvalidRequest);
    }
    let coordinator = context.coordinators.transactions.find(id)?;
    let found = coordinator.read(|shard| shard.get(id).map(describe))?;
    found.ok_or(ResponseError::TransactionalIdNotFound)
}

fn describe(stored: &Transaction) -> TransactionState {
    let topics = by_topic(&stored.partitions).into_iter().map(|(topic, indexes)| {
        TopicData::default()
            .with_topic(StrBytes::from_string(topic.to_string()).into())
            .with_partitions(indexes)
    });
    TransactionState::default()
        .with_transaction_state(StrBytes::from_static_str(stored.status.name()))
        .with_transaction_timeout_ms(stored.timeout_ms)
        .with_transaction_start_time_ms(stored.started_ms)
        .with_producer_id(stored.producer.id.into())
        .with_producer_epoch(stored.producer.epoch)
        .with_topics(topics.collect())
}
