//! The CLI and `Weir::connect` against TLS and SASL listeners, with right and wrong client settings.

use std::process::Stdio;
use std::time::Duration;

use client::{Cluster, Options};
use kafka_protocol::messages::MetadataRequest;
use security::client::Settings;
use weir::Weir as Database;

use super::{TIMEOUT, TestCa};
use crate::harness::{CliOutput, Weir, captured, weir};

const USERS: &str = r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_ana="her-secret";"#;
const LOGIN: &str = "sasl.mechanism=PLAIN\nsasl.username=ana\nsasl.password=her-secret";

/// A broker with one listener.
fn start(protocol: &str, root: &TestCa, keys: &str, more: &[&str]) -> Weir {
    let settings = [
        format!("listeners={protocol}://127.0.0.1:0"),
        format!("ssl.keystore.location={keys}"),
        format!("ssl.truststore.location={}", root.ca_path),
        "sasl.enabled.mechanisms=PLAIN".to_owned(),
        format!(
            "listener.name.{}.plain.sasl.jaas.config={USERS}",
            protocol.to_lowercase()
        ),
        more.join("\n"),
    ];
    let (data, mut command) = (tempfile::tempdir().unwrap(), weir());
    command.args(["serve", "--admin-listen", "127.0.0.1:0", "--config"]);
    command.arg(root.file("server.properties", &settings.join("\n")));
    command.arg("--data-dir").arg(data.path()).stderr(Stdio::null());
    Weir::spawn(command, data)
}

/// A file for `--command-config`.
fn client_config(root: &TestCa, protocol: &str, more: &str) -> String {
    let text = format!(
        "security.protocol={protocol}\nssl.truststore.location={}\n{more}",
        root.ca_path
    );
    root.file("client.properties", &text)
}

/// Asserts that a Kafka-based and an HTTP-based command both fail with `why`.
#[track_caller]
fn assert_refused(broker: &Weir, file: &str, why: &str) {
    for tool in [["topic", "list", "--all"], ["kv", "scan", "t"]] {
        let CliOutput { code, err, .. } = broker.cli(&[&tool[..], &["--command-config", file]].concat());
        assert!(
            code == Some(1) && err.contains(why) && err.contains("--command-config"),
            "{tool:?}: {err}"
        );
        assert!(!err.contains("secret"), "{err}");
    }
}

#[test]
fn cli_reads_credentials_from_flag_env_and_profile() {
    let root = TestCa::new("root");
    let broker = start("SASL_SSL", &root, &root.issue("broker", &["127.0.0.1"], 2999), &[]);
    let file = client_config(
        &root,
        "SASL_SSL",
        &format!("{LOGIN}\nbootstrap.servers={}", broker.kafka),
    );
    let records = format!("{}\n", "x".repeat(500_000)).repeat(8);
    broker.ok(&["--command-config", &file, "topic", "create", "t", "-p", "1"], "");
    broker.ok(&["produce", "t", "--producer.config", &file], &records);
    assert!(broker.ok(&["consume", "t", "--exit", "--consumer.config", &file], "") == records);

    let run = |variable: &str, args: &[&str]| {
        let mut command = weir();
        command
            .env("XDG_CONFIG_HOME", root.folder.path())
            .current_dir(root.folder.path());
        let said = captured(
            command
                .env("WEIR_COMMAND_CONFIG", variable)
                .args(args)
                .output()
                .unwrap(),
        );
        assert_eq!(said.code, Some(0), "{args:?}: {}", said.err);
        said.out
    };
    run(&file, &["kv", "put", "rows", "key", "{}"]);
    run(
        "",
        &[
            "profile",
            "add",
            "safe",
            "-b",
            &broker.kafka,
            "--command-config",
            "client.properties",
        ],
    );
    assert!(run("", &["profile", "list", "--output", "json"]).contains(&file));
    assert_eq!(
        run("missing", &["--profile", "safe", "kv", "get", "rows", "key"]).trim(),
        "{}"
    );
    run("", &["--profile", "safe", "cluster", "health"]);
}

