//! Real handshakes with the certificates in `corpus/`, compared with the verdicts of Java's trust manager.

use std::sync::Arc;

use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, Signer, SigningKey, SingleCertAndKey};
use rustls::{ServerConfig, SignatureAlgorithm, SignatureScheme};

use super::*;
use crate::tls::certificate::CertificateInfo;

const OK: &str = "ok";
const VERSIONS: [&str; 2] = ["TLSv1.2", "TLSv1.3"];
const RSA_PSS_PSS_SHA256: u16 = 0x0809;

/// The chains that Java accepts and Weir deliberately does not.
const STRICTER: [&str; 14] = [
    // Weak keys and hashes.
    "rsa1024-leaf",
    "p224-leaf",
    "below-rsa1024",
    "below-rsa1024-ca rsa1024-ca",
    "sha1",
    "pss-sha1",
    "below-sha1-ca sha1-ca",
    // Java ignores a CA's extended key usage, a trust anchor's constraints, and the expiry of a certificate in the trust store.
    "below-email-ca email-ca",
    "below-email-ca",
    "below-excess-ca excess-ca",
    "other-name",
    "other-subject",
    "expired-self-signed",
    // Java lets a version 1 leaf issue certificates if it has the name of its CA.
    "below-namesake namesake",
];
/// The chains that Weir accepts and Java does not: webpki ignores key usage, and AWS-LC understands Netscape's
/// certificate type.
const MORE_LENIENT: [&str; 2] = ["encipher-only", "critical-netscape"];

