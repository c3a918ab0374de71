use base64::prelude::{BASE64_STANDARD, Engine};
use proptest::prelude::*;

use super::*;
use crate::Proof;
use crate::sasl::scram::{Challenged, ScramClient};

// The example of RFC 7677, section 3 (IETF Trust and T. Hansen, 2015).
const FIRST: &[u8] = b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
const CHALLENGE: &[u8] = b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
const PROOF: &[u8] =
    b"c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
const SIGNATURE: &[u8] = b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";

fn of_the_rfc() -> Stored {
    let salt = BASE64_STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
    let stored = Stored::default();
    let credential = Credential::new(Hash::Sha256, "pencil", &salt, 4096);
    stored
        .users
        .lock()
        .insert(("user".to_owned(), Hash::Sha256), credential);
    stored
}

fn client_of_the_rfc() -> (ScramClient, Vec<u8>) {
    ScramClient::new(Hash::Sha256, "user", "pencil", false, "rOprNGfwEbeRWgbNEkqO".to_owned())
}

/// A login as the RFC's user with messages of the caller's making, and a proof that is right for them.
fn converse(header: &str, bare: &str, signed: &str) -> Result<Step, Refusal> {
    let (hash, stored) = (Hash::Sha256, of_the_rfc());
    let (server, challenge) = Challenged::new(&stored, hash, format!("{header}{bare}").as_bytes(), "SERVER")?;
    let conversation = format!("{bare},{},{signed}", String::from_utf8(challenge).unwrap());
    let credential = stored.scram("user", hash).unwrap();
    let key = hash.hmac(&hash.salted_password("pencil", &credential.salt, 4096), b"Client Key");
    let signature = hash.hmac(&credential.stored_key, conversation.as_bytes());
    let proof: Vec<u8> = key.iter().zip(signature).map(|(a, b)| a ^ b).collect();
    let last = format!("{signed},p={}", BASE64_STANDARD.encode(proof));
    server.finish(&stored, last.as_bytes(), NOW_MS)
}

#[test]
fn both_ends_say_what_rfc_7677_says() {
    let stored = of_the_rfc();
    let (server, challenge) = Challenged::new(&stored, Hash::Sha256, FIRST, SERVER_NONCE).unwrap();
    assert_eq!(challenge, CHALLENGE);
    let (reply, login) = (SIGNATURE.to_vec(), Login::new("user", Proof::Password, None));
    assert_eq!(server.finish(&stored, PROOF, NOW_MS), Ok(Step::Done { reply, login }));

    let (mut client, first) = client_of_the_rfc();
    assert_eq!(first, FIRST);
    assert_eq!(client.step(CHALLENGE), Ok(Some(PROOF.to_vec())));
    assert_eq!(client.step(SIGNATURE), Ok(None));
}

#[test]
fn the_ways_of_real_clients_are_taken() {
    for (who, header, bare, signed) in [
        ("Java", "n,,", "n=user,r=abc", "c=biws,r=abcSERVER"),
        (
            "librdkafka before 2.6.1",
            "n,,",
            "n=user,r=abc",
            "c=biws,r=abcabcSERVER",
        ),
        ("a nonce in Base64", "n,,", "n=user,r=a+/b==", "c=biws,r=a+/b==SERVER"),
        (
            "one that names itself",
            "n,a=user,",
            "n=user,r=abc",
            "c=bixhPXVzZXIs,r=abcSERVER",
        ),
        (
            "the same, with the plain header",
            "n,a=user,",
            "n=user,r=abc",
            "c=biws,r=abcSERVER",
        ),
        ("one that could bind", "y,,", "n=user,r=abc", "c=eSws,r=abcSERVER"),
        (
            "extensions",
            "n,,",
            "n=user,r=abc,tokenauth=false,x=y",
            "c=biws,r=abcSERVER,z=1",
        ),
    ] {
        assert!(matches!(converse(header, bare, signed), Ok(Step::Done { .. })), "{who}");
    }
}

#[test]
fn a_right_proof_does_not_mend_wrong_messages() {
    for (reason, header, bare, signed) in [
        ("nonce", "n,,", "n=user,r=abc", "c=biws,r=abcOTHER"),
        ("nonce", "n,,", "n=user,r=abc", "c=biws,r=abc"),
        ("nonce", "n,,", "n=user,r=abc", "c=biws,r=xabcSERVER"),
        ("header", "n,,", "n=user,r=abc", "c=eSws,r=abcSERVER"),
        ("another user", "n,a=admin,", "n=user,r=abc", "c=biws,r=abcSERVER"),
        ("first message", "p=tls-unique,,", "n=user,r=abc", "c=biws,r=abcSERVER"),
        ("first message", "n,,", "m=must,n=user,r=abc", "c=biws,r=abcSERVER"),
        ("first message", "n,,", "n=us=er,r=abc", "c=biws,r=abcSERVER"),
        ("first message", "n,,", "n=user,r=", "c=biws,r=SERVER"),
        (
            "delegation token",
            "n,,",
            "n=user,r=abc,tokenauth=true",
            "c=biws,r=abcSERVER",
        ),
    ] {
        let refusal = converse(header, bare, signed).unwrap_err();
        assert!(refusal.reason.contains(reason), "{header}{bare} {signed}: {refusal:?}");
    }
}

#[test]
fn a_recorded_login_does_not_work_again() {
    let mut exchange = server("", &Arc::new(of_the_rfc())).begin("SCRAM-SHA-256").unwrap();
    assert_ne!(exchange.step(FIRST, NOW_MS), Ok(Step::Challenge(CHALLENGE.to_vec())));
    assert!(exchange.step(PROOF, NOW_MS).unwrap_err().reason.contains("nonce"));
    assert!(
        exchange
            .step(FIRST, NOW_MS)
            .unwrap_err()
            .reason
            .contains("exchange was complete")
    );
}

