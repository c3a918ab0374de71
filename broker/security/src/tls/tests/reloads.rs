//! Reloading the stores of a running listener.

use std::fs;

use super::*;

#[test]
fn reload_applies_only_valid_key_store() {
    let (root, dir) = (Authority::new("root"), tempfile::tempdir().unwrap());
    let file = dir.path().join("broker.pem");
    let put = |years, name, hosts: &[&str]| {
        let end = root.issue_for_years(years, name, hosts);
        let parts = ["ssl.keystore.key", "ssl.keystore.certificate.chain"].map(|it| end.exact(it).unwrap());
        fs::write(&file, parts.concat()).unwrap();
    };
    put((2020, 2998), "b", &["localhost"]);
    let server = Server::new(&Properties::from_iter([(
        "ssl.keystore.location",
        file.to_str().unwrap(),
    )]))
    .unwrap();
    let first_end = server.expires_at();
    assert!(!server.reload().unwrap());

    let refused = |why| {
        assert_contains(server.reload().unwrap_err(), why);
        assert_eq!(server.expires_at(), first_end);
        assert!(connect_to(&server, &root.trusted(), "localhost").user.is_some());
    };
    fs::write(&file, "-----BEGIN PRIVATE KEY-----\nMIG").unwrap();
    refused("truncated");
    assert!(!server.reload().unwrap(), "reported only once");
    put((2020, 2999), "c", &["localhost"]);
    refused("ssl.allow.dn.changes");
    put((2020, 2999), "b", &["b.example"]);
    refused("lacks localhost");
    put((2020, 2021), "b", &["localhost"]);
    refused("expired on 2021");
    put((2998, 2999), "b", &["localhost"]);
    refused("not valid before 2998");
    refused("not valid before 2998");

    put((2020, 2999), "B", &["localhost", "b.example"]);
    assert!(server.reload().unwrap());
    assert_eq!(server.expires_at() - first_end, 365 * 86_400_000);
    assert!(connect_to(&server, &root.trusted(), "b.example").user.is_some());
}

#[test]
fn check_is_a_dry_run_and_name_changes_can_be_allowed() {
    let root = Authority::new("root");
    let allowed = [("ssl.allow.dn.changes", "true"), ("ssl.allow.san.changes", "true")];
    let server = Server::new(&with(&root.issue("b", &["localhost"]), &allowed)).unwrap();
    let other = root.issue("c", &["c.example"]);
    server.check(&other).unwrap();
    assert!(connect_to(&server, &root.trusted(), "c.example").user.is_none());
    server.reconfigure(&other).unwrap();
    assert!(connect_to(&server, &root.trusted(), "c.example").user.is_some());
}

#[test]
fn peer_ca_rotation_requires_trusting_both_cas() {
    let (old, new, trusted) = (
        Authority::new("old"),
        Authority::new("new"),
        "ssl.truststore.certificates",
    );
    let trusting = |end: Properties, issuers: &[&Authority]| {
        with(
            &end,
            &[(trusted, &issuers.iter().map(|it| it.0.pem()).collect::<String>())],
        )
    };
    assert_contains(
        Server::between_nodes(&trusting(old.issue("b", &[]), &[&new])).unwrap_err(),
        "would not accept each other",
    );
    let server = Server::between_nodes(&old.issue("b", &["localhost"])).unwrap();
    assert!(connect_to(&server, &old.trusted(), "localhost").user.is_none());
    let end = |issuer: &Authority| issuer.issue("b", &["localhost"]);
    assert_contains(server.check(&end(&new)).unwrap_err(), "would not accept each other");
    for step in [
        trusting(end(&old), &[&old, &new]),
        trusting(end(&new), &[&old, &new]),
        end(&new),
    ] {
        server.reconfigure(&step).unwrap();
    }
}

#[test]
fn startup_reconfiguration_allows_new_subject_but_not_expired_certificate() {
    let (root, other) = (Authority::new("root"), Authority::new("other"));
    let server = Server::new(&root.issue("b", &["localhost"])).unwrap();
    let expired = root.issue_for_years((2020, 2021), "b", &["localhost"]);
    assert_contains(server.reinitialize(&expired).unwrap_err(), "expired on 2021");
    server.reinitialize(&other.issue("c", &["c.example"])).unwrap();
    assert!(connect_to(&server, &other.trusted(), "c.example").user.is_some());
}

#[test]
fn trust_store_reloads_despite_rejected_key_store() {
    let (old, new, dir) = (
        Authority::new("old"),
        Authority::new("new"),
        tempfile::tempdir().unwrap(),
    );
    let [keys, trusted] = ["node.pem", "trusted.pem"].map(|name| dir.path().join(name));
    let put = |root: &Authority, year| {
        let end = root.issue_for_years((2020, year), "b", &["localhost"]);
        let parts = ["ssl.keystore.key", "ssl.keystore.certificate.chain"].map(|it| end.exact(it).unwrap());
        fs::write(&keys, parts.concat()).unwrap();
    };
    let pem = |root: &Authority| root.trusted().exact("ssl.truststore.certificates").unwrap().to_owned();
    put(&old, 2998);
    fs::write(&trusted, pem(&old)).unwrap();
    let server = Server::between_nodes(&Properties::from_iter([
        ("ssl.keystore.location", keys.to_str().unwrap()),
        ("ssl.truststore.location", trusted.to_str().unwrap()),
    ]))
    .unwrap();
    let first_end = server.expires_at();
    put(&new, 2999);
    assert_contains(server.reload().unwrap_err(), "would not accept each other");
    fs::write(&trusted, pem(&old) + &pem(&new)).unwrap();
    assert!(server.reload().unwrap());
    assert!(server.expires_at() > first_end);
}

#[test]
fn values_are_reloaded_from_their_sources() {
    let (root, dir) = (Authority::new("root"), tempfile::tempdir().unwrap());
    let put = |year| {
        let end = root.issue_for_years((2020, year), "b", &["localhost"]);
        end.iter()
            .for_each(|(name, text)| fs::write(dir.path().join(name), text).unwrap());
        end
    };
    let mut properties = put(2997);
    for (name, _) in properties.clone().iter() {
        let path = dir.path().join(name);
        properties.set_source(
            name,
            Arc::new(move || fs::read_to_string(&path).map_err(|_| "gone".to_owned())),
        );
    }
    let server = Server::new(&properties).unwrap();
    let first_end = server.expires_at();
    assert!(!server.reload().unwrap());
    put(2998);
    assert!(server.reload().unwrap() && server.expires_at() > first_end);

    // Changing another setting must not restore the startup certificate.
    properties.set("ssl.client.auth", "requested");
    server.reconfigure(&properties).unwrap();
    assert!(server.expires_at() > first_end);

    fs::remove_file(dir.path().join("ssl.keystore.key")).unwrap();
    assert_contains(server.reload().unwrap_err(), "ssl.keystore.key: gone");
    assert!(connect_to(&server, &root.trusted(), "localhost").user.is_some());
}

#[test]
fn password_change_alone_triggers_reload() {
    let password = Arc::new(parking_lot::Mutex::new("store-secret"));
    let mut properties = Properties::from_iter([("ssl.keystore.location", fixture("openssl.p12"))]);
    let source = password.clone();
    properties.set_source("ssl.keystore.password", Arc::new(move || Ok(source.lock().to_string())));
    let server = Server::new(&properties).unwrap();
    *password.lock() = "outdated";
    assert_contains(server.reload().unwrap_err(), "wrong password");
    *password.lock() = "store-secret";
    assert!(server.reload().unwrap());
}
