//! The reassignment APIs with [`REBALANCE_TAG`], as `weir cluster rebalance` sends them. ListPartitionReassignments carries a
//! [`Query`], AlterPartitionReassignments a [`Command`], and both responses a [`Report`]. They are authorized and forwarded to the
//! controller like any other request of these APIs.

use std::sync::Arc;

use bytes::Bytes;
use client::admin::REBALANCE_TAG;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ListPartitionReassignmentsResponse,
};
use node::metadata::rebalance::{Command, Query, Report, carry_out, decode, encode};
use weir_network::connection::{Outcome, Request};
use weir_network::peers::Cluster;

use crate::api::metadata_change::{DEFAULT_TIMEOUT, propose, timeout_of};
use crate::api::{Context, reply};
use crate::controller::decide::ApiError;
use crate::error_fields::ErrorFields;

pub(in crate::api) fn handle_query(context: &Arc<Context>, request: Request, tagged: &[u8]) -> Outcome {
    let (context, query) = (context.clone(), decode::<Query>(tagged));
    Outcome::later(async move {
        let report = build_report(context, query).await;
        let response = ListPartitionReassignmentsResponse::default()
            .with_error(report.as_ref().err())
            .with_unknown_tagged_fields(report.iter().map(tagged_field).collect());
        reply(&request, &response, report.is_err())
    })
}

pub(super) fn handle_command(
    context: &Arc<Context>,
    request: Request,
    body: AlterPartitionReassignmentsRequest,
) -> Outcome {
    let context = context.clone();
    Outcome::later(async move {
        let report = run_command(&context, &request, &body).await;
        let response = AlterPartitionReassignmentsResponse::default()
            .with_error(report.as_ref().err())
            .with_unknown_tagged_fields(report.iter().map(tagged_field).collect());
        reply(&request, &response, report.is_err())
    })
}

async fn build_report(context: Arc<Context>, query: Option<Query>) -> Result<Report, ApiError> {
    let query = query.ok_or_else(|| ApiError::invalid_request("The rebalance query is malformed."))?;
    let cluster = require_controller(&context)?.clone();
    let build = move || {
        let node = &context.node;
        let preview = (query != Query::Status).then(|| cluster.preview_rebalance(node, query == Query::Plan));
        Report::new(&node.image(), &cluster.rebalance_settings(), preview)
    };
    let built = tokio::task::spawn_blocking(build).await;
    built.map_err(|error| ApiError::new(ResponseError::UnknownServerError, error.to_string()))
}

async fn run_command(
    context: &Context,
    request: &Request,
    body: &AlterPartitionReassignmentsRequest,
) -> Result<Report, ApiError> {
    let tagged = body.unknown_tagged_fields.get(&REBALANCE_TAG);
    let command = tagged.and_then(|bytes| decode::<Command>(bytes));
    let command = command
        .filter(|_| body.topics.is_empty())
        .ok_or_else(|| ApiError::invalid_request("The rebalance command is malformed, or names topics."))?;
    let cluster = require_controller(context)?;
    let change = propose(context, request, |decide| carry_out(decide.image, &command));
    let timeout = timeout_of(body.timeout_ms).min(DEFAULT_TIMEOUT);
    let (decided, committed) = change.await_applied(&context.node, timeout).await;
    committed?;
    decided?;
    Ok(Report::new(&context.node.image(), &cluster.rebalance_settings(), None))
}

fn require_controller(context: &Context) -> Result<&Arc<Cluster>, ApiError> {
    match &context.cluster {
        None => Err(ApiError::invalid_request(
            "This broker is not part of a cluster, so there is nothing to rebalance.",
        )),
        Some(_) if !context.node.is_controller() => {
            let message = "The cluster has no controller at the moment.";
            Err(ApiError::new(ResponseError::NotController, message))
        }
        Some(cluster) => Ok(cluster),
    }
}

fn tagged_field(report: &Report) -> (i32, Bytes) {
    (REBALANCE_TAG, encode(report).into())
}
