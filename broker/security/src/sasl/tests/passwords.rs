use super::*;
use crate::sasl::passwords::MAX_REMEMBERED;

const USERS: &str = r#"org.apache.kafka.common.security.plain.PlainLoginModule required
    username="broker" password="own" user_tim="tanstaaftanstaaf" user_Kurt="xipj3plmq" user_nobody="";"#;

fn with_users(mechanisms: &str, stored: &Arc<Stored>) -> Server {
    let settings = [
        ("sasl.enabled.mechanisms", mechanisms),
        ("plain.sasl.jaas.config", USERS),
    ];
    Server::new(&properties(&settings), stored.clone()).unwrap()
}

/// The examples of RFC 4616, section 4 (The Internet Society and K. Zeilenga, 2006).
#[test]
fn plain_goes_as_in_rfc_4616() {
    let server = with_users("PLAIN", &Arc::default());
    assert_eq!(let_in(&server, "PLAIN", b"\0tim\0tanstaaftanstaaf").unwrap(), "tim");
    let refusal = let_in(&server, "PLAIN", b"Ursel\0Kurt\0xipj3plmq").unwrap_err();
    assert!(refusal.told.contains("authorization id"), "{refusal:?}");
    assert_eq!(let_in(&server, "PLAIN", b"Kurt\0Kurt\0xipj3plmq").unwrap(), "Kurt");
}

#[test]
fn plain_refuses_what_is_not_a_users_password() {
    let server = with_users("PLAIN", &Arc::default());
    for (message, told) in [
        (&b""[..], "got 1"),
        (b"\0tim\0tanstaaftanstaaf\0", "got 4"),
        (b"\0\0secret", "username not specified"),
        (b"\0nobody\0", "password not specified"),
        (b"\0tim\0\xff", "UTF-8"),
        (b"\0tim\0tanstaaf", "Invalid username or password"),
        (b"\0tim\0xipj3plmq", "Invalid username or password"),
        (b"\0broker\0own", "Invalid username or password"),
    ] {
        let refusal = let_in(&server, "PLAIN", message).unwrap_err();
        assert!(refusal.told.contains(told), "{refusal:?}");
    }
}

#[test]
fn a_password_counts_only_where_its_mechanism_is_enabled() {
    let stored = Stored::with("alice", "secret");
    stored.users.lock().remove(&("alice".to_owned(), Hash::Sha256));
    for (mechanisms, tim, alice) in [
        ("PLAIN", true, true),
        ("SCRAM-SHA-512", false, true),
        ("SCRAM-SHA-256", false, false),
    ] {
        let server = with_users(mechanisms, &stored);
        assert_eq!(server.check_password("tim", "tanstaaftanstaaf", NOW_MS).is_ok(), tim);
        assert_eq!(server.check_password("alice", "secret", NOW_MS).is_ok(), alice);
        assert_eq!(server.admits_anybody(), alice);
        assert!(server.check_bearer("a.b.c", NOW_MS).is_err());
    }
}

#[test]
fn a_remembered_success_dies_with_its_credential() {
    let stored = Stored::with("alice", "first");
    let server = server("", &stored);
    let is_in = |password| server.check_password("alice", password, NOW_MS).is_ok();
    assert!(is_in("first") && !is_in("second"));
    // Nothing is computed again: another salt would give another key.
    stored.users.lock().values_mut().for_each(|it| it.salt = new_salt());
    assert!(is_in("first"));
    stored.set("alice", "second");
    assert!(!is_in("first") && is_in("second"));
    stored.users.lock().clear();
    assert!(!is_in("second"));
}

#[test]
fn successes_are_remembered_within_a_bound() {
    let stored = Arc::new(Stored::default());
    let server = server("SCRAM-SHA-256", &stored);
    let credential = Credential::new(Hash::Sha256, "secret", b"salt", 1);
    for user in (0..MAX_REMEMBERED + 10).map(|n| n.to_string()) {
        stored
            .users
            .lock()
            .insert((user.clone(), Hash::Sha256), credential.clone());
        server.check_password(&user, "secret", NOW_MS).unwrap();
    }
    assert_eq!(server.passwords().remembered(), MAX_REMEMBERED);
}

#[tokio::test]
async fn a_client_has_its_password_for_http_too() {
    // The example of RFC 7617, section 2.
    let header = client("SCRAM-SHA-256", "Aladdin", "open sesame").authorization().await;
    assert_eq!(header.unwrap(), "Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==");
}
