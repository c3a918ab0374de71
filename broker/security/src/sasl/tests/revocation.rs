//! A login ends with the credential that verified it.

use super::*;

#[tokio::test]
async fn password_login_ends_with_its_credential_unless_it_sent_the_new_one() {
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"] {
        let stored = TestStore::with("alice", "one");
        let server = server(mechanism, &stored);
        let holds = |login: &Login| server.revocation(login, || NOW_MS).is_none();
        let other = log_in(&client(mechanism, "alice", "one"), &server).await.unwrap();
        stored.set("bob", "one");
        assert!(holds(&other), "{mechanism}");

        let mut changer = other.clone();
        stored.set("alice", "two");
        for hash in Hash::ALL {
            changer.add_credential(hash, stored.scram("alice", hash).unwrap().stored_key);
        }
        assert!(holds(&changer) && !holds(&other), "{mechanism}");
        stored.users.lock().clear();
        assert!(!holds(&changer), "{mechanism}");
    }
}

#[test]
fn configured_password_holds_across_new_settings_that_keep_it() {
    let with = |password: &str| {
        let jaas =
            format!("org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"{password}\";");
        let settings = properties(&[("sasl.enabled.mechanisms", "PLAIN"), ("sasl.jaas.config", &jaas)]);
        Server::new(&settings, Arc::new(TestStore::default())).unwrap()
    };
    let login = with("one").check_password("alice", "one", NOW_MS).unwrap();
    assert_eq!(with("one").revocation(&login, || NOW_MS), None);
    assert!(with("two").revocation(&login, || NOW_MS).is_some());
}

#[test]
fn delegation_token_login_ends_when_the_token_is_shortened_or_removed() {
    let stored = Arc::new(TestStore::default());
    let (server, password) = (server("SCRAM-SHA-256", &stored), stored.issue("id", NOW_MS + 1000));
    let login = server.check_password("id", &password, NOW_MS).unwrap();
    assert_eq!(server.revocation(&login, || NOW_MS), None);
    stored.issue("id", NOW_MS - 1);
    assert!(server.revocation(&login, || NOW_MS).is_some());
    stored.tokens.lock().clear();
    assert!(server.revocation(&login, || 0).is_some());
}
