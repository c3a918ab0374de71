use std::fs;

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::*;
use crate::Proof;
use crate::sasl::bearer::{KeySet, VerifyError, encode_initial_response, parse_initial_response};

const NOW: i64 = NOW_MS / 1000;

/// An identity provider's key.
pub(super) struct Signer(&'static str, Ed25519KeyPair);

impl Signer {
    pub(super) fn new(id: &'static str) -> Self {
        Signer(id, Ed25519KeyPair::generate().unwrap())
    }

    pub(super) fn keys(&self) -> String {
        let x = encode(self.1.public_key());
        json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": self.0, "x": x}]}).to_string()
    }

    /// A valid token for alice with `changes` applied; null removes a claim.
    pub(super) fn token(&self, changes: Value) -> String {
        self.sign(&json!({"alg": "EdDSA", "kid": self.0}), changes)
    }

    fn sign(&self, header: &Value, changes: Value) -> String {
        let mut claims = json!({"iss": "us", "aud": "weir", "sub": "alice", "exp": NOW + 60});
        let members = claims.as_object_mut().unwrap();
        members.extend(changes.as_object().unwrap().clone());
        members.retain(|_, value| !value.is_null());
        let signed = format!("{}.{}", encode(header.to_string()), encode(claims.to_string()));
        format!("{signed}.{}", encode(self.1.sign(signed.as_bytes())))
    }
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

pub(super) fn bearer_server(url: &str, more: &[(&str, &str)]) -> Result<Server, SaslError> {
    let usual = [
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("oauthbearer.sasl.oauthbearer.jwks.endpoint.url", url),
        ("sasl.oauthbearer.expected.issuer", "us"),
        ("sasl.oauthbearer.expected.audience", "kafka, weir"),
        ("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "10"),
    ];
    Server::new(
        &properties(&[&usual, more].concat()),
        TestStore::with("alice", "secret"),
    )
}

fn with_keys(keys: &str, more: &[(&str, &str)]) -> Result<Server, SaslError> {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, keys).unwrap();
    bearer_server(&format!("file://{}", file.path().display()), more)
}

/// `vectors.json` gives the source of each vector.
#[test]
fn verifies_published_jws_test_vectors() {
    let vectors: Value = serde_json::from_str(include_str!("vectors.json")).unwrap();
    let keys = KeySet::read(vectors.to_string().as_bytes()).unwrap();
    let tokens = |kind: &str| {
        vectors[kind]
            .as_object()
            .unwrap()
            .iter()
            .map(|(from, it)| (from, it.as_str().unwrap()))
    };
    assert_eq!((tokens("good").count(), tokens("refused").count()), (4, 2));
    for (from, token) in tokens("good") {
        let payload = String::from_utf8(keys.verify(token).expect(from).0).unwrap();
        assert!(payload.contains("Frodo") || payload.contains("\"joe\""), "{from}");
        let changed = token.replacen(".", ".AAAA", 1);
        assert_eq!(keys.verify(&changed), Err(VerifyError::Signature), "{from}");
    }
    for (from, token) in tokens("refused") {
        assert!(matches!(keys.verify(token), Err(VerifyError::Algorithm(_))), "{from}");
    }
}

/// The first example of RFC 7628, section 4.1 (IETF Trust, W. Mills, T. Showalter and H. Tschofenig, 2015).
#[test]
fn message_format_matches_rfc_7628() {
    let example = "bixhPXVzZXJAZXhhbXBsZS5jb20sAWhvc3Q9c2VydmVyLmV4YW1wbGUuY29tAXBvcnQ9MTQzAWF1dGg9QmVhcmVyIHZGOWRmdDRxbVRjMk52YjNSbGNrQmhiSFJoZG1semRHRXVZMjl0Q2c9PQEB";
    let (user, token) = (
        "user@example.com".to_owned(),
        "vF9dft4qmTc2Nvb3RlckBhbHRhdmlzdGEuY29tCg==",
    );
    assert_eq!(
        parse_initial_response(&BASE64_STANDARD.decode(example).unwrap()),
        Some((Some(user), token))
    );
    let ours = encode_initial_response("t", &[("a".to_owned(), "b".to_owned())]);
    assert_eq!(ours, b"n,,\x01auth=Bearer t\x01a=b\x01\x01");
    for bad in [
        "\x01",
        "n,,\x01\x01",
        "n,,\x01auth=Basic t\x01\x01",
        "n,,\x01auth=Bearer t\x01auth=Bearer u\x01\x01",
    ] {
        assert_eq!(parse_initial_response(bad.as_bytes()), None, "{bad:?}");
    }
}

#[test]
fn validates_issuer_audience_lifetime_and_subject() {
    let signer = Signer::new("one");
    let server = with_keys(&signer.keys(), &[]).unwrap();
    for (changes, until) in [
        (json!({}), NOW + 60),
        (json!({"aud": ["other", "kafka"], "nbf": NOW + 30}), NOW + 60),
        (json!({"exp": NOW - 29}), NOW + 1),
    ] {
        let login = server.check_bearer(&signer.token(changes), NOW_MS);
        assert_eq!(
            login.map(summary),
            Ok(("alice".into(), Proof::Bearer, Some(until * 1000)))
        );
    }
    for (changes, reason) in [
        (json!({"iss": "them"}), "issuer"),
        (json!({"iss": null}), "issuer"),
        (json!({"aud": "other"}), "audience"),
        (json!({"aud": []}), "audience"),
        (json!({"aud": null}), "audience"),
        (json!({"exp": NOW - 30}), "expired 30 s ago"),
        (json!({"exp": -1e300}), "expired"),
        (json!({"exp": null}), "no exp claim"),
        (json!({"exp": "never"}), "not a number"),
        (json!({"nbf": NOW + 31}), "for another 31 s"),
        (json!({"sub": " "}), "no user"),
        (json!({"sub": 7}), "no user"),
        (json!({"groups": "x".repeat(64 * 1024)}), "longer"),
    ] {
        let refusal = server.check_bearer(&signer.token(changes), NOW_MS).unwrap_err();
        assert!(refusal.reason.contains(reason), "{reason}: {refusal:?}");
        assert_eq!(refusal.client_message, r#"{"status":"invalid_token"}"#);
    }
    assert!(server.check_password("alice", "secret", NOW_MS).is_err());
}

#[test]
fn rejects_tokens_not_signed_by_the_provider() {
    let (signer, attacker) = (Signer::new("one"), Signer::new("one"));
    let server = with_keys(&signer.keys(), &[]).unwrap();
    let unsigned = |header: Value| signer.sign(&header, json!({})).rsplit_once('.').unwrap().0.to_owned();
    let shared = unsigned(json!({"alg": "HS256", "kid": "one"}));
    let mac = Hash::Sha256.hmac(signer.1.public_key().as_ref(), shared.as_bytes());
    let embedded: Value = serde_json::from_str(&attacker.keys()).unwrap();
    for (token, reason) in [
        (format!("{}.", unsigned(json!({"alg": "none"}))), "algorithm"),
        (format!("{}.", unsigned(json!({"alg": "EdDSA"}))), "signature"),
        (format!("{shared}.{}", encode(mac)), "algorithm"),
        (attacker.token(json!({})), "signature"),
        (
            attacker.sign(&json!({"alg": "EdDSA", "jwk": embedded["keys"][0]}), json!({})),
            "signature",
        ),
        (signer.sign(&json!({"alg": "ES256"}), json!({})), "signature"),
        (signer.sign(&json!({"alg": "EdDSA", "kid": "two"}), json!({})), "no key"),
        (
            signer.sign(&json!({"alg": "EdDSA", "crit": ["b64"]}), json!({})),
            "critical",
        ),
        ("opaque".to_owned(), "not a signed"),
    ] {
        let refusal = authenticate(&server, "OAUTHBEARER", &encode_initial_response(&token, &[])).unwrap_err();
        assert!(
            refusal.reason.contains(reason) && refusal.user.is_none(),
            "{reason}: {refusal:?}"
        );
    }
}

#[test]
fn user_comes_from_configured_claim_and_must_match_authzid() {
    let signer = Signer::new("one");
    let settings = [
        ("sasl.oauthbearer.sub.claim.name", "email"),
        ("sasl.oauthbearer.expected.audience", ""),
    ];
    let server = with_keys(&signer.keys(), &settings).unwrap();
    let token = signer.token(json!({"email": "a@b", "aud": null}));
    let acting_for = |user: &str| {
        authenticate(
            &server,
            "OAUTHBEARER",
            format!("n,a={user},\x01auth=Bearer {token}\x01\x01").as_bytes(),
        )
    };
    assert_eq!(acting_for("a@b").unwrap(), "a@b");
    assert!(acting_for("alice").is_err());
    let for_another_service = signer.token(json!({"email": "a@b"}));
    assert!(server.check_bearer(&for_another_service, NOW_MS).is_err());
}

#[test]
fn startup_fails_without_a_usable_signing_key() {
    let for_encryption = Signer::new("one").keys().replace("\"kty\"", "\"use\":\"enc\",\"kty\"");
    let short = json!({"keys": [{"kty": "RSA", "e": "AQAB", "n": encode([255; 128])}]}).to_string();
    for keys in [
        "",
        "{}",
        r#"{"keys": [{"kty": "oct", "k": "c2VjcmV0"}]}"#,
        &for_encryption,
        &short,
    ] {
        assert!(
            matches!(with_keys(keys, &[]), Err(SaslError::Provider { .. })),
            "{keys}"
        );
    }
}
