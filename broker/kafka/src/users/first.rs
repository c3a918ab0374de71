//! The first user: `weir.admin.user`, made by a start that finds no users. Later starts need no password, and change none.

use std::env;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::error::ResponseError;
use node::metadata::features::{NOT_UPGRADED, knows_security};
use tokio::time::{sleep, timeout};
use weir_config::users::UsersConfig;
use zeroize::Zeroizing;

use super::password;
use crate::api::Context;
use crate::controller::decide::ApiError;

const LOG_TARGET: &str = "broker::users::first";

const VARIABLE: &str = "WEIR_ADMIN_PASSWORD";
/// So long a start waits for the user; then it serves, and goes on asking.
const AWAITED: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_millis(200);

/// Why the first user cannot be made.
#[derive(Debug, thiserror::Error)]
#[error("cannot create the admin user {user}: {problem}")]
pub struct FirstUserError {
    user: String,
    problem: String,
}

/// Sees to it that the cluster has a user, where the settings name one.
pub async fn make(context: &Arc<Context>) -> Result<(), FirstUserError> {
    let config = context.config.load().users.clone();
    let Some(user) = config.admin.clone() else {
        return Ok(());
    };
    if has_users(context) {
        if !exists(context, &user) {
            tracing::warn!(target: LOG_TARGET, "super user {user} has no stored password, and was not created because other users exist");
        }
        return Ok(());
    }
    let made = async {
        let making = tokio::spawn(insist(context.clone(), user.clone(), password_of(&config)?));
        if !knows_security(&context.node.image()) {
            tracing::warn!(target: LOG_TARGET, "cannot create the admin user {user} yet: {NOT_UPGRADED}");
            return Ok(());
        }
        match timeout(AWAITED, making).await {
            Ok(Ok(Err(refused))) => Err(refused.to_string()),
            _ => Ok(()),
        }
    };
    made.await.map_err(|problem| FirstUserError { user, problem })
}

/// Asks until this node has a user, or the answer is one that will not change.
async fn insist(context: Arc<Context>, user: String, password: Zeroizing<String>) -> Result<(), ApiError> {
    let mut is_granted = false;
    while !has_users(&context) {
        if !is_granted && knows_security(&context.node.image()) {
            match context.add_first_user(&user, &password).await {
                Ok(()) => is_granted = true,
                Err(error) if error.error == ResponseError::UnacceptableCredential => return Err(error),
                Err(error) => {
                    if let Some(repeated) = context.node.may_say("the first user", &error) {
                        tracing::warn!(target: LOG_TARGET, user, %error, repeated, "cannot create the admin user yet; retrying");
                    }
                }
            }
        }
        if !has_users(&context) {
            sleep(RETRY).await;
        }
    }
    if exists(&context, &user) {
        tracing::info!(target: LOG_TARGET, user, "admin user created; later starts do not read its password");
    }
    Ok(())
}

fn has_users(context: &Context) -> bool {
    !context.node.image().credentials().is_empty()
}

fn exists(context: &Context, user: &str) -> bool {
    context.node.image().credentials().of_user(user).next().is_some()
}

fn password_of(config: &UsersConfig) -> Result<Zeroizing<String>, String> {
    if let Some(path) = &config.admin_password_file {
        return password::of_file(path).map_err(|error| format!("{} {error}", path.display()));
    }
    match env::var_os(VARIABLE).filter(|it| !it.is_empty()) {
        Some(text) => password::read(text.as_encoded_bytes()).map_err(|error| format!("{VARIABLE} {error}")),
        None => Err(format!(
            "provide its password with --admin-password-file or the environment variable {VARIABLE}"
        )),
    }
}
