use super::*;
use crate::sasl::passwords::MAX_CACHED;

const USERS: &str = r#"org.apache.kafka.common.security.plain.PlainLoginModule required
    username="broker" password="own" user_tim="tanstaaftanstaaf" user_Kurt="xipj3plmq" user_nobody="";"#;

fn with_users(mechanisms: &str, stored: &Arc<TestStore>) -> Server {
    let settings = [
        ("sasl.enabled.mechanisms", mechanisms),
        ("plain.sasl.jaas.config", USERS),
    ];
    Server::new(&properties(&settings), stored.clone()).unwrap()
}

/// The examples of RFC 4616, section 4 (The Internet Society and K. Zeilenga, 2006).
#[test]
fn plain_matches_rfc_4616_examples() {
    let server = with_users("PLAIN", &Arc::default());
    assert_eq!(
        authenticate(&server, "PLAIN", b"\0tim\0tanstaaftanstaaf").unwrap(),
        "tim"
    );
    let refusal = authenticate(&server, "PLAIN", b"Ursel\0Kurt\0xipj3plmq").unwrap_err();
    assert!(refusal.client_message.contains("authorization id"), "{refusal:?}");
    assert_eq!(
        authenticate(&server, "PLAIN", b"Kurt\0Kurt\0xipj3plmq").unwrap(),
        "Kurt"
    );
}

#[test]
fn plain_rejects_malformed_messages_and_wrong_passwords() {
    let server = with_users("PLAIN", &Arc::default());
    for (message, expected) in [
        (&b""[..], "got 1"),
        (b"\0tim\0tanstaaftanstaaf\0", "got 4"),
        (b"\0\0secret", "username not specified"),
        (b"\0nobody\0", "password not specified"),
        (b"\0tim\0\xff", "UTF-8"),
        (b"\0tim\0tanstaaf", "Invalid username or password"),
        (b"\0tim\0xipj3plmq", "Invalid username or password"),
        (b"\0broker\0own", "Invalid username or password"),
    ] {
        let refusal = authenticate(&server, "PLAIN", message).unwrap_err();
        assert!(refusal.client_message.contains(expected), "{refusal:?}");
    }
}

#[test]
fn password_is_accepted_only_if_its_mechanism_is_enabled() {
    let stored = TestStore::with("alice", "secret");
    stored.users.lock().remove(&("alice".to_owned(), Hash::Sha256));
    for (mechanisms, tim, alice) in [
        ("PLAIN", true, true),
        ("SCRAM-SHA-512", false, true),
        ("SCRAM-SHA-256", false, false),
    ] {
        let server = with_users(mechanisms, &stored);
        assert_eq!(server.check_password("tim", "tanstaaftanstaaf", NOW_MS).is_ok(), tim);
        assert_eq!(server.check_password("alice", "secret", NOW_MS).is_ok(), alice);
        assert_eq!(server.can_authenticate(), alice);
        assert!(server.check_bearer("a.b.c", NOW_MS).is_err());
    }
}

#[test]
fn credential_change_invalidates_cached_login() {
    let stored = TestStore::with("alice", "first");
    let server = server("", &stored);
    let accepts = |password| server.check_password("alice", password, NOW_MS).is_ok();
    assert!(accepts("first") && !accepts("second"));
    // Proves a cache hit: with a different salt, recomputing the key would fail.
    stored.users.lock().values_mut().for_each(|it| it.salt = new_salt());
    assert!(accepts("first"));
    stored.set("alice", "second");
    assert!(!accepts("first") && accepts("second"));
    stored.users.lock().clear();
    assert!(!accepts("second"));
}

#[test]
fn login_cache_is_bounded() {
    let stored = Arc::new(TestStore::default());
    let server = server("SCRAM-SHA-256", &stored);
    let credential = Credential::new(Hash::Sha256, "secret", b"salt", 1);
    for user in (0..MAX_CACHED + 10).map(|n| n.to_string()) {
        stored
            .users
            .lock()
            .insert((user.clone(), Hash::Sha256), credential.clone());
        server.check_password(&user, "secret", NOW_MS).unwrap();
    }
    assert_eq!(server.passwords().cache_len(), MAX_CACHED);
}

#[tokio::test]
async fn client_builds_http_basic_header() {
    // The example of RFC 7617, section 2.
    let header = client("SCRAM-SHA-256", "Aladdin", "open sesame").authorization().await;
    assert_eq!(header.unwrap(), "Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==");
}
