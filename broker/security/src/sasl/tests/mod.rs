//! Shared SASL test fixtures: an in-memory credential store and login helpers.

mod bearer;
mod jaas_file;
mod passwords;
mod provider;
mod revocation;
mod scram;
mod settings;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::*;
use crate::{Proof, Properties};

const NOW_MS: i64 = 1_800_000_000_000;

#[derive(Default)]
struct TestStore {
    users: Mutex<BTreeMap<(String, Hash), Credential>>,
    tokens: Mutex<BTreeMap<String, DelegationToken>>,
}

impl TestStore {
    fn with(user: &str, password: &str) -> Arc<Self> {
        let stored = Arc::new(TestStore::default());
        stored.set(user, password);
        stored
    }

    fn set(&self, user: &str, password: &str) {
        for hash in Hash::ALL {
            let credential = Credential::new(hash, password, &new_salt(), USUAL_ITERATIONS);
            self.users.lock().insert((user.to_owned(), hash), credential);
        }
    }

    /// Creates a delegation token for alice and returns its password.
    fn issue(&self, id: &str, expires_ms: i64) -> String {
        let token = DelegationToken {
            owner: "alice".to_owned(),
            hmac: token_hmac("key", id),
            expires_ms,
        };
        let password = token.password().to_string();
        self.tokens.lock().insert(id.to_owned(), token);
        password
    }
}

impl Credentials for TestStore {
    fn scram(&self, user: &str, hash: Hash) -> Option<Credential> {
        self.users.lock().get(&(user.to_owned(), hash)).cloned()
    }

    fn usual_iterations(&self, hash: Hash) -> Option<u32> {
        let users = self.users.lock();
        users.iter().find(|(key, _)| key.1 == hash).map(|(_, it)| it.iterations)
    }

    fn delegation_token(&self, id: &str) -> Option<DelegationToken> {
        self.tokens.lock().get(id).cloned()
    }

    fn decoy_seed(&self) -> Vec<u8> {
        b"seed".to_vec()
    }
}

fn properties(pairs: &[(&str, &str)]) -> Properties {
    pairs.iter().copied().collect()
}

fn server(mechanisms: &str, stored: &Arc<TestStore>) -> Server {
    Server::new(&properties(&[("sasl.enabled.mechanisms", mechanisms)]), stored.clone()).unwrap()
}

fn client(mechanism: &str, user: &str, password: &str) -> Client {
    let settings = [
        ("sasl.mechanism", mechanism),
        ("sasl.username", user),
        ("sasl.password", password),
    ];
    Client::new(&properties(&settings)).unwrap()
}

async fn log_in(client: &Client, server: &Server) -> Result<Login, Refusal> {
    let mut exchange = server.begin(client.mechanism()).unwrap();
    let (mut ours, mut message) = client.begin().await.unwrap();
    loop {
        match exchange.step(&message, NOW_MS)? {
            Step::Challenge(challenge) => message = ours.step(&challenge).unwrap().unwrap(),
            Step::Done { reply, login } => {
                assert_eq!(ours.step(&reply), Ok(None));
                return Ok(login);
            }
        }
    }
}

fn summary(login: Login) -> (String, Proof, Option<i64>) {
    (login.identity.principal.name, login.identity.proof, login.expires_ms)
}

/// Runs a single-message exchange and returns the authenticated user.
fn authenticate(server: &Server, mechanism: &str, message: &[u8]) -> Result<String, Refusal> {
    match server.begin(mechanism).unwrap().step(message, NOW_MS)? {
        Step::Done { login, .. } => Ok(login.identity.principal.name),
        Step::Challenge(_) => panic!("one message is enough"),
    }
}
