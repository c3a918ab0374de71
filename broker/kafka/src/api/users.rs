//! DescribeUserScramCredentials and AlterUserScramCredentials, version 0 (KIP-554).
//!
//! From a node of the cluster the second means something else: create the first users, if there are none.

use std::sync::Arc;

use client::admin::credential_of;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, ApiKey, DescribeUserScramCredentialsRequest,
};
use security::sasl::{Hash, USUAL_ITERATIONS};
use weir_coordinator::service::{Broker, PeerRequest};
use weir_network::connection::{Outcome, Request};

use super::metadata_change::{DEFAULT_TIMEOUT, fail_remaining, propose};
use super::response_budget::check_names;
use super::{Context, answer};
use crate::controller::decide::{ApiError, add_first_user, alter_users};
use crate::controller::describe::describe_users;

pub(super) fn describe(context: &Arc<Context>, request: Request) -> Outcome {
    let body: DescribeUserScramCredentialsRequest = or_close!(request.decode());
    or_close!(check_names(&context.limits, body.users.as_ref().map_or(0, Vec::len)));
    let context = context.clone();
    Outcome::large(move || {
        let response = describe_users(&context.node.image(), &body);
        let failed = response.results.iter().any(|it| it.error_code != 0);
        answer(&request, &response, failed)
    })
}

pub(super) fn alter(context: &Arc<Context>, request: Request) -> Outcome {
    let body: AlterUserScramCredentialsRequest = or_close!(request.decode());
    or_close!(check_names(
        &context.limits,
        body.deletions.len() + body.upsertions.len()
    ));
    let config = context.config.load_full();
    let change = propose(context, &request, |decide| {
        match request.connection.identity().is_node() {
            true => add_first_user(decide.image, &body),
            false => alter_users(decide.image, &config.users, &body),
        }
    });
    let context = context.clone();
    Outcome::later(async move {
        let (mut response, result) = change.settled(&context.node, DEFAULT_TIMEOUT).await;
        let failed = fail_remaining(&mut response.results, result, |it| {
            (&mut it.error_code, &mut it.error_message)
        });
        answer(&request, &response, failed)
    })
}

impl Context {
    /// Has the controller make this user, with both mechanisms, unless the cluster has any. Success says that it has one now.
    pub async fn add_first_user(self: &Arc<Self>, user: &str, password: &str) -> Result<(), ApiError> {
        self.add_first_users(&[(user, password)]).await
    }

    /// The same for several names with their passwords, which are created all or none.
    pub async fn add_first_users(self: &Arc<Self>, users: &[(&str, &str)]) -> Result<(), ApiError> {
        let credentials = users
            .iter()
            .flat_map(|(user, password)| Hash::ALL.map(|hash| credential_of(user, password, hash, USUAL_ITERATIONS)));
        let body = AlterUserScramCredentialsRequest::default().with_upsertions(credentials.collect());
        let question = PeerRequest::of(ApiKey::AlterUserScramCredentials, 0, &body);
        let frame = self.call_self(&question).await;
        let response = frame.and_then(|frame| question.read::<AlterUserScramCredentialsResponse>(frame, 0));
        let Some(result) = response.and_then(|mut response| response.results.pop()) else {
            return Err(ApiError::new(
                ResponseError::NotController,
                "The controller did not respond.",
            ));
        };
        let message = result.error_message.map(|message| message.to_string());
        ResponseError::try_from_code(result.error_code).map_or(Ok(()), |error| Err(ApiError { error, message }))
    }
}

#[cfg(test)]
mod tests;
