//! Stores as keytool and openssl write them.

use std::fs;

use proptest::prelude::*;

use super::*;
use crate::tls::stores::Password;
use crate::tls::{jks, name, pem};

fn stores(keys: &str, trusted: &str) -> Properties {
    Properties::from_iter([
        ("ssl.keystore.location", &*made(keys)),
        ("ssl.keystore.password", "store-secret"),
        ("ssl.key.password", "key-secret"),
        ("ssl.truststore.location", &*made(trusted)),
        ("ssl.truststore.password", "store-secret"),
        ("ssl.client.auth", "required"),
    ])
}

fn refusal(keys: &str, changes: &[(&str, &str)]) -> String {
    let refusal = Server::new(&with(&stores(keys, "root.pem"), changes)).unwrap_err();
    assert!(!format!("{refusal} {refusal:?}").contains("secret"), "{refusal}");
    refusal.to_string()
}

#[test]
fn each_key_store_gives_its_key_with_the_issuer_between() {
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
        let met = meet(&stores(keys, "root.pem"), &client);
        assert_eq!(met.user.as_deref(), Some("CN=broker,O=Weir"), "{keys}: {met:?}");
    }
}

#[test]
fn each_trust_store_gives_its_issuer() {
    for trusted in ["trust.p12", "trust-openssl.p12", "trust.jks"] {
        let both = stores("pkcs1.pem", trusted);
        assert!(meet(&both, &both).user.is_some(), "{trusted}");
    }
    let unchecked = with(&stores("pkcs1.pem", "trust.jks"), &[("ssl.truststore.password", "")]);
    assert!(meet(&unchecked, &unchecked).user.is_some());
}

#[test]
fn a_key_store_as_trust_store_trusts_its_own_certificate_alone() {
    for store in ["openssl.p12", "keytool.jks"] {
        let server = stores("pkcs1.pem", store);
        assert!(meet(&server, &server).user.is_some(), "{store}");
        assert_says(
            meet(&server, &stores("version-1.pem", store)).server_says,
            "untrusted issuer",
        );
    }
}

#[test]
fn what_java_accepts_of_old_and_self_signed_certificates_is_accepted() {
    for (keys, trusted) in [("version-1.pem", "root.pem"), ("self-signed.pem", "self-signed.pem")] {
        for version in ["TLSv1.2", "TLSv1.3"] {
            let both = with(&stores(keys, trusted), &[("ssl.enabled.protocols", version)]);
            let met = meet(&both, &both);
            assert_eq!(met.user.as_deref(), Some("CN=localhost"), "{keys}: {met:?}");
        }
    }
}

#[test]
fn version_1_needs_the_signature_of_the_issuer_and_not_only_its_name() {
    let mut namesake = Authority::new("root").end("broker", &["localhost"]);
    namesake.set("ssl.client.auth", "required");
    let old = stores("version-1.pem", "root.pem");
    assert_says(meet(&old, &namesake).client_says, "untrusted issuer (CN=root)");
    let trusting = [
        ("ssl.truststore.location", ""),
        (
            "ssl.truststore.certificates",
            namesake.get("ssl.truststore.certificates").unwrap(),
        ),
    ];
    assert_says(meet(&namesake, &with(&old, &trusting)).server_says, "untrusted issuer");
}

#[test]
fn pem_in_a_property_may_have_lost_its_lines() {
    let end = Authority::new("root").end("broker", &["localhost"]);
    for joint in [" ", "\\n", "\r\n", ""] {
        let joined: Properties = end
            .iter()
            .map(|(name, text)| (name, text.replace('\n', joint)))
            .collect();
        assert!(meet(&joined, &joined).user.is_some());
    }
}

#[test]
fn a_store_that_cannot_be_opened_says_why() {
    for keys in ["keytool.p12", "legacy.p12", "keytool.jks"] {
        let said = refusal(keys, &[("ssl.keystore.password", "other-secret")]);
        assert_says(said, &format!("{keys}: wrong password in ssl.keystore.password"));
    }
    for keys in ["aes.pem", "pbe.pem", "keytool.jks"] {
        assert_says(
            refusal(keys, &[("ssl.key.password", "other-secret")]),
            "wrong password in ssl.key.password",
        );
        assert_says(refusal(keys, &[("ssl.key.password", "")]), "set ssl.key.password");
    }
    assert_says(
        refusal("keytool.p12", &[("ssl.keystore.password", "")]),
        "set ssl.keystore.password",
    );
    assert_says(refusal("old-encryption.pem", &[]), "openssl pkcs8 -topk8");
    assert_says(refusal("trust.jks", &[]), "contains no private key");
    assert_says(refusal("make.sh", &[]), "not PEM, PKCS#12 or JKS");
    assert_says(refusal("missing", &[]), "missing: cannot be read");
    assert_says(
        refusal("pkcs1.pem", &[("ssl.truststore.location", "")]),
        "a store with their issuers",
    );
    assert_says(
        refusal("pkcs1.pem", &[("ssl.keystore.location", "")]),
        "needs a private key",
    );
}

#[test]
fn a_key_of_another_pair_is_refused() {
    let mut end = Authority::new("root").end("broker", &[]);
    end.set("ssl.keystore.key", KeyPair::generate().unwrap().serialize_pem());
    assert_says(
        Server::new(&end).unwrap_err(),
        "does not match the certificate of CN=broker",
    );
}

proptest! {
    #[test]
    fn a_damaged_store_is_an_error(at in 0..2302usize, flip in 1..=255u8, cut: bool) {
        let mut bytes = fs::read(made("keytool.jks")).unwrap();
        let at = at % bytes.len();
        match cut {
            true => bytes.truncate(at),
            false => bytes[at] ^= flip,
        }
        let password = |text| Password { name: "", text };
        prop_assert!(jks::trusted(&bytes, password(Some("store-secret"))).is_err());
        // Unchecked it may be read, and must not panic.
        let _ = jks::entry(&bytes, password(None), password(Some("key-secret")));
        let _ = (pem::entry(&bytes, None), name::written(&bytes[at..]));
    }
}
