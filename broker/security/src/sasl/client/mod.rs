//! A client's side of SASL, with the property names of Kafka's Java client, and librdkafka's for name and password.

mod extensions;
mod tokens;

use std::fmt;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use zeroize::Zeroizing;

use super::jaas::{JAAS, Jaas};
use super::mechanism::check_class;
use super::scram::{ScramClient, new_nonce};
use super::{Hash, Mechanism, SaslError, bearer, plain};
use crate::Properties;
use tokens::Tokens;

const MECHANISM: &str = "sasl.mechanism";

/// What a client logs in with. Clones share the token that was got last.
#[derive(Clone)]
pub struct Client {
    mechanism: Mechanism,
    secret: Arc<Secret>,
}

enum Secret {
    Password {
        user: String,
        password: Zeroizing<String>,
        is_token: bool,
    },
    Bearer(Box<Tokens>),
}

impl Client {
    /// Of a client's settings. Without `sasl.mechanism` the login module says which it is; SCRAM is then SCRAM-SHA-512.
    pub fn new(properties: &Properties) -> Result<Self, SaslError> {
        for (name, class) in [
            ("sasl.login.callback.handler.class", "OAuthBearerLoginCallbackHandler"),
            ("sasl.login.class", "DefaultLogin"),
            ("sasl.client.callback.handler.class", "SaslClientCallbackHandler"),
        ] {
            check_class(properties, name, &[class])?;
        }
        let jaas = Jaas::of(properties)?;
        let mechanism = match properties.get(MECHANISM).or(properties.get("sasl.mechanisms")) {
            Some(name) => Mechanism::named(MECHANISM, name)?,
            None => jaas.mechanism.unwrap_or(Mechanism::Scram(Hash::Sha512)),
        };
        let secret = Arc::new(match mechanism {
            Mechanism::Bearer => Secret::Bearer(Box::new(Tokens::new(properties, &jaas)?)),
            _ => password(properties, &jaas)?,
        });
        Ok(Client { mechanism, secret })
    }

    /// The name for SaslHandshake.
    pub fn mechanism(&self) -> &'static str {
        self.mechanism.name()
    }

    /// Begins a login, and gives the first message. With OAUTHBEARER it may have to get a token.
    pub async fn begin(&self) -> Result<(ClientExchange, Vec<u8>), SaslError> {
        let (scram, first) = match (&*self.secret, self.mechanism) {
            (Secret::Bearer(tokens), _) => (None, bearer::message(&tokens.get().await?, &tokens.extensions)),
            (
                Secret::Password {
                    user,
                    password,
                    is_token,
                },
                Mechanism::Scram(hash),
            ) => {
                let (scram, first) = ScramClient::new(hash, user, password, *is_token, new_nonce());
                (Some(scram), first)
            }
            (Secret::Password { user, password, .. }, _) => (None, plain::message(user, password)),
        };
        Ok((ClientExchange(scram), first))
    }

    /// The same credentials as the value of HTTP's header `Authorization`. A password is in it as it is, also with SCRAM.
    pub async fn authorization(&self) -> Result<String, SaslError> {
        match &*self.secret {
            Secret::Bearer(tokens) => Ok(format!("Bearer {}", *tokens.get().await?)),
            Secret::Password { user, password, .. } => Ok(basic(user, password)),
        }
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Client").field(&self.mechanism()).finish()
    }
}

/// One login of a client whose first message is sent.
pub struct ClientExchange(Option<ScramClient>);

impl ClientExchange {
    /// Takes the server's answer, and gives the next message; `None` when the client is in. May compute for milliseconds.
    pub fn step(&mut self, answer: &[u8]) -> Result<Option<Vec<u8>>, SaslError> {
        match &mut self.0 {
            Some(scram) => scram.step(answer),
            None if answer.is_empty() => Ok(None),
            // How Kafka refuses a bearer token.
            None => Err(SaslError::Server(
                "the server rejected the credentials; see its log for the reason",
            )),
        }
    }
}

impl fmt::Debug for ClientExchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientExchange").finish_non_exhaustive()
    }
}

fn password(properties: &Properties, jaas: &Jaas) -> Result<Secret, SaslError> {
    let given = |option: &str| {
        let value = jaas
            .options
            .exact(option)
            .or(properties.exact(&format!("sasl.{option}")));
        value.filter(|it| !it.is_empty()).map(str::to_owned).ok_or_else(|| {
            let problem = format!(
                "has no {option}: use org.apache.kafka.common.security.scram.ScramLoginModule required username=\"NAME\" \
                 password=\"PASSWORD\"; or set sasl.username and sasl.password"
            );
            SaslError::setting(JAAS, problem)
        })
    };
    Ok(Secret::Password {
        user: given("username")?,
        password: Zeroizing::new(given("password")?),
        is_token: jaas.options.is_true("tokenauth"),
    })
}

fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")))
}
