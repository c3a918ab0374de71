//! Validates a token's claims after its signature has been verified.

use std::slice;

use serde_json::Value;

use crate::Proof;
use crate::sasl::Login;
use crate::sasl::login::{Verifier, sanitize_for_log};

/// The claims that a token must have.
#[derive(Debug)]
pub(super) struct ExpectedClaims {
    pub(super) issuer: Option<String>,
    /// `aud` must contain one of these. If empty, the token must have no `aud`.
    pub(super) audiences: Vec<String>,
    /// The `aud` claim is not checked.
    pub(super) allows_any_audience: bool,
    /// The allowed clock skew with the provider.
    pub(super) skew_ms: i64,
    /// The claim that names the user.
    pub(super) subject: String,
}

impl ExpectedClaims {
    pub(super) fn user<'a>(&self, claims: &'a Value) -> Option<&'a str> {
        claims[&self.subject].as_str().filter(|user| !user.trim().is_empty())
    }

    /// Validates the claims. The error is meant for the log.
    pub(super) fn check(&self, claims: &Value, now_ms: i64, verifier: Verifier) -> Result<Login, String> {
        if let Some(issuer) = &self.issuer
            && claims["iss"].as_str() != Some(issuer)
        {
            let found = sanitize_for_log(&claims["iss"].to_string());
            return Err(format!(
                "the token's issuer is {found}, but sasl.oauthbearer.expected.issuer is {issuer}"
            ));
        }
        if !self.allows_any_audience && !self.matches_audience(&claims["aud"]) {
            let found = sanitize_for_log(&claims["aud"].to_string());
            return Err(format!(
                "the token's audience is {found}, which is not in sasl.oauthbearer.expected.audience"
            ));
        }
        let expires_ms = timestamp_claim_ms(claims, "exp")?.ok_or("the token has no exp claim")?;
        let last_ms = expires_ms.saturating_add(self.skew_ms);
        if now_ms >= last_ms {
            return Err(format!(
                "the token expired {} s ago",
                now_ms.saturating_sub(expires_ms) / 1000
            ));
        }
        if let Some(first_ms) = timestamp_claim_ms(claims, "nbf")?
            && now_ms.saturating_add(self.skew_ms) < first_ms
        {
            let early = first_ms.saturating_sub(now_ms) / 1000;
            return Err(format!(
                "the token is not valid for another {early} s: check for clock skew"
            ));
        }
        let user = self.user(claims);
        let user = user.ok_or_else(|| format!("the token's claim {:?} has no user name", self.subject))?;
        // A token accepted only thanks to clock skew must not yield an already expired session.
        let until_ms = if now_ms < expires_ms { expires_ms } else { last_ms };
        Ok(Login::new(user, Proof::Bearer, Some(until_ms), verifier))
    }

    fn matches_audience(&self, audience: &Value) -> bool {
        let named = match audience {
            Value::Null => return self.audiences.is_empty(),
            Value::Array(many) => many.as_slice(),
            one => slice::from_ref(one),
        };
        named.iter().any(|it| self.audiences.iter().any(|ours| it == ours))
    }
}

/// Reads a timestamp claim, converting seconds to milliseconds.
fn timestamp_claim_ms(claims: &Value, name: &str) -> Result<Option<i64>, String> {
    let Some(value) = claims.get(name) else {
        return Ok(None);
    };
    let seconds = value
        .as_f64()
        .ok_or_else(|| format!("the token's claim {name:?} is not a number"))?;
    Ok(Some((seconds * 1000.0) as i64))
}