/// A row of `cases.tsv`. Each pair is for a client's certificate and a server's.
#[derive(Debug, Clone, Copy)]
struct Case {
    chain: &'static str,
    trusted: &'static str,
    key: &'static str,
    java: [&'static str; 2],
    weir: [&'static str; 2],
}

fn cases() -> impl Iterator<Item = Case> {
    let lines = include_str!("corpus/cases.tsv").lines();
    lines.filter(|it| !it.is_empty() && !it.starts_with('#')).map(|line| {
        let columns: [_; 7] = line.split('\t').collect::<Vec<_>>().try_into().expect(line);
        Case {
            chain: columns[0],
            trusted: columns[1],
            key: columns[2],
            java: [columns[3], columns[4]],
            weir: [columns[5], columns[6]],
        }
    })
}

fn case(chain: &str) -> Case {
    cases().find(|it| it.chain == chain).expect(chain)
}

/// The entries of `certificates.pem` with these names.
fn pem(names: &str) -> String {
    let entries = include_str!("corpus/certificates.pem").split("# ");
    let entry = |name| entries.clone().find_map(|it| it.strip_prefix(name)?.strip_prefix('\n'));
    names.split(' ').map(|name| entry(name).expect(name)).collect()
}

impl Case {
    /// Presents the chain exactly as it is listed, which a key store would not.
    fn identity(&self) -> Arc<SingleCertAndKey> {
        let key = PrivateKeyDer::from_pem_slice(pem(&format!("{}.key", self.key)).as_bytes()).unwrap();
        let mut key = any_supported_type(&key).unwrap();
        if self.chain == "pss-leaf" {
            key = Arc::new(PssKey(key));
        }
        Arc::new(CertifiedKey::new(self.certificates(), key).into())
    }

    fn certificates(&self) -> Vec<CertificateDer<'static>> {
        let chain: Result<_, _> = CertificateDer::pem_slice_iter(pem(self.chain).as_bytes()).collect();
        chain.unwrap()
    }

    fn subject(&self) -> String {
        CertificateInfo::parse(&self.certificates()[0]).unwrap().subject
    }

    /// Presents the chain as a client certificate. Returns the listener's error, or [`OK`].
    fn verify_as_client(&self, version: &str) -> String {
        let server = Server::new(&Properties::from_iter([
            ("ssl.keystore.key", &*pem("p256.key")),
            ("ssl.keystore.certificate.chain", &pem("plain")),
            ("ssl.truststore.certificates", &pem(self.trusted)),
            ("ssl.client.auth", "required"),
            ("ssl.enabled.protocols", version),
        ]));
        let (server, trusted) = (server.unwrap(), [("ssl.truststore.certificates", pem("root"))]);
        let mut client = Arc::unwrap_or_clone(client_config(&Properties::from_iter(trusted)).unwrap());
        client.client_auth_cert_resolver = self.identity();
        let (result, accepting) = handshake(server.config(), Arc::new(client), "localhost");
        if !result.server_error.is_empty() {
            return result.server_error;
        }
        assert_eq!(result.client_error, "", "{self:?}");
        let identity = server.identity(accepting.peer_certificates()).unwrap();
        assert_eq!(identity.principal.name, self.subject());
        OK.to_owned()
    }

    /// Presents the chain as the server certificate of `host`. Returns the client's error, or [`OK`].
    fn verify_as_server(&self, host: &str, more: &[(&str, &str)]) -> String {
        let server = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
        let server = server.with_safe_default_protocol_versions().unwrap();
        let server = server.with_no_client_auth().with_cert_resolver(self.identity());
        let client = Properties::from_iter([("ssl.truststore.certificates", pem(self.trusted))]);
        let (result, _) = handshake(Arc::new(server), client_config(&with(&client, more)).unwrap(), host);
        if !result.client_error.is_empty() {
            return result.client_error;
        }
        assert_eq!(result.server_error, "", "{self:?}");
        OK.to_owned()
    }

    /// The results that differ from the expected verdict, over both roles and TLS versions.
    fn unexpected(&self) -> Vec<String> {
        let name = format!("the peer's certificate ({})", self.subject());
        let mut unexpected = Vec::new();
        for version in VERSIONS {
            let mut verdict = vec![self.verify_as_client(version)];
            // rustls has no TLS 1.2 cipher suite for a server with an RSA-PSS key.
            if (self.chain, version) != ("pss-leaf", "TLSv1.2") {
                verdict.push(self.verify_as_server("localhost", &[("ssl.enabled.protocols", version)]));
            }
            for (verdict, expected) in verdict.iter().zip(self.weir) {
                let is_expected = match expected {
                    OK => verdict == OK,
                    reason => verdict.starts_with(&name) && verdict.contains(reason),
                };
                if !is_expected {
                    unexpected.push(format!("{} with {}, {version}: {verdict}", self.chain, self.trusted));
                }
            }
        }
        unexpected
    }
}

/// Signs with an RSA key under the scheme for RSA-PSS keys, as OpenSSL and Java do.
#[derive(Debug)]
struct PssKey(Arc<dyn SigningKey>);

impl SigningKey for PssKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        // In TLS 1.2, which alone allows PKCS#1, rustls hides the schemes that it does not know.
        let is_offered =
            offered.contains(&RSA_PSS_PSS_SHA256.into()) || offered.contains(&SignatureScheme::RSA_PKCS1_SHA256);
        is_offered.then(|| Box::new(PssKey(self.0.clone())) as _)
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

impl Signer for PssKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let signer = self.0.choose_scheme(&[SignatureScheme::RSA_PSS_SHA256]);
        signer.unwrap().sign(message)
    }

    fn scheme(&self) -> SignatureScheme {
        RSA_PSS_PSS_SHA256.into()
    }
}

#[test]
fn chains_verify_as_expected_and_rejections_name_the_certificate() {
    let unexpected: Vec<_> = cases().flat_map(|case| case.unexpected()).collect();
    assert!(unexpected.is_empty(), "{unexpected:#?}");
}

#[test]
fn verdicts_match_java_except_for_listed_chains() {
    for case in cases() {
        for (java, weir) in case.java.into_iter().zip(case.weir) {
            let differences = (java == OK && weir != OK, java != OK && weir == OK);
            let listed = (STRICTER.contains(&case.chain), MORE_LENIENT.contains(&case.chain));
            assert_eq!(differences, listed, "{case:?}");
        }
    }
}

#[test]
fn a_valid_certificate_is_useless_without_its_key() {
    let keys = [
        ("plain", "other"),
        ("v1", "other"),
        ("ca-true", "other"),
        ("critical-policy", "other"),
        ("self-signed-v1", "other"),
        ("rsa2048-leaf", "pss"),
        ("pss-leaf", "rsa2048"),
        ("ed25519-leaf", "p256"),
    ];
    for (chain, key) in keys {
        let valid = cases().find(|it| it.chain == chain && it.weir == [OK; 2]).unwrap();
        let weir = ["does not match the key that signed the handshake"; 2];
        assert_eq!(Case { key, weir, ..valid }.unexpected(), [""; 0]);
    }
}

