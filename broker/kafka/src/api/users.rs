//! DescribeUserScramCredentials and AlterUserScramCredentials, version 0 (KIP-554).
//!
//! An alter request from a cluster node only creates the initial users, if there are none.
//!
//! With [`SEALED_USERS_TAG`], a describe also returns all credentials for a backup, encrypted with the broker's key.

use std::sync::Arc;

use client::admin::{SEALED_USERS_TAG, credential_of};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, ApiKey, DescribeUserScramCredentialsRequest,
};
use kafka_protocol::protocol::StrBytes;
use security::sasl::{Hash, USUAL_ITERATIONS};
use weir_config::encryption::users as sealed_users;
use weir_coordinator::service::{Broker, PeerRequest};
use weir_network::connection::{Outcome, Request};

use super::metadata_change::{DEFAULT_TIMEOUT, propose};
use super::response_budget::check_count;
use super::{Context, reply};
use crate::controller::decide::{ApiError, add_first_user, alter_users};
use crate::controller::describe::describe_users;
use crate::error_fields::fail_remaining;

pub(super) fn describe(context: &Arc<Context>, request: Request) -> Outcome {
    let body: DescribeUserScramCredentialsRequest = or_close!(request.decode());
    or_close!(check_count(&context.limits, body.users.as_ref().map_or(0, Vec::len)));
    let context = context.clone();
    Outcome::large(move || {
        let mut response = describe_users(&context.node.image(), &body);
        if body.unknown_tagged_fields.contains_key(&SEALED_USERS_TAG) {
            match seal_users(&context) {
                Ok(sealed) => _ = response.unknown_tagged_fields.insert(SEALED_USERS_TAG, sealed.into()),
                Err(message) => {
                    response.error_code = ResponseError::InvalidConfig.code();
                    response.error_message = Some(StrBytes::from_string(message));
                }
            }
        }
        let failed = response.error_code != 0 || response.results.iter().any(|it| it.error_code != 0);
        reply(&request, &response, failed)
    })
}

/// Encrypts all users' credentials for a backup. The error is sent to the client, so it contains no path.
fn seal_users(context: &Context) -> Result<Vec<u8>, String> {
    let (setting, node) = (sealed_users::KEY_FILE, context.node.meta().node_id);
    let path = context.config.load().settings().text(setting);
    let path = path.ok_or_else(|| format!("broker {node} has no {setting}: set it on all brokers to back up users"))?;
    sealed_users::seal(&context.node.image(), path.as_ref()).map_err(|error| {
        if let Some(repeated) = context.node.allow_log("encrypting users", &error) {
            tracing::warn!(%error, repeated, "cannot encrypt the users for a backup");
        }
        format!("broker {node} cannot use its {setting}: see its log")
    })
}

pub(super) fn alter(context: &Arc<Context>, request: Request) -> Outcome {
    let body: AlterUserScramCredentialsRequest = or_close!(request.decode());
    or_close!(check_count(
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
        let (mut response, result) = change.await_applied(&context.node, DEFAULT_TIMEOUT).await;
        for user in &response.results {
            context.limits.named_in(user.error_message.as_deref());
        }
        let failed = fail_remaining(&mut response.results, result);
        reply(&request, &response, failed)
    })
}

impl Context {
    /// Asks the controller to create these users atomically, with both SCRAM mechanisms, unless the cluster has users. On success,
    /// at least one user exists.
    pub async fn add_first_users(self: &Arc<Self>, users: &[(&str, &str)]) -> Result<(), ApiError> {
        let credentials = users
            .iter()
            .flat_map(|(user, password)| Hash::ALL.map(|hash| credential_of(user, password, hash, USUAL_ITERATIONS)));
        let body = AlterUserScramCredentialsRequest::default().with_upsertions(credentials.collect());
        let call = PeerRequest::of(ApiKey::AlterUserScramCredentials, 0, &body);
        let frame = self.call_self(&call).await;
        let response = frame.and_then(|frame| call.read::<AlterUserScramCredentialsResponse>(frame));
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
