//! Unusable settings from other vendors' Kafka images prevent startup.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;

use crate::harness::weir;

/// Starts a broker with a SASL/PLAIN listener. Returns whether it became ready, and its log.
fn start(home: &Path, variables: &[(&str, &str)]) -> (bool, String) {
    let log = home.join("log");
    let mut command = weir();
    command.args(["serve", "--kafka-env", "--log", "warn", "--admin-listen", "127.0.0.1:0"]);
    command.args(["--set", "listeners=SASL_PLAINTEXT://127.0.0.1:0"]);
    command.args(["--set", "sasl.enabled.mechanisms=PLAIN"]);
    command.arg("--data-dir").arg(home.join("data"));
    command.envs(variables.iter().copied());
    command.stdout(Stdio::piped()).stderr(fs::File::create(&log).unwrap());
    let mut broker = command.spawn().unwrap();
    let is_ready = BufReader::new(broker.stdout.take().unwrap()).lines().next().is_some();
    if is_ready {
        broker.kill().unwrap();
    }
    broker.wait().unwrap();
    (is_ready, fs::read_to_string(log).unwrap())
}

#[test]
fn bad_vendor_settings_prevent_startup_even_if_node_ran_without_any() {
    let home = tempfile::tempdir().unwrap();
    let missing = format!("-Djava.security.auth.login.config={}/missing", home.path().display());
    let unusable: [&[(&str, &str)]; 5] = [
        &[(
            "KAFKA_CFG_LISTENER_NAME_SASL_PLAINTEXT_CONNECTIONS_MAX_REAUTH_MS",
            "soon",
        )],
        &[("KAFKA_OPTS", &missing)],
        &[("KAFKA_CLIENT_USERS", "a,b"), ("KAFKA_CLIENT_PASSWORDS", "1")],
        &[("KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND", "echo")],
        &[
            ("KAFKA_CONFIG_PROVIDERS", "x"),
            ("KAFKA_CONFIG_PROVIDERS_X_CLASS", "com.example.Provider"),
            ("KAFKA_SASL_OAUTHBEARER_EXPECTED_ISSUER", "${x:issuer}"),
        ],
    ];
    assert!(start(home.path(), &[]).0);
    for variables in unusable {
        let (is_ready, log) = start(home.path(), variables);
        assert!(!is_ready, "{variables:?}: {log}");
    }
    let (is_ready, log) = start(home.path(), &[("KAFKA_CLIENT_PASSWORDS", "secret")]);
    assert!(is_ready, "{log}");
}