#[test]
fn host_names_and_revocation_apply_to_chains_that_only_aws_lc_accepts() {
    let crl = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&crl, pem("root.crl")).unwrap();
    let with_crl =
        |chain| case(chain).verify_as_server("localhost", &[("ssl.crl.location", crl.path().to_str().unwrap())]);
    assert_contains(with_crl("ca-true"), "(CN=ca-true) is revoked");
    assert_contains(with_crl("v1-below-middle middle"), "(CN=middle) that is revoked");
    assert_eq!(with_crl("critical-policy"), OK);
    for chain in ["ca-true", "v1", "namesake"] {
        let verdict = case(chain).verify_as_server("example.org", &[]);
        assert_contains(verdict, "is not valid for example.org, but for localhost");
    }
}

#[test]
fn a_long_chain_is_rejected_before_it_is_searched() {
    let chain = "ca-true middle middle middle middle middle middle middle middle middle middle";
    let weir = ["a chain of more than 10"; 2];
    assert_eq!(
        Case {
            chain,
            weir,
            ..case("ca-true")
        }
        .unexpected(),
        [""; 0]
    );
}

#[test]
fn a_certificate_with_any_byte_changed_is_rejected() {
    use rustls::server::danger::ClientCertVerifier;

    let root = CertificateDer::from_pem_slice(pem("root").as_bytes()).unwrap();
    let trust = crate::tls::trust::Trust::from_store(vec![root.to_vec()]).unwrap();
    let chain = case("ca-true-below-middle middle").certificates();
    let verify =
        |chain: &[CertificateDer]| trust.verify_client_cert(&chain[0], &chain[1..], rustls::pki_types::UnixTime::now());
    assert!(verify(&chain).is_ok());
    for (link, at) in (0..2).flat_map(|link| (0..chain[link].len()).map(move |at| (link, at))) {
        let (mut changed, mut bytes) = (chain.clone(), chain[link].to_vec());
        bytes[at] ^= 1 << (at % 8);
        changed[link] = bytes.into();
        assert!(verify(&changed).is_err(), "byte {at} of certificate {link}");
    }
}

#[test]
fn every_ca_needs_the_key_usage_and_the_path_length_for_what_it_signs() {
    use rcgen::KeyUsagePurpose::{DigitalSignature, KeyCertSign};
    use rustls::server::danger::ClientCertVerifier;

    for (path_length, root_usage, user_usage, is_valid) in [
        (1, KeyCertSign, KeyCertSign, true),
        (0, KeyCertSign, KeyCertSign, false),
        (1, DigitalSignature, KeyCertSign, false),
        (1, KeyCertSign, DigitalSignature, false),
    ] {
        let root = Authority::with("root", |it| {
            it.is_ca = IsCa::Ca(BasicConstraints::Constrained(path_length));
            it.key_usages = vec![root_usage];
        });
        let mut user = params("user", &[]);
        (user.is_ca, user.key_usages) = (IsCa::Ca(BasicConstraints::Unconstrained), vec![user_usage]);
        let user = CertifiedIssuer::signed_by(user, KeyPair::generate().unwrap(), &root.0).unwrap();
        let admin = params("admin", &["localhost"])
            .signed_by(&KeyPair::generate().unwrap(), &user)
            .unwrap();
        let trust = crate::tls::trust::Trust::from_store(vec![root.0.der().to_vec()]).unwrap();
        let (issuers, now) = (
            [user.der().clone(), root.0.der().clone()],
            rustls::pki_types::UnixTime::now(),
        );
        let verified = trust.verify_client_cert(admin.der(), &issuers, now);
        assert_eq!(
            verified.is_ok(),
            is_valid,
            "{path_length} {root_usage:?} {user_usage:?}"
        );
    }
}

#[test]
fn certificate_name_cannot_inject_log_lines() {
    let (root, name) = (Authority::new("root"), format!("a\nb{}", "c".repeat(5000)));
    let verdict = connect(&Authority::new(&name).issue(&name, &[]), &root.trusted()).client_error;
    assert!(
        verdict.contains("(CN=a?bc") && !verdict.contains('\n') && verdict.len() < 700,
        "{verdict}"
    );
}
