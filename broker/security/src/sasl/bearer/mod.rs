//! OAUTHBEARER (RFC 7628) with signed JSON Web Tokens (RFC 7519): one message, `n,[a=NAME],^Aauth=Bearer TOKEN^A[name=value^A…]^A`.
//!
//! An invalid token is rejected immediately. The RFC sends the error as a challenge first, but a client need not
//! respond, so the failure would not be logged, and some clients mistake the challenge for success. Extensions are
//! ignored.

mod claims;
mod key_source;
mod keys;
mod validator;

pub(super) use keys::Key;
#[cfg(test)]
pub(super) use keys::{KeySet, VerifyError};
pub(super) use validator::Validator;

use super::scram::parse_gs2_header;
use super::{Login, Mechanism, Refusal};

const SEPARATOR: char = '\x01';

/// Encodes the client's initial response.
pub(super) fn encode_initial_response(token: &str, extensions: &[(String, String)]) -> Vec<u8> {
    let mut message = format!("n,,{SEPARATOR}auth=Bearer {token}{SEPARATOR}");
    for (name, value) in extensions {
        message.extend([name, "=", value]);
        message.push(SEPARATOR);
    }
    message.push(SEPARATOR);
    message.into_bytes()
}

/// Parses the client's message and validates its token.
pub(super) fn authenticate(
    message: &[u8],
    validate: impl FnOnce(&str) -> Result<Login, Refusal>,
) -> Result<Login, Refusal> {
    let malformed = || Refusal::invalid_credentials(Mechanism::Bearer.name(), "malformed OAUTHBEARER message");
    let (authzid, given) = parse_initial_response(message).ok_or_else(malformed)?;
    let login = validate(given)?;
    let user = &login.identity.principal.name;
    match authzid {
        Some(other) if other != *user => Err(Refusal::authzid_mismatch(user)),
        _ => Ok(login),
    }
}

/// Returns the authorization id and the token.
pub(super) fn parse_initial_response(message: &[u8]) -> Option<(Option<String>, &str)> {
    let (authzid, rest) = parse_gs2_header(str::from_utf8(message).ok()?)?;
    let pairs = rest.strip_prefix(SEPARATOR)?.strip_suffix("\x01\x01")?;
    let mut given = pairs.split(SEPARATOR).filter_map(|pair| pair.strip_prefix("auth="));
    let (scheme, token) = given.next()?.split_once(' ')?;
    let is_one_bearer = scheme.eq_ignore_ascii_case("bearer") && given.next().is_none();
    is_one_bearer.then_some((authzid, token.trim_start_matches(' ')))
}
