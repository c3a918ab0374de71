//! Stores as keytool and openssl write them.

use std::fs;

use proptest::prelude::*;

use super::*;
use crate::tls::stores::Password;
use crate::tls::{jks, name, pem};

fn stores(keys: &str, trusted: &str) -> Properties {
    Properties::from_iter([
        ("ssl.keystore.location", &*fixture(keys)),
        ("ssl.keystore.password", "store-secret"),
        ("ssl.key.password", "key-secret"),
        ("ssl.truststore.location", &*fixture(trusted)),
        ("ssl.truststore.password", "store-secret"),
        ("ssl.client.auth", "required"),
    ])
}

fn load_error(keys: &str, changes: &[(&str, &str)]) -> String {
    let refusal = Server::new(&with(&stores(keys, "root.pem"), changes)).unwrap_err();
    assert!(!format!("{refusal} {refusal:?}").contains("secret"), "{refusal}");
    refusal.to_string()
}

#[test]
fn all_key_store_formats_load_key_and_intermediate_ca() {
    let client = stores("pkcs1.pem", "root.pem");
    for keys in [
        "aes.pem",
        "des3.pem",
        "pbe.pem",
        "openssl.p12",
        "legacy.p12",
        "keytool.p12",
        "keytool.jks",
    ] {
        let result = connect(&stores(keys, "root.pem"), &client);
        assert_eq!(result.user.as_deref(), Some("CN=broker,O=Weir"), "{keys}: {result:?}");
    }
}

#[test]
fn all_trust_store_formats_load_their_ca() {
    for trusted in ["trust.p12", "trust-openssl.p12", "trust.jks"] {
        let both = stores("pkcs1.pem", trusted);
        assert!(connect(&both, &both).user.is_some(), "{trusted}");
    }
    let unchecked = with(&stores("pkcs1.pem", "trust.jks"), &[("ssl.truststore.password", "")]);
    assert!(connect(&unchecked, &unchecked).user.is_some());
}

#[test]
fn a_key_store_as_trust_store_trusts_its_own_certificate_alone() {
    for store in ["openssl.p12", "keytool.jks"] {
        let server = stores("pkcs1.pem", store);
        assert!(connect(&server, &server).user.is_some(), "{store}");
        assert_contains(
            connect(&server, &stores("version-1.pem", store)).server_error,
            "untrusted issuer",
        );
    }
}

#[test]
fn accepts_v1_and_self_signed_certificates_like_java() {
    for (keys, trusted) in [("version-1.pem", "root.pem"), ("self-signed.pem", "self-signed.pem")] {
        for version in ["TLSv1.2", "TLSv1.3"] {
            let both = with(&stores(keys, trusted), &[("ssl.enabled.protocols", version)]);
            let result = connect(&both, &both);
            assert_eq!(result.user.as_deref(), Some("CN=localhost"), "{keys}: {result:?}");
        }
    }
}

#[test]
fn v1_certificate_needs_issuer_signature_not_just_name() {
    let mut namesake = Authority::new("root").issue("broker", &["localhost"]);
    namesake.set("ssl.client.auth", "required");
    let old = stores("version-1.pem", "root.pem");
    assert_contains(connect(&old, &namesake).client_error, "untrusted issuer (CN=root)");
    let trusting = [
        ("ssl.truststore.location", ""),
        (
            "ssl.truststore.certificates",
            namesake.get("ssl.truststore.certificates").unwrap(),
        ),
    ];
    assert_contains(
        connect(&namesake, &with(&old, &trusting)).server_error,
        "untrusted issuer",
    );
}

#[test]
fn accepts_inline_pem_without_line_breaks() {
    let end = Authority::new("root").issue("broker", &["localhost"]);
    for separator in [" ", "\\n", "\r\n", ""] {
        let joined: Properties = end
            .iter()
            .map(|(name, text)| (name, text.replace('\n', separator)))
            .collect();
        assert!(connect(&joined, &joined).user.is_some());
    }
}

#[test]
fn unusable_store_errors_name_the_cause() {
    for keys in ["keytool.p12", "legacy.p12", "keytool.jks"] {
        let error = load_error(keys, &[("ssl.keystore.password", "other-secret")]);
        assert_contains(error, &format!("{keys}: wrong password in ssl.keystore.password"));
    }
    for keys in ["aes.pem", "pbe.pem", "keytool.jks"] {
        assert_contains(
            load_error(keys, &[("ssl.key.password", "other-secret")]),
            "wrong password in ssl.key.password",
        );
        assert_contains(load_error(keys, &[("ssl.key.password", "")]), "set ssl.key.password");
    }
    assert_contains(
        load_error("keytool.p12", &[("ssl.keystore.password", "")]),
        "set ssl.keystore.password",
    );
    assert_contains(load_error("old-encryption.pem", &[]), "openssl pkcs8 -topk8");
    assert_contains(load_error("trust.jks", &[]), "contains no private key");
    assert_contains(load_error("make.sh", &[]), "not PEM, PKCS#12 or JKS");
    assert_contains(load_error("missing", &[]), "missing: cannot be read");
    assert_contains(
        load_error("pkcs1.pem", &[("ssl.truststore.location", "")]),
        "a store with their issuers",
    );
    assert_contains(
        load_error("pkcs1.pem", &[("ssl.keystore.location", "")]),
        "needs a private key",
    );
}

#[test]
fn rejects_key_that_does_not_match_certificate() {
    let mut end = Authority::new("root").issue("broker", &[]);
    end.set("ssl.keystore.key", KeyPair::generate().unwrap().serialize_pem());
    assert_contains(
        Server::new(&end).unwrap_err(),
        "does not match the certificate of CN=broker",
    );
}

proptest! {
    #[test]
    fn rejects_corrupt_jks_store(at in 0..2302usize, flip in 1..=255u8, cut: bool) {
        let mut bytes = fs::read(fixture("keytool.jks")).unwrap();
        let at = at % bytes.len();
        match cut {
            true => bytes.truncate(at),
            false => bytes[at] ^= flip,
        }
        let password = |text| Password { name: "", text };
        prop_assert!(jks::read_trusted_certificates(&bytes, password(Some("store-secret"))).is_err());
        // Without the integrity check parsing may succeed, but it must not panic.
        let _ = jks::read_key_entry(&bytes, password(None), password(Some("key-secret")));
        let _ = (pem::read_key_entry(&bytes, None), name::to_rfc2253(&bytes[at..]));
    }
}
