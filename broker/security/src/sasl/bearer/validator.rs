//! Validates bearer tokens for a listener.

use serde_json::Value;

use super::claims::ExpectedClaims;
use super::key_source::KeySource;
use super::keys::VerifyError;
use crate::Properties;
use crate::sasl::endpoint::{Endpoint, Timeouts};
use crate::sasl::jaas::Jaas;
use crate::sasl::login::Verifier;
use crate::sasl::mechanism::{check_class, parse_number_setting};
use crate::sasl::{Login, Refusal, SaslError};

const JWKS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
const UNVERIFIED_ISSUER: &str = "sasl.oauthbearer.allow.unverified.issuer";
const UNVERIFIED_AUDIENCE: &str = "sasl.oauthbearer.allow.unverified.audience";
const VALIDATOR_CLASS: &str = "sasl.oauthbearer.jwt.validator.class";

/// RFC 7628's error status for any invalid token.
const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;
/// Tokens that list many groups reach some kilobytes.
const MAX_TOKEN_BYTES: usize = 64 * 1024;

pub(in crate::sasl) struct Validator {
    pub(in crate::sasl) keys: KeySource,
    expected: ExpectedClaims,
}

impl Validator {
    pub(in crate::sasl) fn new(settings: &Properties, jaas: &Jaas) -> Result<Self, SaslError> {
        let endpoint = Self::endpoint(settings, jaas)?;
        // As in Kafka, an expected value is verified even if the opt-out is set.
        let allows_any_issuer = settings.get(ISSUER).is_none() && settings.is_true(UNVERIFIED_ISSUER);
        let allows_any_audience = settings.list(AUDIENCE).is_empty() && settings.is_true(UNVERIFIED_AUDIENCE);
        let expected = ExpectedClaims {
            issuer: settings.get(ISSUER).map(str::to_owned),
            audiences: settings.list(AUDIENCE).into_iter().map(str::to_owned).collect(),
            allows_any_audience,
            skew_ms: i64::from(parse_number_setting(
                settings,
                "sasl.oauthbearer.clock.skew.seconds",
                30_u32,
            )?) * 1000,
            subject: settings
                .get("sasl.oauthbearer.sub.claim.name")
                .unwrap_or("sub")
                .to_owned(),
        };
        // A key file is under the operator's control, but a provider signs for many services and often many tenants.
        if !endpoint.is_file() {
            if expected.issuer.is_none() && !allows_any_issuer {
                let problem = format!(
                    "is not set, so tokens of any issuer that shares the provider's keys would be accepted: set it to the \"iss\" of \
                     your tokens, or set {UNVERIFIED_ISSUER}=true"
                );
                return Err(SaslError::invalid_setting(ISSUER, problem));
            }
            if expected.audiences.is_empty() && !allows_any_audience {
                let problem = format!(
                    "is not set, so tokens issued for other services would be accepted: set it to the \"aud\" of your tokens, or, if \
                     they have none, set {UNVERIFIED_AUDIENCE}=true"
                );
                return Err(SaslError::invalid_setting(AUDIENCE, problem));
            }
        }
        if allows_any_issuer {
            tracing::warn!(
                "{UNVERIFIED_ISSUER} is set: tokens of any issuer that shares the provider's keys are accepted"
            );
        }
        if allows_any_audience {
            tracing::warn!(
                "{UNVERIFIED_AUDIENCE} is set: tokens that the provider issued for other services are accepted"
            );
        }
        let keys = KeySource::new(endpoint, settings)?;
        Ok(Validator { keys, expected })
    }

    /// Parses the JWKS location without contacting it.
    pub(in crate::sasl) fn endpoint(settings: &Properties, jaas: &Jaas) -> Result<Endpoint, SaslError> {
        check_class(
            settings,
            VALIDATOR_CLASS,
            &["DefaultJwtValidator", "BrokerJwtValidator"],
        )?;
        Endpoint::from_setting(settings, JWKS_URL, jaas, Timeouts::default())?.ok_or_else(|| {
            let problem = "is not set, but OAUTHBEARER accepts only signed tokens: set it to the identity provider's key set, as \
                 https://HOST/PATH or file:/PATH";
            SaslError::invalid_setting(JWKS_URL, problem)
        })
    }

    pub(in crate::sasl) fn check(&self, token: &str, now_ms: i64) -> Result<Login, Refusal> {
        let refused = |reason: String| Refusal::new(INVALID_TOKEN, reason);
        if token.len() > MAX_TOKEN_BYTES {
            return Err(refused(format!("the token is longer than {MAX_TOKEN_BYTES} bytes")));
        }
        let (payload, key) = self.keys.current().verify(token).map_err(|unverified| {
            // A token without a `kid` may also be signed with a new key.
            if matches!(unverified, VerifyError::UnknownKey(_) | VerifyError::Signature) {
                self.keys.request_refresh();
            }
            refused(unverified.to_string())
        })?;
        let claims: Value =
            serde_json::from_slice(&payload).map_err(|_| refused(VerifyError::Malformed.to_string()))?;
        let checked = self.expected.check(&claims, now_ms, Verifier::SigningKey(key));
        checked.map_err(|reason| match self.expected.user(&claims) {
            Some(user) => refused(reason).with_user(user),
            None => refused(reason),
        })
    }
}
