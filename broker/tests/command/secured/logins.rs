//! SASL authentication and reauthentication of Kafka clients.

use std::io::Write;
use std::time::Duration;

use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};

use super::SecuredBroker;
use super::wire::{frame, handshake, plain};

#[test]
fn only_api_versions_and_handshake_are_served_before_login() {
    let broker = SecuredBroker::start(&[]);
    let apis = broker
        .plain("LOGIN")
        .call(0, &ApiVersionsRequest::default())
        .unwrap()
        .api_keys;
    assert!(apis.len() > 60);
    let of_login = [ApiKey::ApiVersions as i16, ApiKey::SaslHandshake as i16];
    for api in apis.iter().filter(|api| !of_login.contains(&api.api_key)) {
        // In non-flexible versions, an all-zero body is a request with empty lists.
        let version = api.min_version.max(3).min(api.max_version);
        let request = [&api.api_key.to_be_bytes()[..], &version.to_be_bytes(), &[0; 64]].concat();
        assert!(broker.plain("LOGIN").exchange(&request).is_err(), "{}", api.api_key);
    }
    broker.await_log(
        "received Metadata before authentication: set the client's security.protocol=SASL_SSL or SASL_PLAINTEXT",
    );
    let mut halfway = broker.encrypted("BOTH", None);
    assert_eq!(halfway.call(1, &handshake("PLAIN")).unwrap().error_code, 0);
    assert!(!halfway.is_served());
}

#[test]
fn rejects_wrong_passwords_and_never_logs_them() {
    let broker = SecuredBroker::start(&[]);
    let mut alice = broker.encrypted("BOTH", None);
    let answer = alice.log_in("alice", "alice-secret");
    assert_eq!((answer.error_code, answer.session_lifetime_ms), (0, 0));
    assert_eq!(alice.call(1, &handshake("PLAIN")).unwrap().error_code, 34);
    assert_eq!(alice.call(2, &plain("bob", "bob-secret")).unwrap().error_code, 34);
    assert!(alice.is_served());

    // A request pipelined after the login gets a response only if the login succeeds.
    for (password, code) in [("alice-secret", 0), ("bob-secret", 58), ("", 58)] {
        let mut wire = broker.plain("LOGIN");
        let all = [
            frame(1, &handshake("PLAIN")),
            frame(2, &plain("alice", password)),
            frame(12, &MetadataRequest::default()),
        ];
        wire.write_all(&all.concat()).unwrap();
        assert_eq!(wire.response::<SaslHandshakeRequest>(1).unwrap().error_code, 0);
        assert_eq!(wire.response::<SaslAuthenticateRequest>(2).unwrap().error_code, code);
        assert_eq!(wire.response::<MetadataRequest>(12).is_ok(), code == 0);
    }

    let mut wire = broker.plain("LOGIN");
    let answer = wire.call(1, &handshake("GSSAPI")).unwrap();
    assert_eq!((answer.error_code, answer.mechanisms.len()), (33, 2));
    assert!(!wire.is_served());

    for (password, is_right) in [("bob-secret", true), ("guessed-secret", false)] {
        let mut old = broker.plain("LOGIN");
        assert_eq!(old.call(0, &handshake("PLAIN")).unwrap().error_code, 0);
        assert_eq!(old.exchange(format!("\0bob\0{password}").as_bytes()).is_ok(), is_right);
        assert_eq!(old.is_served(), is_right);
    }
    broker.await_log("login refused");
    assert!(!broker.log().contains("-secret"), "{}", broker.log());
    let metrics = broker.weir.metrics();
    assert!(
        metrics.contains("weir_logins_total{outcome=\"accepted\"} 3\n"),
        "{metrics}"
    );
    assert!(
        metrics.contains("weir_logins_total{outcome=\"refused\"} 4\n"),
        "{metrics}"
    );
}

#[test]
fn session_expires_unless_same_user_reauthenticates() {
    let broker = SecuredBroker::start(&[
        "listener.name.login.plain.connections.max.reauth.ms=300",
        "connections.max.reauth.ms=3600000",
    ]);
    let mut late = broker.plain("LOGIN");
    assert_eq!(late.log_in("alice", "alice-secret").session_lifetime_ms, 300);
    let mut waking = broker.plain("LOGIN");
    waking.log_in("alice", "alice-secret");
    std::thread::sleep(Duration::from_millis(400));
    assert!(!late.is_served());
    broker.await_log("its login has run out");
    assert_eq!(waking.log_in("alice", "alice-secret").error_code, 0);

    for (user, password, code) in [
        ("alice", "alice-secret", 0),
        ("bob", "bob-secret", 58),
        ("alice", "old", 58),
    ] {
        let mut wire = broker.encrypted("BOTH", None);
        assert_eq!(wire.log_in("alice", "alice-secret").session_lifetime_ms, 3_600_000);
        assert!(wire.is_served());
        assert_eq!(wire.log_in(user, password).error_code, code);
        assert_eq!(wire.is_served(), code == 0, "{user} {password}");
    }
}
