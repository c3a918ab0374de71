//! A provider's public keys (RFC 7517), and the signatures made with them (RFC 7515).
//!
//! Invariant: a token can only choose among the algorithms that the provider's key supports. Unsigned tokens, HMAC
//! algorithms, and keys embedded in or referenced by a token are never accepted.

use std::sync::Arc;

use aws_lc_rs::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde::Deserialize;
use serde_json::Value;

use crate::sasl::login::sanitize_for_log;

/// Bounded because a token without a `kid` is tried against every key.
const MAX_KEYS: usize = 256;
/// A 2048-bit modulus.
const MIN_RSA_BYTES: usize = 256;

const RSA_ALGORITHMS: [(&str, &RsaParameters); 6] = [
    ("RS256", &signature::RSA_PKCS1_2048_8192_SHA256),
    ("RS384", &signature::RSA_PKCS1_2048_8192_SHA384),
    ("RS512", &signature::RSA_PKCS1_2048_8192_SHA512),
    ("PS256", &signature::RSA_PSS_2048_8192_SHA256),
    ("PS384", &signature::RSA_PSS_2048_8192_SHA384),
    ("PS512", &signature::RSA_PSS_2048_8192_SHA512),
];
/// (JWS algorithm, curve, verifier)
const CURVE_ALGORITHMS: [(&str, &str, &dyn VerificationAlgorithm); 5] = [
    ("ES256", "P-256", &signature::ECDSA_P256_SHA256_FIXED),
    ("ES384", "P-384", &signature::ECDSA_P384_SHA384_FIXED),
    ("ES512", "P-521", &signature::ECDSA_P521_SHA512_FIXED),
    ("EdDSA", "Ed25519", &signature::ED25519),
    ("Ed25519", "Ed25519", &signature::ED25519),
];

/// Why signature verification failed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(in crate::sasl) enum VerifyError {
    #[error("the token is not a signed JSON Web Token")]
    Malformed,
    #[error(
        "the token's algorithm {0:?} is not supported: it must be signed with one of the provider's asymmetric keys"
    )]
    Algorithm(String),
    #[error("the token has unsupported critical extensions")]
    Critical,
    #[error("the provider has no key {0:?}")]
    UnknownKey(String),
    #[error("the token's signature does not match the provider's keys")]
    Signature,
}

#[derive(Debug, PartialEq, Eq)]
pub(in crate::sasl) struct KeySet(Vec<Arc<Key>>);

#[derive(Debug, PartialEq, Eq)]
pub(in crate::sasl) struct Key {
    id: Option<String>,
    /// If set, the only algorithm allowed with this key.
    algorithm: Option<String>,
    public: PublicKey,
}

#[derive(Debug, PartialEq, Eq)]
enum PublicKey {
    Rsa { n: Vec<u8>, e: Vec<u8> },
    Point { curve: String, point: Vec<u8> },
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    crit: Option<Value>,
}

impl KeySet {
    /// Parses a JWKS document. Skips anything that is not a public signing key, so the set may be empty.
    pub(in crate::sasl) fn read(json: &[u8]) -> Result<Self, String> {
        let set: Value =
            serde_json::from_slice(json).map_err(|error| format!("the key set is not valid JSON: {error}"))?;
        let keys = set["keys"]
            .as_array()
            .ok_or("not a JSON Web Key Set: the \"keys\" array is missing")?;
        if keys.len() > MAX_KEYS {
            return Err(format!("the key set has more than {MAX_KEYS} keys"));
        }
        Ok(KeySet(keys.iter().filter_map(Key::read).map(Arc::new).collect()))
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn contains(&self, key: &Arc<Key>) -> bool {
        self.0.contains(key)
    }

    /// Verifies the token's signature. Returns its payload and the key that signed it.
    pub(in crate::sasl) fn verify(&self, token: &str) -> Result<(Vec<u8>, Arc<Key>), VerifyError> {
        let (signed, signature) = token.rsplit_once('.').ok_or(VerifyError::Malformed)?;
        let (header, payload) = signed.split_once('.').ok_or(VerifyError::Malformed)?;
        let header = decode_base64url(header).and_then(|json| serde_json::from_slice(&json).ok());
        let Header { alg, kid, crit } = header.ok_or(VerifyError::Malformed)?;
        if !RSA_ALGORITHMS.iter().any(|it| it.0 == alg) && !CURVE_ALGORITHMS.iter().any(|it| it.0 == alg) {
            return Err(VerifyError::Algorithm(sanitize_for_log(&alg)));
        }
        if crit.is_some() {
            return Err(VerifyError::Critical);
        }
        let signature = decode_base64url(signature).ok_or(VerifyError::Malformed)?;
        let mut named = self.0.iter().filter(|key| kid.is_none() || key.id == kid).peekable();
        if let (None, Some(id)) = (named.peek(), &kid) {
            return Err(VerifyError::UnknownKey(sanitize_for_log(id)));
        }
        let key = named.find(|key| key.verify_signature(&alg, signed.as_bytes(), &signature));
        let key = key.ok_or(VerifyError::Signature)?;
        Ok((decode_base64url(payload).ok_or(VerifyError::Malformed)?, key.clone()))
    }
}

impl Key {
    fn read(key: &Value) -> Option<Self> {
        let text = |name: &str| key[name].as_str();
        // Some providers add base64 padding, although they should not.
        let bytes = |name: &str| decode_base64url(text(name)?.trim_end_matches('='));
        let number = |name: &str| Some(Vec::from_iter(bytes(name)?.into_iter().skip_while(|byte| *byte == 0)));
        let may_verify = |operations: &Vec<Value>| operations.iter().any(|it| it == "verify");
        if text("use").is_some_and(|it| it != "sig") || !key["key_ops"].as_array().is_none_or(may_verify) {
            return None;
        }
        let on_curve = |point: Vec<u8>| {
            let curve = text("crv")
                .filter(|curve| CURVE_ALGORITHMS.iter().any(|it| it.1 == *curve))?
                .to_owned();
            Some(PublicKey::Point { curve, point })
        };
        let public = match text("kty")? {
            "RSA" => PublicKey::Rsa {
                n: number("n").filter(|n| n.len() >= MIN_RSA_BYTES)?,
                e: number("e")?,
            },
            "EC" => on_curve([vec![4], bytes("x")?, bytes("y")?].concat())?,
            "OKP" => on_curve(bytes("x")?)?,
            _ => return None,
        };
        Some(Key {
            id: text("kid").map(str::to_owned),
            algorithm: text("alg").map(str::to_owned),
            public,
        })
    }

    fn verify_signature(&self, algorithm: &str, signed: &[u8], signature: &[u8]) -> bool {
        if self.algorithm.as_deref().is_some_and(|only| only != algorithm) {
            return false;
        }
        match &self.public {
            PublicKey::Rsa { n, e } => RSA_ALGORITHMS.iter().any(|(name, parameters)| {
                *name == algorithm
                    && RsaPublicKeyComponents { n, e }
                        .verify(parameters, signed, signature)
                        .is_ok()
            }),
            PublicKey::Point { curve, point } => CURVE_ALGORITHMS.iter().any(|(name, its_curve, check)| {
                (*name, *its_curve) == (algorithm, curve)
                    && UnparsedPublicKey::new(*check, point).verify(signed, signature).is_ok()
            }),
        }
    }
}

fn decode_base64url(text: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(text).ok()
}