#[test]
fn cli_explains_tls_and_sasl_failures() {
    let (root, other) = (TestCa::new("root"), TestCa::new("other"));
    let keys = root.issue("broker", &["127.0.0.1"], 2999);
    let broker = start("SASL_SSL", &root, &keys, &[]);
    assert_refused(&broker, &client_config(&root, "PLAINTEXT", ""), "the listener uses TLS");
    assert_refused(&broker, &client_config(&root, "SSL", ""), "SASL_SSL or SASL_PLAINTEXT");
    assert_refused(
        &broker,
        &client_config(&root, "SASL_SSL", &format!("{LOGIN}s")),
        "password",
    );
    assert_refused(
        &broker,
        &client_config(&other, "SASL_SSL", LOGIN),
        "untrusted issuer (CN=root)",
    );
    let scram = client_config(&root, "SASL_SSL", &LOGIN.replace("PLAIN", "SCRAM-SHA-256"));
    assert!(
        broker
            .cli(&["topic", "list", "--command-config", &scram])
            .err
            .contains("the broker supports PLAIN")
    );

    let broker = start("SSL", &root, &keys, &["ssl.client.auth=required"]);
    assert_refused(
        &broker,
        &client_config(&root, "SSL", ""),
        "requires a client certificate",
    );
    let own = |keys| format!("ssl.keystore.location={keys}");
    assert_refused(
        &broker,
        &client_config(&root, "SSL", &own(root.issue("ana", &[], 2020))),
        "has expired",
    );
    assert_refused(
        &broker,
        &client_config(&root, "SSL", &own(other.issue("ana", &[], 2999))),
        "does not trust the issuer",
    );
    let good = own(root.issue("ana", &[], 2999));
    broker.ok(
        &["topic", "list", "--command-config", &client_config(&root, "SSL", &good)],
        "",
    );
    let needless = client_config(&root, "SASL_SSL", &format!("{good}\n{LOGIN}"));
    assert!(
        broker
            .cli(&["topic", "list", "--command-config", &needless])
            .err
            .contains("does not use SASL")
    );

    for (protocol, keys, why) in [
        (
            "SSL",
            root.issue("elsewhere", &["b.example"], 2999),
            "not valid for 127.0.0.1, but for b.example",
        ),
        ("SSL", root.issue("old", &["127.0.0.1"], 2020), "expired on 2020-01-01"),
        ("PLAINTEXT", keys, "security.protocol"),
    ] {
        assert_refused(
            &start(protocol, &root, &keys, &[]),
            &client_config(&root, "SSL", ""),
            why,
        );
    }
}

/// Uses a single connection, because the CLI would silently reconnect.
#[tokio::test]
async fn client_reauthenticates_on_same_connection() {
    let root = TestCa::new("root");
    let broker = start("SASL_PLAINTEXT", &root, "", &["connections.max.reauth.ms=1500"]);
    let login = LOGIN.lines().filter_map(|line| line.split_once('='));
    let options = Options {
        bootstrap: vec![broker.kafka.parse().unwrap()],
        timeout: TIMEOUT,
        client_id: "test".to_owned(),
        security: Settings::new(&login.chain([("security.protocol", "SASL_PLAINTEXT")]).collect()).unwrap(),
        on_delay: None,
    };
    let connection = Cluster::connect(options).await.unwrap().any().await.unwrap();
    for _ in 0..2 {
        tokio::time::sleep(Duration::from_millis(1600)).await;
        let request = MetadataRequest::default();
        let (one, other) = tokio::join!(connection.call(&request), connection.call(&request));
        assert_eq!((one.unwrap().brokers.len(), other.unwrap().brokers.len()), (1, 1));
    }
}

#[tokio::test]
async fn library_client_authenticates_with_kafka_properties() {
    let root = TestCa::new("root");
    let broker = start("SASL_SSL", &root, &root.issue("broker", &["127.0.0.1"], 2999), &[]);
    let https = format!("https://{}", broker.kafka);
    let properties = |password| {
        [
            ("ssl.truststore.location", &*root.ca_path),
            ("sasl.username", "ana"),
            ("sasl.password", password),
        ]
    };
    let db = Database::connect_with(&https, properties("her-secret")).await.unwrap();
    assert_eq!(db.kv("counters").increment("ana", 2).await, Ok(2));
    for (refusal, why) in [
        (
            Database::connect_with(&https, properties("guessed")).await,
            "rejected the login",
        ),
        (
            Database::connect_with(&https, properties("").into_iter().take(1)).await,
            "requires authentication",
        ),
        (
            Database::connect_with(&broker.kafka, properties("her-secret")).await,
            "security.protocol is not",
        ),
        (Database::connect(&broker.kafka).await, "https://"),
    ] {
        let refusal = refusal.unwrap_err().to_string();
        assert!(refusal.contains(why), "{refusal}");
    }
}
