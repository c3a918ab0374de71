use base64::prelude::{BASE64_STANDARD, Engine};
use proptest::prelude::*;

use super::*;
use crate::Proof;
use crate::sasl::scram::{ScramClient, ScramServer};

// The example of RFC 7677, section 3 (IETF Trust and T. Hansen, 2015).
const FIRST: &[u8] = b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
const CHALLENGE: &[u8] = b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
const PROOF: &[u8] =
    b"c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
const SIGNATURE: &[u8] = b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";

fn rfc_store() -> TestStore {
    let salt = BASE64_STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
    let stored = TestStore::default();
    let credential = Credential::new(Hash::Sha256, "pencil", &salt, 4096);
    stored
        .users
        .lock()
        .insert(("user".to_owned(), Hash::Sha256), credential);
    stored
}

fn rfc_client() -> (ScramClient, Vec<u8>) {
    ScramClient::new(Hash::Sha256, "user", "pencil", false, "rOprNGfwEbeRWgbNEkqO".to_owned())
}

/// Logs in as the RFC's user with custom messages and a proof that is valid for them.
fn run_exchange(header: &str, bare: &str, signed: &str) -> Result<Step, Refusal> {
    let (hash, stored) = (Hash::Sha256, rfc_store());
    let (server, challenge) = ScramServer::new(&stored, hash, format!("{header}{bare}").as_bytes(), "SERVER")?;
    let conversation = format!("{bare},{},{signed}", String::from_utf8(challenge).unwrap());
    let credential = stored.scram("user", hash).unwrap();
    let key = hash.hmac(&hash.salted_password("pencil", &credential.salt, 4096), b"Client Key");
    let signature = hash.hmac(&credential.stored_key, conversation.as_bytes());
    let proof: Vec<u8> = key.iter().zip(signature).map(|(a, b)| a ^ b).collect();
    let last = format!("{signed},p={}", BASE64_STANDARD.encode(proof));
    server.finish(&stored, last.as_bytes(), NOW_MS)
}

#[test]
fn client_and_server_match_rfc_7677_example() {
    let stored = rfc_store();
    let (server, challenge) = ScramServer::new(&stored, Hash::Sha256, FIRST, SERVER_NONCE).unwrap();
    assert_eq!(challenge, CHALLENGE);
    let Ok(Step::Done { reply, login }) = server.finish(&stored, PROOF, NOW_MS) else {
        panic!("the proof is rejected");
    };
    assert_eq!(reply, SIGNATURE);
    assert_eq!(summary(login), ("user".into(), Proof::Password, None));

    let (mut client, first) = rfc_client();
    assert_eq!(first, FIRST);
    assert_eq!(client.step(CHALLENGE), Ok(Some(PROOF.to_vec())));
    assert_eq!(client.step(SIGNATURE), Ok(None));
}

#[test]
fn accepts_message_variants_of_real_clients() {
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
        assert!(
            matches!(run_exchange(header, bare, signed), Ok(Step::Done { .. })),
            "{who}"
        );
    }
}

#[test]
fn rejects_invalid_messages_despite_valid_proof() {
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
        let refusal = run_exchange(header, bare, signed).unwrap_err();
        assert!(refusal.reason.contains(reason), "{header}{bare} {signed}: {refusal:?}");
    }
}

#[test]
fn rejects_replayed_exchange() {
    let mut exchange = server("", &Arc::new(rfc_store())).begin("SCRAM-SHA-256").unwrap();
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
fn rejects_user_deleted_during_exchange() {
    let stored = rfc_store();
    let (server, _) = ScramServer::new(&stored, Hash::Sha256, FIRST, SERVER_NONCE).unwrap();
    stored.users.lock().clear();
    assert!(server.finish(&stored, PROOF, NOW_MS).is_err());
}

#[test]
fn client_rejects_bad_challenge_or_server_signature() {
    for challenge in [
        "r=otherSERVER,s=c2FsdA==,i=4096",
        "r=rOprNGfwEbeRWgbNEkqO,s=c2FsdA==,i=4096",
        "r=rOprNGfwEbeRWgbNEkqOx,s=c2FsdA==,i=1",
        "r=rOprNGfwEbeRWgbNEkqOx,s=c2FsdA==,i=2000000000",
        "",
    ] {
        assert!(rfc_client().0.step(challenge.as_bytes()).is_err(), "{challenge}");
    }
    for last in [
        "",
        "v=",
        "e=other-error",
        "v=7rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
    ] {
        let (mut client, _) = rfc_client();
        client.step(CHALLENGE).unwrap();
        assert!(client.step(last.as_bytes()).is_err(), "{last}");
    }
}

#[tokio::test]
async fn unknown_user_and_wrong_password_get_same_error() {
    let stored = TestStore::with("a,b=ü", "sécret");
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"] {
        let server = server(mechanism, &stored);
        let login = log_in(&client(mechanism, "a,b=ü", "sécret"), &server).await;
        assert_eq!(login.map(summary), Ok(("a,b=ü".into(), Proof::Password, None)));
        let wrong = log_in(&client(mechanism, "a,b=ü", "secret"), &server)
            .await
            .unwrap_err();
        let unknown = log_in(&client(mechanism, "bob\n", "sécret"), &server)
            .await
            .unwrap_err();
        assert_eq!(wrong.client_message, unknown.client_message);
        assert_ne!(wrong.reason, unknown.reason);
        assert_eq!(unknown.user.as_deref(), Some("bob\u{fffd}"));
    }
}

