//! OAUTHBEARER (RFC 7628) with signed JSON Web Tokens (RFC 7519): one message, `n,[a=NAME],^Aauth=Bearer TOKEN^A[name=value^A…]^A`.
//!
//! A bad token is refused at once. The RFC has the server send its error as a challenge first, which a client need not answer:
//! that failure would be in no log, and some clients take the challenge for a success. Extensions are read and have no effect.

mod claims;
mod key_source;
mod keys;
mod validator;

#[cfg(test)]
pub(super) use keys::{KeySet, Unverified};
pub(super) use validator::Validator;

use super::scram::read_header;
use super::{Login, Mechanism, Refusal};

const SEPARATOR: char = '\x01';

/// The client's message.
pub(super) fn message(token: &str, extensions: &[(String, String)]) -> Vec<u8> {
    let mut message = format!("n,,{SEPARATOR}auth=Bearer {token}{SEPARATOR}");
    for (name, value) in extensions {
        message.extend([name, "=", value]);
        message.push(SEPARATOR);
    }
    message.push(SEPARATOR);
    message.into_bytes()
}

/// Reads the client's message, and has its token checked.
pub(super) fn check(message: &[u8], token: impl FnOnce(&str) -> Result<Login, Refusal>) -> Result<Login, Refusal> {
    let malformed = || Refusal::invalid(Mechanism::Bearer.name(), "malformed OAUTHBEARER message");
    let (acting_for, given) = read(message).ok_or_else(malformed)?;
    let login = token(given)?;
    let user = &login.identity.principal.name;
    match acting_for {
        Some(other) if other != *user => Err(Refusal::acts_for_another(user)),
        _ => Ok(login),
    }
}

/// Whom the client wants to act for, and its token.
pub(super) fn read(message: &[u8]) -> Option<(Option<String>, &str)> {
    let (acting_for, rest) = read_header(str::from_utf8(message).ok()?)?;
    let pairs = rest.strip_prefix(SEPARATOR)?.strip_suffix("\x01\x01")?;
    let mut given = pairs.split(SEPARATOR).filter_map(|pair| pair.strip_prefix("auth="));
    let (scheme, token) = given.next()?.split_once(' ')?;
    let is_one_bearer = scheme.eq_ignore_ascii_case("bearer") && given.next().is_none();
    is_one_bearer.then_some((acting_for, token.trim_start_matches(' ')))
}
