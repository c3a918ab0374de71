//! Stored users, the first of them, and delegation tokens.

use std::fmt;
use std::path::PathBuf;

use security::sasl::token_hmac;

use super::Settings;

/// Stored users, the first of them, and delegation tokens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UsersConfig {
    /// `weir.admin.user`.
    pub admin: Option<String>,
    /// `weir.admin.password.file`.
    pub admin_password_file: Option<PathBuf>,
    /// `weir.max.users`.
    pub max_users: usize,
    /// `None` without `delegation.token.secret.key`.
    pub tokens: Option<TokenConfig>,
    /// `delegation.token.expiry.check.interval.ms`.
    pub token_check_interval_ms: u64,
}

/// How delegation tokens are made.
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
    pub(super) fn new(settings: &Settings) -> Self {
        let text = |name| settings.text(name);
        let tokens = text("delegation.token.secret.key").map(|secret_key| TokenConfig {
            secret_key,
            renewal_ms: settings.long("delegation.token.expiry.time.ms"),
            max_lifetime_ms: settings.long("delegation.token.max.lifetime.ms"),
            max_tokens: settings.count("weir.max.delegation.tokens"),
        });
        UsersConfig {
            admin: text("weir.admin.user"),
            admin_password_file: text("weir.admin.password.file").map(PathBuf::from),
            max_users: settings.count("weir.max.users"),
            tokens,
            token_check_interval_ms: settings
                .long("delegation.token.expiry.check.interval.ms")
                .unsigned_abs(),
        }
    }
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