#[test]
fn a_user_who_is_deleted_during_the_exchange_stays_out() {
    let stored = of_the_rfc();
    let (server, _) = Challenged::new(&stored, Hash::Sha256, FIRST, SERVER_NONCE).unwrap();
    stored.users.lock().clear();
    assert!(server.finish(&stored, PROOF, NOW_MS).is_err());
}

#[test]
fn the_client_does_not_believe_a_false_server() {
    for challenge in [
        "r=otherSERVER,s=c2FsdA==,i=4096",
        "r=rOprNGfwEbeRWgbNEkqO,s=c2FsdA==,i=4096",
        "r=rOprNGfwEbeRWgbNEkqOx,s=c2FsdA==,i=1",
        "r=rOprNGfwEbeRWgbNEkqOx,s=c2FsdA==,i=2000000000",
        "",
    ] {
        assert!(client_of_the_rfc().0.step(challenge.as_bytes()).is_err(), "{challenge}");
    }
    for last in [
        "",
        "v=",
        "e=other-error",
        "v=7rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
    ] {
        let (mut client, _) = client_of_the_rfc();
        client.step(CHALLENGE).unwrap();
        assert!(client.step(last.as_bytes()).is_err(), "{last}");
    }
}

#[tokio::test]
async fn who_does_not_exist_is_answered_as_who_has_a_wrong_password() {
    let stored = Stored::with("a,b=ü", "sécret");
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"] {
        let server = server(mechanism, &stored);
        let login = log_in(&client(mechanism, "a,b=ü", "sécret"), &server).await;
        assert_eq!(login, Ok(Login::new("a,b=ü", Proof::Password, None)));
        let wrong = log_in(&client(mechanism, "a,b=ü", "secret"), &server)
            .await
            .unwrap_err();
        let unknown = log_in(&client(mechanism, "bob\n", "sécret"), &server)
            .await
            .unwrap_err();
        assert_eq!(wrong.told, unknown.told);
        assert_ne!(wrong.reason, unknown.reason);
        assert_eq!(unknown.user.as_deref(), Some("bob\u{fffd}"));
    }
}

#[test]
fn who_does_not_exist_has_a_salt_like_any_other() {
    let stored = Stored::default();
    let credential = Credential::new(Hash::Sha512, "secret", &new_salt(), 8192);
    stored
        .users
        .lock()
        .insert(("alice".to_owned(), Hash::Sha512), credential);
    let challenge = |user: &str| {
        let first = format!("n,,n={user},r=abc");
        let (_, challenge) = Challenged::new(&stored, Hash::Sha512, first.as_bytes(), "SERVER").unwrap();
        String::from_utf8(challenge).unwrap()
    };
    assert_eq!(challenge("bob"), challenge("bob"));
    assert_ne!(challenge("bob"), challenge("eve"));
    assert_eq!(challenge("bob").len(), challenge("alice").len());
    assert!(challenge("bob").ends_with(",i=8192"));
}

#[tokio::test]
async fn a_delegation_token_logs_in_as_its_owner_until_it_expires() {
    let stored = Arc::new(Stored::default());
    let (good, old) = (stored.issue("good", NOW_MS), stored.issue("old", NOW_MS - 1));
    let server = server("", &stored);
    let with = |id: &str, password: &str| {
        let jaas = format!(
            "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{id}\" password=\"{password}\" \
             tokenauth=\"true\";"
        );
        Client::new(&properties(&[("sasl.jaas.config", &jaas)])).unwrap()
    };
    let owner = Ok(Login::new("alice", Proof::DelegationToken, Some(NOW_MS)));
    assert_eq!(log_in(&with("good", &good), &server).await, owner);
    assert_eq!(server.check_password("good", &good, NOW_MS), owner);
    for (id, password) in [("old", &old), ("good", &old), ("none", &good)] {
        assert!(log_in(&with(id, password), &server).await.is_err(), "{id}");
        assert!(server.check_password(id, password, NOW_MS).is_err(), "{id}");
    }
    assert!(log_in(&client("SCRAM-SHA-512", "good", &good), &server).await.is_err());

    // The work for a token that does not exist is done with the empty password.
    let (mut client, first) = ScramClient::new(Hash::Sha256, "none", "", true, "abc".to_owned());
    let (challenged, challenge) = Challenged::new(&*stored, Hash::Sha256, &first, "SERVER").unwrap();
    let proof = client.step(&challenge).unwrap().unwrap();
    assert!(challenged.finish(&*stored, &proof, NOW_MS).is_err());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn no_changed_byte_of_a_proof_gets_in(at in 0..PROOF.len(), by in 1..=255_u8, cut: bool) {
        let stored = of_the_rfc();
        let mut proof = PROOF.to_vec();
        proof[at] ^= by;
        proof.truncate(if cut { at } else { PROOF.len() });
        let (server, _) = Challenged::new(&stored, Hash::Sha256, FIRST, SERVER_NONCE).unwrap();
        prop_assert!(server.finish(&stored, &proof, NOW_MS).is_err());
    }

    #[test]
    fn no_first_message_gets_in_or_panics(message in "[nyp],(a=)?[=23CDé]{0,3},n=[=23CDé\\x00]{0,6},r=[a,=é]{0,6}") {
        let mut exchange = server("", &Arc::default()).begin("SCRAM-SHA-512").unwrap();
        let is_in = matches!(exchange.step(message.as_bytes(), NOW_MS), Ok(Step::Done { .. }));
        prop_assert!(!is_in);
    }
}
