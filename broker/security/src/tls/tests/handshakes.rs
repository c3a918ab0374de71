//! Which handshakes succeed, and the error messages on both sides.

use rcgen::{CertificateRevocationListParams, GeneralSubtree, KeyIdMethod, NameConstraints, RevokedCertParams};

use super::*;

#[test]
fn client_auth_setting_controls_certificate_requirement() {
    let root = Authority::new("root");
    let server = |auth| with(&root.issue("broker", &["localhost"]), &[("ssl.client.auth", auth)]);
    let user = |auth, client: &Properties| connect(&server(auth), client).user;
    let (ann, nobody) = (root.issue("ann", &[]), root.trusted());
    assert_eq!(user("none", &ann).unwrap(), "ANONYMOUS");
    assert_eq!(user("requested", &ann).unwrap(), "CN=ann");
    assert_eq!(user("requested", &nobody).unwrap(), "ANONYMOUS");
    assert_eq!(user("required", &ann).unwrap(), "CN=ann");
    let result = connect(&server("required"), &nobody);
    assert_contains(result.server_error, "presented no certificate");
    assert_contains(result.client_error, "requires a client certificate");

    let untrusted = with(
        &Authority::new("other").issue("ann", &[]),
        &nobody.iter().collect::<Vec<_>>(),
    );
    let result = connect(&server("requested"), &untrusted);
    assert_contains(result.server_error, "an untrusted issuer");
    assert_contains(result.client_error, "does not trust the issuer");
    let result = connect(&server("required"), &root.issue_for_years((2020, 2021), "ann", &[]));
    assert_contains(result.server_error, "expired on 2021-01-01 00:00:00 UTC");
    assert_contains(result.client_error, "the local certificate has expired");
}

