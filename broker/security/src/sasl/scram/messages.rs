//! Parses SCRAM messages: comma-separated `name=value` attributes.

use base64::prelude::{BASE64_STANDARD, Engine};

use super::new_salt;

/// Far more than a name and two nonces need.
const MAX_MESSAGE_BYTES: usize = 4096;

/// `n,[a=NAME],n=NAME,r=NONCE[,tokenauth=true]`
pub(super) struct ClientFirst<'a> {
    /// The GS2 header.
    pub(super) header: &'a str,
    pub(super) authzid: Option<String>,
    /// The message without the GS2 header; part of the signed data.
    pub(super) bare: &'a str,
    pub(super) user: String,
    pub(super) nonce: &'a str,
    pub(super) is_token: bool,
}

impl<'a> ClientFirst<'a> {
    pub(super) fn read(message: &'a [u8]) -> Option<Self> {
        let message = message_as_str(message)?;
        let (authzid, bare) = parse_gs2_header(message)?;
        let mut attributes = bare.split(',');
        let user = unescape(attributes.next()?.strip_prefix("n=")?)?;
        let nonce = parse_nonce(attributes.next()?)?;
        let mut is_token = false;
        for extension in attributes {
            let (name, value) = extension.split_once('=')?;
            is_token |= name == "tokenauth" && value.eq_ignore_ascii_case("true");
        }
        Some(ClientFirst {
            header: &message[..message.len() - bare.len()],
            authzid,
            bare,
            user,
            nonce,
            is_token,
        })
    }
}

/// `r=NONCE,s=SALT,i=ITERATIONS`
pub(super) struct ServerFirst<'a> {
    pub(super) raw: &'a str,
    pub(super) nonce: &'a str,
    pub(super) salt: Vec<u8>,
    pub(super) iterations: u32,
}

impl<'a> ServerFirst<'a> {
    pub(super) fn read(message: &'a [u8]) -> Option<Self> {
        let raw = message_as_str(message)?;
        let mut attributes = raw.split(',');
        Some(ServerFirst {
            raw,
            nonce: parse_nonce(attributes.next()?)?,
            salt: decode_base64_attribute(attributes.next()?, "s=")?,
            iterations: attributes.next()?.strip_prefix("i=")?.parse().ok()?,
        })
    }
}

/// `c=HEADER,r=NONCE,p=PROOF`
pub(super) struct ClientFinal<'a> {
    /// The message without the proof.
    pub(super) signed: &'a str,
    pub(super) header: Vec<u8>,
    pub(super) nonce: &'a str,
    pub(super) proof: Vec<u8>,
}

impl<'a> ClientFinal<'a> {
    pub(super) fn read(message: &'a [u8]) -> Option<Self> {
        let (signed, proof) = message_as_str(message)?.rsplit_once(',')?;
        let mut attributes = signed.split(',');
        Some(ClientFinal {
            signed,
            header: decode_base64_attribute(attributes.next()?, "c=")?,
            nonce: parse_nonce(attributes.next()?)?,
            proof: decode_base64_attribute(proof, "p=")?,
        })
    }
}

/// The signature in `v=SIGNATURE`.
pub(super) fn parse_server_final(message: &[u8]) -> Option<Vec<u8>> {
    decode_base64_attribute(message_as_str(message)?.split(',').next()?, "v=")
}

/// Parses a GS2 header (RFC 5801), also used by OAUTHBEARER. Returns the authorization id and the rest. `y` means that
/// the client supports channel binding but assumes the server does not.
pub(in crate::sasl) fn parse_gs2_header(message: &str) -> Option<(Option<String>, &str)> {
    let (binding, rest) = message.split_once(',')?;
    let (authzid, rest) = rest.split_once(',')?;
    let authzid = match authzid {
        "" => None,
        named => Some(unescape(named.strip_prefix("a=")?)?),
    };
    matches!(binding, "n" | "y").then_some((authzid, rest))
}

/// The client's or server's half of a nonce: about 129 random bits.
pub(in crate::sasl) fn new_nonce() -> String {
    new_salt().into_iter().map(char::from).collect()
}

pub(super) fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

fn unescape(name: &str) -> Option<String> {
    let mut parts = name.split('=');
    let mut plain = parts.next()?.to_owned();
    for part in parts {
        let (code, rest) = part.split_at_checked(2)?;
        plain.push(match code {
            "2C" => ',',
            "3D" => '=',
            _ => return None,
        });
        plain.push_str(rest);
    }
    (!plain.is_empty() && !plain.contains('\0')).then_some(plain)
}

fn message_as_str(message: &[u8]) -> Option<&str> {
    str::from_utf8(message).ok().filter(|it| it.len() <= MAX_MESSAGE_BYTES)
}

fn parse_nonce(attribute: &str) -> Option<&str> {
    let is_printable = |nonce: &&str| !nonce.is_empty() && nonce.bytes().all(|byte| byte.is_ascii_graphic());
    attribute.strip_prefix("r=").filter(is_printable)
}

fn decode_base64_attribute(attribute: &str, name: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(attribute.strip_prefix(name)?).ok()
}
