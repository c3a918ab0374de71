//! Settings for stored credentials, initial users and delegation tokens.

use std::fmt;
use std::path::PathBuf;

use security::Properties;
use security::sasl::jaas_file::parse_options;
use security::sasl::token_hmac;

use super::error::conflict;
use super::{ConfigError, Settings, hint};

/// The setting that lists the users created in a new cluster, in addition to the admin user.
pub const INITIAL_USERS: &str = "weir.initial.users";
/// Each initial user costs two key derivations at the first start, and all go into one metadata batch.
pub const MAX_INITIAL_USERS: usize = 1000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UsersConfig {
    /// `weir.admin.user`.
    pub admin: Option<String>,
    /// `weir.admin.password.file`.
    pub admin_password_file: Option<PathBuf>,
    /// `weir.initial.users`: passwords by name.
    pub initial: Properties,
    /// `weir.max.users`.
    pub max_users: usize,
    /// `None` without `delegation.token.secret.key`.
    pub tokens: Option<TokenConfig>,
    /// `delegation.token.expiry.check.interval.ms`.
    pub token_check_interval_ms: u64,
}

/// Delegation token settings.
#[derive(Clone, PartialEq, Eq)]
pub struct TokenConfig {
    secret_key: String,
    /// `delegation.token.expiry.time.ms`.
    pub renewal_ms: i64,
    /// `delegation.token.max.lifetime.ms`.
    pub max_lifetime_ms: i64,
    /// `weir.max.delegation.tokens`.
    pub max_tokens: usize,
}

impl UsersConfig {
    pub(super) fn new(settings: &Settings) -> Result<Self, ConfigError> {
        let text = |name| settings.text(name);
        let tokens = text("delegation.token.secret.key").map(|secret_key| TokenConfig {
            secret_key,
            renewal_ms: settings.long("delegation.token.expiry.time.ms"),
            max_lifetime_ms: settings.long("delegation.token.max.lifetime.ms"),
            max_tokens: settings.count("weir.max.delegation.tokens"),
        });
        Ok(UsersConfig {
            initial: parse_initial_users(settings).map_err(|problem| conflict(settings, INITIAL_USERS, problem))?,
            admin: text("weir.admin.user"),
            admin_password_file: text("weir.admin.password.file").map(PathBuf::from),
            max_users: settings.count("weir.max.users"),
            tokens,
            token_check_interval_ms: settings
                .long("delegation.token.expiry.check.interval.ms")
                .unsigned_abs(),
        })
    }

    /// Whether users are created at startup if none exist.
    pub fn creates_users(&self) -> bool {
        self.admin.is_some() || self.initial.iter().next().is_some()
    }
}

fn parse_initial_users(settings: &Settings) -> Result<Properties, String> {
    let text = settings.text(INITIAL_USERS).unwrap_or_default();
    let users = parse_options(&text).map_err(|error| format!("invalid value for {INITIAL_USERS}: {error}"))?;
    if users
        .iter()
        .any(|(name, password)| name.is_empty() || password.is_empty())
    {
        return Err(format!("{INITIAL_USERS} has an empty name or password"));
    }
    if users.iter().count() > MAX_INITIAL_USERS {
        return Err(format!(
            "{INITIAL_USERS} has more than {MAX_INITIAL_USERS} users: add the others with `weir user add`"
        ));
    }
    if hint::of_secret(&text).is_some() {
        return Err(format!("{INITIAL_USERS} has an unresolved ${{…}} reference"));
    }
    Ok(users)
}

impl TokenConfig {
    /// The secret of the token with this id.
    pub fn hmac(&self, token_id: &str) -> Vec<u8> {
        token_hmac(&self.secret_key, token_id)
    }
}

impl fmt::Debug for TokenConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenConfig").finish_non_exhaustive()
    }
}