#[test]
fn a_client_refuses_a_revoked_certificate() {
    let (root, file) = (Authority::new("root"), tempfile::NamedTempFile::new().unwrap());
    let server = |serial: u64| {
        let (mut params, key) = (params("broker", &["localhost"]), KeyPair::generate().unwrap());
        params.serial_number = Some(serial.into());
        let certificate = params.signed_by(&key, &root.0).unwrap().pem();
        Properties::from_iter([
            ("ssl.keystore.key", key.serialize_pem()),
            ("ssl.keystore.certificate.chain", certificate),
        ])
    };
    let client = with(&root.trusted(), &[("ssl.crl.location", file.path().to_str().unwrap())]);
    assert_contains(
        client_config(&client).unwrap_err(),
        "must contain certificate revocation lists",
    );
    let list = CertificateRevocationListParams {
        this_update: date_time_ymd(2020, 1, 1),
        next_update: date_time_ymd(2999, 1, 1),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![RevokedCertParams {
            serial_number: 200.into(),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        }],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    std::fs::write(&file, list.signed_by(&root.0).unwrap().pem().unwrap()).unwrap();
    assert_contains(connect(&server(200), &client).client_error, "is revoked");
    assert_eq!(connect(&server(201), &client).user.unwrap(), "ANONYMOUS");
}

#[test]
fn client_explains_rejected_server_certificate() {
    let root = Authority::new("root");
    let error = |server: Properties| connect(&server, &root.trusted()).client_error;
    assert_contains(
        error(root.issue_for_years((2020, 2021), "b", &["localhost"])),
        "expired on 2021-01-01",
    );
    assert_contains(
        error(root.issue_for_years((2998, 2999), "b", &["localhost"])),
        "not valid before 2998-01-01",
    );
    assert_contains(
        error(root.issue("b", &["b.example", "10.0.0.1"])),
        "not valid for localhost, but for b.example, 10.0.0.1",
    );
    assert_contains(
        error(Authority::new("other").issue("b", &["localhost"])),
        "(CN=b) has an untrusted issuer (CN=other)",
    );
    assert_contains(
        error(Authority::new("root").issue("b", &["localhost"])),
        "has been reissued",
    );
}

#[test]
fn host_name_verification_matches_java() {
    let root = Authority::new("root");
    let accepts = |name, hosts: &[&str], host| {
        let server = Server::new(&root.issue(name, hosts)).unwrap();
        connect_to(&server, &root.trusted(), host).user.is_some()
    };
    assert!(accepts("b", &["*.kafka.example"], "B1.kafka.example"));
    assert!(!accepts("b", &["*.kafka.example"], "a.b1.kafka.example"));
    assert!(accepts("b", &["*.kafka-headless"], "kafka-0.kafka-headless"));
    assert!(accepts("b", &["kafka-*.example"], "kafka-0.example"));
    assert!(!accepts("b", &["kafka-*.example"], "other-0.example"));
    assert!(!accepts("b", &["*"], "kafka"));
    assert!(accepts("b", &["::1"], "[::1]"));
    assert!(accepts("b.example", &[], "b.example"));
    assert!(!accepts("b.example", &["c.example"], "b.example"));
    assert!(!accepts("127.0.0.1", &[], "127.0.0.1"));

    let unchecked = with(&root.trusted(), &[("ssl.endpoint.identification.algorithm", "")]);
    assert!(connect(&root.issue("b", &[]), &unchecked).user.is_some());
    assert!(
        connect(&Authority::new("other").issue("b", &[]), &unchecked)
            .user
            .is_none()
    );
}

#[test]
fn enforces_issuer_name_constraints_and_ca_flag() {
    let constrained = Authority::with("root", |params| {
        params.name_constraints = Some(NameConstraints {
            permitted_subtrees: vec![GeneralSubtree::DnsName("example".to_owned())],
            excluded_subtrees: Vec::new(),
        });
    });
    assert_contains(
        connect(&constrained.issue("localhost", &[]), &constrained.trusted()).client_error,
        "not valid for localhost",
    );
    let no_issuer = Authority::with("ann", |params| params.is_ca = IsCa::NoCa);
    assert_contains(
        connect(&no_issuer.issue("b", &["localhost"]), &no_issuer.trusted()).client_error,
        "untrusted issuer",
    );
}

#[test]
fn negotiates_configured_versions_and_suites_in_server_order() {
    let root = Authority::new("root");
    let (server, client) = (root.issue("b", &["localhost"]), root.trusted());
    let (protocols, suites) = ("ssl.enabled.protocols", "ssl.cipher.suites");
    let negotiate = |of_server: &[_], of_client: &[_]| connect(&with(&server, of_server), &with(&client, of_client));
    let two = [(suites, "TLS_AES_256_GCM_SHA384,TLS_CHACHA20_POLY1305_SHA256")];
    let reversed = [(suites, "TLS_CHACHA20_POLY1305_SHA256,TLS_AES_256_GCM_SHA384")];
    assert_eq!(negotiate(&two, &reversed).suite, "TLS13_AES_256_GCM_SHA384");
    let old = [(
        suites,
        "TLS_RSA_WITH_AES_128_CBC_SHA, TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    )];
    assert_eq!(negotiate(&old, &[]).suite, "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384");
    assert_contains(
        negotiate(&two, &[(suites, "TLS_AES_128_GCM_SHA256")]).server_error,
        suites,
    );
    let apart = negotiate(&[(protocols, "TLSv1.3")], &[(protocols, "TLSv1.2,TLSv1.1")]);
    assert_contains(apart.server_error, protocols);
    assert_contains(apart.client_error, protocols);
    assert_contains(
        Server::new(&with(&server, &[(protocols, "TLSv1.1")])).unwrap_err(),
        "TLSv1.2 or TLSv1.3",
    );
    assert_contains(
        Server::new(&with(&server, &[(suites, "RC4")])).unwrap_err(),
        "TLS_AES_128_GCM_SHA256",
    );
}

#[test]
fn reports_plaintext_client_as_not_using_tls() {
    let server = Server::new(&Authority::new("root").issue("b", &[])).unwrap();
    for plain in [
        &b"\0\0\0\x0a\0\x12\0\0\0\0\0\x01\xff\xff"[..],
        b"GET / HTTP/1.1\r\n\r\n",
    ] {
        let mut error = String::new();
        receive(
            plain,
            &mut ServerConnection::new(server.config()).unwrap().into(),
            &mut error,
        );
        assert_contains(error, "does not use TLS");
    }
}
