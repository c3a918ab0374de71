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
use tokens::TokenSource;

const MECHANISM: &str = "sasl.mechanism";

/// A client's SASL mechanism and credentials. Clones share the cached token.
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
    Bearer(Box<TokenSource>),
}

impl Client {
    /// Reads a client's SASL settings. Without `sasl.mechanism`, the login module selects the mechanism, with
    /// SCRAM-SHA-512 for SCRAM.
    pub fn new(properties: &Properties) -> Result<Self, SaslError> {
        for (name, class) in [
            ("sasl.login.callback.handler.class", "OAuthBearerLoginCallbackHandler"),
            ("sasl.login.class", "DefaultLogin"),
            ("sasl.client.callback.handler.class", "SaslClientCallbackHandler"),
        ] {
            check_class(properties, name, &[class])?;
        }
        let jaas = Jaas::from_properties(properties)?;
        let mechanism = match properties.get(MECHANISM).or(properties.get("sasl.mechanisms")) {
            Some(name) => Mechanism::parse(MECHANISM, name)?,
            None => jaas.mechanism.unwrap_or(Mechanism::Scram(Hash::Sha512)),
        };
        let secret = Arc::new(match mechanism {
            Mechanism::Bearer => Secret::Bearer(Box::new(TokenSource::new(properties, &jaas)?)),
            _ => read_password_secret(properties, &jaas)?,
        });
        Ok(Client { mechanism, secret })
    }

    /// The name for SaslHandshake.
    pub fn mechanism(&self) -> &'static str {
        self.mechanism.name()
    }

    /// Starts an exchange and returns the first message. OAUTHBEARER may have to fetch a token.
    pub async fn begin(&self) -> Result<(ClientExchange, Vec<u8>), SaslError> {
        let (scram, first) = match (&*self.secret, self.mechanism) {
            (Secret::Bearer(tokens), _) => (
                None,
                bearer::encode_initial_response(&tokens.get().await?, &tokens.extensions),
            ),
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
            (Secret::Password { user, password, .. }, _) => (None, plain::encode_message(user, password)),
        };
        Ok((ClientExchange(scram), first))
    }

    /// The credentials as an HTTP `Authorization` header. It contains the plain password, even with SCRAM.
    pub async fn authorization(&self) -> Result<String, SaslError> {
        match &*self.secret {
            Secret::Bearer(tokens) => Ok(format!("Bearer {}", *tokens.get().await?)),
            Secret::Password { user, password, .. } => Ok(basic_auth_header(user, password)),
        }
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Client").field(&self.mechanism()).finish()
    }
}

/// The client's state in a SASL exchange, after its first message.
pub struct ClientExchange(Option<ScramClient>);

impl ClientExchange {
    /// Processes the server's reply and returns the next message, or `None` on success. May use milliseconds of CPU.
    pub fn step(&mut self, reply: &[u8]) -> Result<Option<Vec<u8>>, SaslError> {
        match &mut self.0 {
            Some(scram) => scram.step(reply),
            None if reply.is_empty() => Ok(None),
            // Kafka rejects a bearer token with a non-empty challenge.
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

fn read_password_secret(properties: &Properties, jaas: &Jaas) -> Result<Secret, SaslError> {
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
            SaslError::invalid_setting(JAAS, problem)
        })
    };
    Ok(Secret::Password {
        user: given("username")?,
        password: Zeroizing::new(given("password")?),
        is_token: jaas.options.is_true("tokenauth"),
    })
}

fn basic_auth_header(user: &str, password: &str) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")))
}
