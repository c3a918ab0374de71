//! Who gets through, and what both ends say of who does not.

use rcgen::{CertificateRevocationListParams, GeneralSubtree, KeyIdMethod, NameConstraints, RevokedCertParams};

use super::*;

#[test]
fn client_auth_says_who_needs_a_certificate() {
    let root = Authority::new("root");
    let server = |auth| with(&root.end("broker", &["localhost"]), &[("ssl.client.auth", auth)]);
    let user = |auth, client: &Properties| meet(&server(auth), client).user;
    let (ann, nobody) = (root.end("ann", &[]), root.trusted());
    assert_eq!(user("none", &ann).unwrap(), "ANONYMOUS");
    assert_eq!(user("requested", &ann).unwrap(), "CN=ann");
    assert_eq!(user("requested", &nobody).unwrap(), "ANONYMOUS");
    assert_eq!(user("required", &ann).unwrap(), "CN=ann");
    let met = meet(&server("required"), &nobody);
    assert_says(met.server_says, "presented no certificate");
    assert_says(met.client_says, "requires a client certificate");

    let stranger = with(
        &Authority::new("other").end("ann", &[]),
        &nobody.iter().collect::<Vec<_>>(),
    );
    let met = meet(&server("requested"), &stranger);
    assert_says(met.server_says, "an untrusted issuer");
    assert_says(met.client_says, "does not trust the issuer");
    let met = meet(&server("required"), &root.end_in((2020, 2021), "ann", &[]));
    assert_says(met.server_says, "expired on 2021-01-01 00:00:00 UTC");
    assert_says(met.client_says, "the local certificate has expired");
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
    assert_says(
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
    assert_says(meet(&server(200), &client).client_says, "is revoked");
    assert_eq!(meet(&server(201), &client).user.unwrap(), "ANONYMOUS");
}

#[test]
fn a_client_says_what_is_wrong_with_a_certificate() {
    let root = Authority::new("root");
    let says = |server: Properties| meet(&server, &root.trusted()).client_says;
    assert_says(
        says(root.end_in((2020, 2021), "b", &["localhost"])),
        "expired on 2021-01-01",
    );
    assert_says(
        says(root.end_in((2998, 2999), "b", &["localhost"])),
        "not valid before 2998-01-01",
    );
    assert_says(
        says(root.end("b", &["b.example", "10.0.0.1"])),
        "not valid for localhost, but for b.example, 10.0.0.1",
    );
    assert_says(
        says(Authority::new("other").end("b", &["localhost"])),
        "(CN=b) has an untrusted issuer (CN=other)",
    );
    assert_says(
        says(Authority::new("root").end("b", &["localhost"])),
        "has been reissued",
    );
}

#[test]
fn hosts_are_checked_as_java_does() {
    let root = Authority::new("root");
    let fits = |name, hosts: &[&str], host| {
        let server = Server::new(&root.end(name, hosts)).unwrap();
        meet_at(&server, &root.trusted(), host).user.is_some()
    };
    assert!(fits("b", &["*.kafka.example"], "B1.kafka.example"));
    assert!(!fits("b", &["*.kafka.example"], "a.b1.kafka.example"));
    assert!(fits("b", &["*.kafka-headless"], "kafka-0.kafka-headless"));
    assert!(fits("b", &["kafka-*.example"], "kafka-0.example"));
    assert!(!fits("b", &["kafka-*.example"], "other-0.example"));
    assert!(!fits("b", &["*"], "kafka"));
    assert!(fits("b", &["::1"], "[::1]"));
    assert!(fits("b.example", &[], "b.example"));
    assert!(!fits("b.example", &["c.example"], "b.example"));
    assert!(!fits("127.0.0.1", &[], "127.0.0.1"));

    let unchecked = with(&root.trusted(), &[("ssl.endpoint.identification.algorithm", "")]);
    assert!(meet(&root.end("b", &[]), &unchecked).user.is_some());
    assert!(meet(&Authority::new("other").end("b", &[]), &unchecked).user.is_none());
}

#[test]
fn an_issuer_vouches_for_no_more_than_it_may() {
    let constrained = Authority::with("root", |params| {
        params.name_constraints = Some(NameConstraints {
            permitted_subtrees: vec![GeneralSubtree::DnsName("example".to_owned())],
            excluded_subtrees: Vec::new(),
        });
    });
    assert_says(
        meet(&constrained.end("localhost", &[]), &constrained.trusted()).client_says,
        "not valid for localhost",
    );
    let no_issuer = Authority::with("ann", |params| params.is_ca = IsCa::NoCa);
    assert_says(
        meet(&no_issuer.end("b", &["localhost"]), &no_issuer.trusted()).client_says,
        "untrusted issuer",
    );
}

#[test]
fn the_server_chooses_among_the_versions_and_suites_that_are_set() {
    let root = Authority::new("root");
    let (server, client) = (root.end("b", &["localhost"]), root.trusted());
    let (protocols, suites) = ("ssl.enabled.protocols", "ssl.cipher.suites");
    let met = |of_server: &[_], of_client: &[_]| meet(&with(&server, of_server), &with(&client, of_client));
    let two = [(suites, "TLS_AES_256_GCM_SHA384,TLS_CHACHA20_POLY1305_SHA256")];
    let turned = [(suites, "TLS_CHACHA20_POLY1305_SHA256,TLS_AES_256_GCM_SHA384")];
    assert_eq!(met(&two, &turned).suite, "TLS13_AES_256_GCM_SHA384");
    let old = [(
        suites,
        "TLS_RSA_WITH_AES_128_CBC_SHA, TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    )];
    assert_eq!(met(&old, &[]).suite, "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384");
    assert_says(met(&two, &[(suites, "TLS_AES_128_GCM_SHA256")]).server_says, suites);
    let apart = met(&[(protocols, "TLSv1.3")], &[(protocols, "TLSv1.2,TLSv1.1")]);
    assert_says(apart.server_says, protocols);
    assert_says(apart.client_says, protocols);
    assert_says(
        Server::new(&with(&server, &[(protocols, "TLSv1.1")])).unwrap_err(),
        "TLSv1.2 or TLSv1.3",
    );
    assert_says(
        Server::new(&with(&server, &[(suites, "RC4")])).unwrap_err(),
        "TLS_AES_128_GCM_SHA256",
    );
}

#[test]
fn plain_text_is_called_that() {
    let server = Server::new(&Authority::new("root").end("b", &[])).unwrap();
    for plain in [
        &b"\0\0\0\x0a\0\x12\0\0\0\0\0\x01\xff\xff"[..],
        b"GET / HTTP/1.1\r\n\r\n",
    ] {
        let mut says = String::new();
        receive(
            plain,
            &mut ServerConnection::new(server.config()).unwrap().into(),
            &mut says,
        );
        assert_says(says, "does not use TLS");
    }
}
