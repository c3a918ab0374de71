//! DescribeUserScramCredentials and AlterUserScramCredentials, version 0 (KIP-554).
//!
//! From a node of the cluster the second means something else: create the first users, if there are none.
//!
//! With [`SEALED_USERS_TAG`] the first also returns all credentials for a backup, encrypted with a key of the broker's.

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
        answer(&request, &response, failed)
    })
}

/// The error is for the client, and names no path.
fn seal_users(context: &Context) -> Result<Vec<u8>, String> {
    let (setting, node) = (sealed_users::KEY_FILE, context.node.meta().node_id);
    let path = context.config.load().settings().text(setting);
    let path = path.ok_or_else(|| format!("broker {node} has no {setting}: set it on all brokers to back up users"))?;
    sealed_users::seal(&context.node.image(), path.as_ref()).map_err(|error| {
        if let Some(repeated) = context.node.may_say("encrypting users", &error) {
            tracing::warn!(%error, repeated, "cannot encrypt the users for a backup");
        }
        format!("broker {node} cannot use its {setting}: see its log")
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
