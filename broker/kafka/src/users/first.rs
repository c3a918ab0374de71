//! Creates the initial users (`weir.admin.user`, `weir.initial.users`) at startup if the cluster has none. Later
//! startups neither need nor change passwords.

use std::env;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::error::ResponseError;
use tokio::time::{sleep, timeout};
use weir_config::users::UsersConfig;
use zeroize::Zeroizing;

use super::password;
use crate::api::Context;
use crate::controller::decide::ApiError;

const PASSWORD_ENV_VAR: &str = "WEIR_ADMIN_PASSWORD";
/// How long startup waits for the users. After that, creation is retried in the background.
const STARTUP_WAIT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The initial user could not be created.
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
        if config.admin.is_some() && !user_exists(context, user) {
            tracing::warn!("super user {user} has no stored password, and was not created because other users exist");
        }
        for (name, _) in config.initial.iter().filter(|(name, _)| !user_exists(context, name)) {
            tracing::warn!("initial user {name} has no stored password, and was not created because other users exist");
        }
        return Ok(());
    }
    let result = async {
        let users = initial_users(&config)?;
        let task = tokio::spawn(create_with_retries(context.clone(), users));
        match timeout(STARTUP_WAIT, task).await {
            Ok(Ok(Err(refused))) => Err(refused.to_string()),
            _ => Ok(()),
        }
    };
    result.await.map_err(|problem| FirstUserError {
        user: user.to_owned(),
        problem,
    })
}

/// Names and passwords, the admin user first.
fn initial_users(config: &UsersConfig) -> Result<Vec<(String, Zeroizing<String>)>, String> {
    let mut users = Vec::new();
    if let Some(admin) = &config.admin {
        users.push((admin.clone(), admin_password(config)?));
    }
    let others = (config.initial.iter()).filter(|(name, _)| config.admin.as_deref() != Some(name));
    users.extend(others.map(|(name, password)| (name.to_owned(), Zeroizing::new(password.to_owned()))));
    Ok(users)
}

/// Retries until this node sees a user, or the controller rejects the credentials.
async fn create_with_retries(context: Arc<Context>, users: Vec<(String, Zeroizing<String>)>) -> Result<(), ApiError> {
    let users: Vec<(&str, &str)> = users.iter().map(|it| (it.0.as_str(), it.1.as_str())).collect();
    let (user, mut is_granted) = (users[0].0, false);
    while !has_users(&context) {
        if !is_granted {
            match context.add_first_users(&users).await {
                Ok(()) => is_granted = true,
                Err(error) if error.error == ResponseError::UnacceptableCredential => return Err(error),
                Err(error) => {
                    if let Some(repeated) = context.node.allow_log("the first user", &error) {
                        tracing::warn!(user, %error, repeated, "cannot create the first user yet; retrying");
                    }
                }
            }
        }
        if !has_users(&context) {
            sleep(RETRY_INTERVAL).await;
        }
    }
    for (user, _) in users.into_iter().filter(|(user, _)| user_exists(&context, user)) {
        tracing::info!(user, "user created; later starts do not read its password");
    }
    Ok(())
}

fn has_users(context: &Context) -> bool {
    !context.node.image().credentials().is_empty()
}

fn user_exists(context: &Context, user: &str) -> bool {
    context.node.image().credentials().of_user(user).next().is_some()
}

fn admin_password(config: &UsersConfig) -> Result<Zeroizing<String>, String> {
    if let Some(path) = &config.admin_password_file {
        return password::of_file(path).map_err(|error| format!("{} {error}", path.display()));
    }
    match env::var_os(PASSWORD_ENV_VAR).filter(|it| !it.is_empty()) {
        Some(text) => password::read(text.as_encoded_bytes()).map_err(|error| format!("{PASSWORD_ENV_VAR} {error}")),
        None => Err(format!(
            "provide its password with --admin-password-file or the environment variable {PASSWORD_ENV_VAR}"
        )),
    }
}
