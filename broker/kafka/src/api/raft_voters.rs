//! AddRaftVoter and RemoveRaftVoter, version 0 (KIP-853): the operator changes the voters of the metadata quorum.
//!
//! Both respond after the Raft membership has changed. Deviations: the listeners in AddRaftVoter are ignored, because
//! the node has registered its peer address; a removal that would leave too few voters in sync gets INVALID_REQUEST.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use kafka_protocol::protocol::StrBytes;
use node::metadata::quorum::{VoterChange, VoterChangeError, change_voters};
use tokio::time::{sleep, timeout};
use weir_network::connection::{Outcome, Request};

use super::metadata_change::{DEFAULT_TIMEOUT, propose, timeout_of};
use super::{Context, reply};
use crate::controller::decide::ApiError;
use crate::error_fields::ErrorFields;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) fn add(context: &Arc<Context>, request: Request) -> Outcome {
    let body: AddRaftVoterRequest = or_close!(request.decode());
    let change = VoterChange {
        node_id: body.voter_id,
        directory: body.voter_directory_id,
        votes: true,
    };
    let (context, limit) = (context.clone(), timeout_of(body.timeout_ms).min(DEFAULT_TIMEOUT));
    Outcome::later(async move {
        let error = apply_change(&context, &request, body.cluster_id, change, limit)
            .await
            .err();
        let response = AddRaftVoterResponse::default().with_error(&error);
        reply(&request, &response, error.is_some())
    })
}

pub(super) fn remove(context: &Arc<Context>, request: Request) -> Outcome {
    let body: RemoveRaftVoterRequest = or_close!(request.decode());
    let change = VoterChange {
        node_id: body.voter_id,
        directory: body.voter_directory_id,
        votes: false,
    };
    let context = context.clone();
    Outcome::later(async move {
        let error = apply_change(&context, &request, body.cluster_id, change, DEFAULT_TIMEOUT)
            .await
            .err();
        let response = RemoveRaftVoterResponse::default().with_error(&error);
        reply(&request, &response, error.is_some())
    })
}

async fn apply_change(
    context: &Context,
    request: &Request,
    cluster_id: Option<StrBytes>,
    change: VoterChange,
    limit: Duration,
) -> Result<(), ApiError> {
    let node = &context.node;
    if cluster_id.is_some_and(|id| *id != *node.meta().cluster_id) {
        let message = format!("The id of this cluster is {}.", node.meta().cluster_id);
        return Err(ApiError::new(ResponseError::InconsistentClusterId, message));
    }
    if change.node_id < 0 || (change.votes && change.directory.is_nil()) {
        return Err(ApiError::invalid_request(
            "The request must name a node and its directory id.",
        ));
    }
    if context.cluster.is_none() {
        let message = "A standalone broker has no metadata quorum to change.";
        return Err(ApiError::new(ResponseError::UnsupportedVersion, message));
    }
    if !node.is_controller() {
        let message = "The metadata quorum has no leader.";
        return Err(ApiError::new(ResponseError::NotLeaderOrFollower, message));
    }
    let state = node
        .quorum_state()
        .ok_or_else(|| to_api_error(VoterChangeError::InProgress))?;
    let proposed = propose(context, request, |decide| change_voters(decide.image, &state, change));
    let changed = async {
        let (decided, committed) = proposed.await_applied(node, DEFAULT_TIMEOUT).await;
        decided.map_err(to_api_error).and(committed)?;
        // This also ends on a leader that removes itself, because it keeps following the log as a Raft learner.
        while node.metadata_voters().contains(&change.node_id) != change.votes || node.are_voters_changing() {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    };
    timeout(limit, changed).await.unwrap_or_else(|_| {
        let message = "Timed out waiting for the voters to change. The change may still be applied.";
        Err(ApiError::new(ResponseError::RequestTimedOut, message))
    })
}

/// Uses the error code that Kafka returns in the same case.
fn to_api_error(error: VoterChangeError) -> ApiError {
    let code = match error {
        VoterChangeError::InProgress | VoterChangeError::NotReady(_) => ResponseError::RequestTimedOut,
        VoterChangeError::Duplicate(_) => ResponseError::DuplicateVoter,
        VoterChangeError::NotFound(_) | VoterChangeError::LastVoter(_) => ResponseError::VoterNotFound,
        VoterChangeError::Ineligible(_) | VoterChangeError::Unsafe(_) => ResponseError::InvalidRequest,
    };
    ApiError::new(code, format!("The voters were not changed: {error}."))
}