#[test]
fn unknown_user_gets_stable_realistic_salt() {
    let stored = TestStore::default();
    let credential = Credential::new(Hash::Sha512, "secret", &new_salt(), 8192);
    stored
        .users
        .lock()
        .insert(("alice".to_owned(), Hash::Sha512), credential);
    let challenge = |user: &str| {
        let first = format!("n,,n={user},r=abc");
        let (_, challenge) = ScramServer::new(&stored, Hash::Sha512, first.as_bytes(), "SERVER").unwrap();
        String::from_utf8(challenge).unwrap()
    };
    assert_eq!(challenge("bob"), challenge("bob"));
    assert_ne!(challenge("bob"), challenge("eve"));
    assert_eq!(challenge("bob").len(), challenge("alice").len());
    assert!(challenge("bob").ends_with(",i=8192"));
}

#[tokio::test]
async fn a_delegation_token_logs_in_as_its_owner_until_it_expires() {
    let stored = Arc::new(TestStore::default());
    let (good, old) = (stored.issue("good", NOW_MS), stored.issue("old", NOW_MS - 1));
    let server = server("", &stored);
    let with = |id: &str, password: &str| {
        let jaas = format!(
            "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{id}\" password=\"{password}\" \
             tokenauth=\"true\";"
        );
        Client::new(&properties(&[("sasl.jaas.config", &jaas)])).unwrap()
    };
    let owner = Ok(("alice".to_owned(), Proof::DelegationToken, Some(NOW_MS)));
    assert_eq!(log_in(&with("good", &good), &server).await.map(summary), owner);
    assert_eq!(server.check_password("good", &good, NOW_MS).map(summary), owner);
    for (id, password) in [("old", &old), ("good", &old), ("none", &good)] {
        assert!(log_in(&with(id, password), &server).await.is_err(), "{id}");
        assert!(server.check_password(id, password, NOW_MS).is_err(), "{id}");
    }
    assert!(log_in(&client("SCRAM-SHA-512", "good", &good), &server).await.is_err());

    // An unknown token is checked against the empty password, which must not log in.
    let (mut client, first) = ScramClient::new(Hash::Sha256, "none", "", true, "abc".to_owned());
    let (challenged, challenge) = ScramServer::new(&*stored, Hash::Sha256, &first, "SERVER").unwrap();
    let proof = client.step(&challenge).unwrap().unwrap();
    assert!(challenged.finish(&*stored, &proof, NOW_MS).is_err());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn rejects_tampered_proof(at in 0..PROOF.len(), by in 1..=255_u8, cut: bool) {
        let stored = rfc_store();
        let mut proof = PROOF.to_vec();
        proof[at] ^= by;
        proof.truncate(if cut { at } else { PROOF.len() });
        let (server, _) = ScramServer::new(&stored, Hash::Sha256, FIRST, SERVER_NONCE).unwrap();
        prop_assert!(server.finish(&stored, &proof, NOW_MS).is_err());
    }

    #[test]
    fn first_message_never_authenticates_or_panics(message in "[nyp],(a=)?[=23CDé]{0,3},n=[=23CDé\\x00]{0,6},r=[a,=é]{0,6}") {
        let mut exchange = server("", &Arc::default()).begin("SCRAM-SHA-512").unwrap();
        let is_in = matches!(exchange.step(message.as_bytes(), NOW_MS), Ok(Step::Done { .. }));
        prop_assert!(!is_in);
    }
}
