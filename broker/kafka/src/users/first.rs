//! The first users: `weir.admin.user` and `weir.initial.users`, created by a start that finds no users. Later starts need no password, and change none.

use std::env;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::error::ResponseError;
use node::metadata::features::{NEEDS_LEVEL_2, NOT_UPGRADED, has_level_2, knows_security};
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
#[error("cannot create the user {user}: {problem}")]
pub struct FirstUserError {
    user: String,
    problem: String,
}

/// Creates the users that the settings name, if the cluster has none.
pub async fn make(context: &Arc<Context>) -> Result<(), FirstUserError> {
    let config = context.config.load().users.clone();
    let Some(user) = (config.admin.as_deref()).or_else(|| config.initial.iter().next().map(|(name, _)| name)) else {
        return Ok(());
    };
    if has_users(context) {
        if config.admin.is_some() && !exists(context, user) {
            tracing::warn!(target: LOG_TARGET, "super user {user} has no stored password, and was not created because other users exist");
        }
        for (name, _) in config.initial.iter().filter(|(name, _)| !exists(context, name)) {
            tracing::warn!(target: LOG_TARGET, "initial user {name} has no stored password, and was not created because other users exist");
        }
        return Ok(());
    }
    let made = async {
        let users = users_of(&config)?;
        let obstacle = obstacle(context, users.len());
        let making = tokio::spawn(insist(context.clone(), users));
        if let Some(obstacle) = obstacle {
            tracing::warn!(target: LOG_TARGET, "cannot create the first user {user} yet: {obstacle}");
            return Ok(());
        }
        match timeout(AWAITED, making).await {
            Ok(Ok(Err(refused))) => Err(refused.to_string()),
            _ => Ok(()),
        }
    };
    made.await.map_err(|problem| FirstUserError {
        user: user.to_owned(),
        problem,
    })
}

/// Names and passwords, the admin user first.
fn users_of(config: &UsersConfig) -> Result<Vec<(String, Zeroizing<String>)>, String> {
    let mut users = Vec::new();
    if let Some(admin) = &config.admin {
        users.push((admin.clone(), password_of(config)?));
    }
    let others = (config.initial.iter()).filter(|(name, _)| config.admin.as_deref() != Some(name));
    users.extend(others.map(|(name, password)| (name.to_owned(), Zeroizing::new(password.to_owned()))));
    Ok(users)
}

/// Why so many users cannot be created yet. Below level 2 the controller may be of a release that would create only the first.
fn obstacle(context: &Context, users: usize) -> Option<&'static str> {
    let image = context.node.image();
    if !knows_security(&image) {
        return Some(NOT_UPGRADED);
    }
    (users > 1 && context.cluster.is_some() && !has_level_2(&image)).then_some(NEEDS_LEVEL_2)
}

/// Retries until this node has a user, or the controller refuses for good.
async fn insist(context: Arc<Context>, users: Vec<(String, Zeroizing<String>)>) -> Result<(), ApiError> {
    let users: Vec<(&str, &str)> = users.iter().map(|it| (it.0.as_str(), it.1.as_str())).collect();
    let (user, mut is_granted) = (users[0].0, false);
    while !has_users(&context) {
        if !is_granted && obstacle(&context, users.len()).is_none() {
            match context.add_first_users(&users).await {
                Ok(()) => is_granted = true,
                Err(error) if error.error == ResponseError::UnacceptableCredential => return Err(error),
                Err(error) => {
                    if let Some(repeated) = context.node.may_say("the first user", &error) {
                        tracing::warn!(target: LOG_TARGET, user, %error, repeated, "cannot create the first user yet; retrying");
                    }
                }
            }
        }
        if !has_users(&context) {
            sleep(RETRY).await;
        }
    }
    for (user, _) in users.into_iter().filter(|(user, _)| exists(&context, user)) {
        tracing::info!(target: LOG_TARGET, user, "user created; later starts do not read its password");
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
