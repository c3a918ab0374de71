//! The messages of SCRAM, read. Each is text: attributes `name=value`, with commas between them.

use base64::prelude::{BASE64_STANDARD, Engine};

use super::new_salt;

/// Far more than a name and two nonces need.
const MAX_MESSAGE_BYTES: usize = 4096;

/// `n,[a=NAME],n=NAME,r=NONCE[,tokenauth=true]`
pub(super) struct ClientFirst<'a> {
    /// What stands before `bare`.
    pub(super) header: &'a str,
    pub(super) acting_for: Option<String>,
    /// From the name on: the part that is signed.
    pub(super) bare: &'a str,
    pub(super) user: String,
    pub(super) nonce: &'a str,
    pub(super) is_token: bool,
}

impl<'a> ClientFirst<'a> {
    pub(super) fn read(message: &'a [u8]) -> Option<Self> {
        let message = text(message)?;
        let (acting_for, bare) = read_header(message)?;
        let mut attributes = bare.split(',');
        let user = unescape(attributes.next()?.strip_prefix("n=")?)?;
        let nonce = nonce(attributes.next()?)?;
        let mut is_token = false;
        for extension in attributes {
            let (name, value) = extension.split_once('=')?;
            is_token |= name == "tokenauth" && value.eq_ignore_ascii_case("true");
        }
        Some(ClientFirst {
            header: &message[..message.len() - bare.len()],
            acting_for,
            bare,
            user,
            nonce,
            is_token,
        })
    }
}

/// `r=NONCE,s=SALT,i=ITERATIONS`
pub(super) struct ServerFirst<'a> {
    pub(super) whole: &'a str,
    pub(super) nonce: &'a str,
    pub(super) salt: Vec<u8>,
    pub(super) iterations: u32,
}

impl<'a> ServerFirst<'a> {
    pub(super) fn read(message: &'a [u8]) -> Option<Self> {
        let whole = text(message)?;
        let mut attributes = whole.split(',');
        Some(ServerFirst {
            whole,
            nonce: nonce(attributes.next()?)?,
            salt: bytes(attributes.next()?, "s=")?,
            iterations: attributes.next()?.strip_prefix("i=")?.parse().ok()?,
        })
    }
}

/// `c=HEADER,r=NONCE,p=PROOF`
pub(super) struct ClientFinal<'a> {
    /// All but the proof.
    pub(super) signed: &'a str,
    pub(super) header: Vec<u8>,
    pub(super) nonce: &'a str,
    pub(super) proof: Vec<u8>,
}

impl<'a> ClientFinal<'a> {
    pub(super) fn read(message: &'a [u8]) -> Option<Self> {
        let (signed, proof) = text(message)?.rsplit_once(',')?;
        let mut attributes = signed.split(',');
        Some(ClientFinal {
            signed,
            header: bytes(attributes.next()?, "c=")?,
            nonce: nonce(attributes.next()?)?,
            proof: bytes(proof, "p=")?,
        })
    }
}

/// The signature in `v=SIGNATURE`.
pub(super) fn server_final(message: &[u8]) -> Option<Vec<u8>> {
    bytes(text(message)?.split(',').next()?, "v=")
}

/// The header of GS2 (RFC 5801), which OAUTHBEARER has too: whom the client wants to act for, and what follows. `y` is a client
/// that could bind to the channel and sees that we do not.
pub(in crate::sasl) fn read_header(message: &str) -> Option<(Option<String>, &str)> {
    let (binding, rest) = message.split_once(',')?;
    let (acting_for, rest) = rest.split_once(',')?;
    let acting_for = match acting_for {
        "" => None,
        named => Some(unescape(named.strip_prefix("a=")?)?),
    };
    matches!(binding, "n" | "y").then_some((acting_for, rest))
}

/// One end's part of a nonce: about 129 random bits.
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

fn text(message: &[u8]) -> Option<&str> {
    str::from_utf8(message).ok().filter(|it| it.len() <= MAX_MESSAGE_BYTES)
}

fn nonce(attribute: &str) -> Option<&str> {
    let is_printable = |nonce: &&str| !nonce.is_empty() && nonce.bytes().all(|byte| byte.is_ascii_graphic());
    attribute.strip_prefix("r=").filter(is_printable)
}

fn bytes(attribute: &str, name: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(attribute.strip_prefix(name)?).ok()
}
