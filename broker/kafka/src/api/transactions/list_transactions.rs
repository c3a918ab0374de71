//! ListTransactions, versions 0 to 2: the transactional ids of all coordinators here, as far as they pass the filters.
//!
//! One that is loading makes the whole answer COORDINATOR_LOAD_IN_PROGRESS.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_transactions_response::TransactionState;
use kafka_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};
use kafka_protocol::protocol::StrBytes;
use regex::{Regex, RegexBuilder};
use weir_coordinator::transaction::{Status, Transaction};
use weir_network::connection::{Outcome, Request};

use crate::api::response_budget::check_names;
use crate::api::{Context, answer};

/// States that Kafka lets a request choose, and that no id is ever listed in.
const PASSING_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];
/// What a pattern may become.
const MAX_PROGRAM_BYTES: usize = 1 << 20;

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: ListTransactionsRequest = match request.decode() {
        Ok(body) => body,
        Err(error) => return error.into(),
    };
    if let Err(close) = check_names(&context.limits, body.state_filters.len()) {
        return close;
    }
    let context = context.clone();
    Outcome::large(move || {
        let response = match list(&context, &body) {
            Ok(mut states) => {
                let authorizer = context.authorizer(&request).quiet();
                states.retain(|state| authorizer.transactional_id(&state.transactional_id).is_ok());
                let is_known = |state: &str| {
                    PASSING_STATES.contains(&state) || Status::ALL.iter().any(|status| status.name() == state)
                };
                let unknown: BTreeSet<_> = body.state_filters.iter().filter(|state| !is_known(state)).collect();
                ListTransactionsResponse::default()
                    .with_unknown_state_filters(unknown.into_iter().cloned().collect())
                    .with_transaction_states(states)
            }
            Err(error) => ListTransactionsResponse::default().with_error_code(error.code()),
        };
        answer(&request, &response, response.error_code != 0)
    })
}

fn list(context: &Context, request: &ListTransactionsRequest) -> Result<Vec<TransactionState>, ResponseError> {
    let pattern = request.transactional_id_pattern.as_deref().filter(|it| !it.is_empty());
    let pattern = pattern.map(whole).transpose()?;
    let producers: BTreeSet<i64> = request.producer_id_filters.iter().map(|id| id.0).collect();
    let is_asked = |status: &Status| {
        request.state_filters.is_empty()
            || request
                .state_filters
                .iter()
                .any(|state| state.as_str() == status.name())
    };
    let states: Vec<Status> = Status::ALL.into_iter().filter(is_asked).collect();
    let now_ms = context.node.clock().wall_ms();
    let passes = |stored: &Transaction| {
        (producers.is_empty() || producers.contains(&stored.producer.id))
            && states.contains(&stored.status)
            && (request.duration_filter < 0 || now_ms.saturating_sub(stored.started_ms) > request.duration_filter)
    };
    let mut listed = Vec::new();
    for coordinator in context.coordinators.transactions.all() {
        // The pattern may take its time: it is tried without the coordinator's lock.
        let found = coordinator.read(|shard| {
            let found = shard.all().filter(|(_, stored)| passes(stored));
            let brief = found.map(|(id, stored)| (id.clone(), stored.producer.id, stored.status));
            brief.collect::<Vec<_>>()
        });
        let found = match found {
            Err(ResponseError::NotCoordinator) => continue,
            found => found?.into_iter(),
        };
        let matching = found.filter(|(id, ..)| pattern.as_ref().is_none_or(|pattern| pattern.is_match(id)));
        listed.extend(matching.map(|(id, producer_id, status)| {
            TransactionState::default()
                .with_transactional_id(StrBytes::from_string(id.to_string()).into())
                .with_producer_id(producer_id.into())
                .with_transaction_state(StrBytes::from_static_str(status.name()))
        }));
    }
    Ok(listed)
}

/// A pattern that has to match all of an id.
fn whole(pattern: &str) -> Result<Regex, ResponseError> {
    let build = |pattern: &str| RegexBuilder::new(pattern).size_limit(MAX_PROGRAM_BYTES).build();
    // By itself first: its brackets could close the ones around it.
    let built = build(pattern).and_then(|_| build(&format!("^(?:{pattern})$")));
    built.map_err(|_| ResponseError::InvalidRegularExpression)
}
