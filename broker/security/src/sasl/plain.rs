//! PLAIN (RFC 4616): one message, `[authzid] NUL user NUL password`.

use super::passwords::Passwords;
use super::{Login, Refusal};

pub(super) fn encode_message(user: &str, password: &str) -> Vec<u8> {
    format!("\0{user}\0{password}").into_bytes()
}

pub(super) fn authenticate(passwords: &Passwords, message: &[u8]) -> Result<Login, Refusal> {
    let malformed = |text: &str| Refusal::new(text, "malformed PLAIN message");
    let message = str::from_utf8(message).map_err(|_| malformed("Invalid SASL/PLAIN response: it is not UTF-8"))?;
    let parts: Vec<&str> = message.splitn(4, '\0').collect();
    let [authzid, user, password] = parts[..] else {
        let count = parts.len();
        return Err(malformed(&format!(
            "Invalid SASL/PLAIN response: expected 3 tokens, got {count}"
        )));
    };
    let login = passwords.check(user, password)?;
    if !authzid.is_empty() && authzid != user {
        return Err(Refusal::authzid_mismatch(user));
    }
    Ok(login)
}
