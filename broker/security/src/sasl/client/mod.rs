//! A client's side of SASL, with the property names of Kafka's Java client, and librdkafka's for name and password.

mod extensions;
mod tokens;

use std::fmt;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use zeroize::Zeroizing;

use super::jaas::{JAAS, Jaas};
use super::kerberos::{self, Initiator, KerberosClient, Transport};
use super::mechanism::check_class;
use super::scram::{ScramClient, new_nonce};
use super::{Hash, Mechanism, SaslError, bearer, plain};
use crate::Properties;
use tokens::TokenSource;

const MECHANISM: &str = "sasl.mechanism";

/// A client's SASL mechanism and credentials. Clones share the cached token.
#[derive(Clone)]
pub struct Client {
    secret: Arc<Secret>,
    /// The broker's host, which is part of its Kerberos principal.
    host: Option<Arc<str>>,
}

enum Secret {
    Password {
        mechanism: Mechanism,
        user: String,
        password: Zeroizing<String>,
        is_token: bool,
    },
    Bearer(Box<TokenSource>),
    Kerberos(Arc<Initiator>),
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
        let name = properties.get(MECHANISM).or(properties.get("sasl.mechanisms"));
        let secret = if name.map_or(jaas.is_kerberos, kerberos::is_name) {
            Secret::Kerberos(Arc::new(Initiator::new(properties, &jaas)?))
        } else {
            let named = name.map(|name| Mechanism::parse(MECHANISM, name)).transpose()?;
            match named.or(jaas.mechanism).unwrap_or(Mechanism::Scram(Hash::Sha512)) {
                Mechanism::Bearer => Secret::Bearer(Box::new(TokenSource::new(properties, &jaas)?)),
                mechanism => read_password_secret(mechanism, properties, &jaas)?,
            }
        };
        let secret = Arc::new(secret);
        Ok(Client { secret, host: None })
    }

    /// A clone that logs in to the broker on `host`. GSSAPI works only with such a clone.
    pub fn for_host(&self, host: &str) -> Self {
        Client {
            secret: self.secret.clone(),
            host: Some(host.into()),
        }
    }

    /// With GSSAPI, the keytab or ticket cache that logins read. It is empty for the default cache.
    pub fn kerberos_file(&self) -> Option<&str> {
        match &*self.secret {
            Secret::Kerberos(initiator) => Some(initiator.file()),
            _ => None,
        }
    }

    /// The name for SaslHandshake.
    pub fn mechanism(&self) -> &'static str {
        match &*self.secret {
            Secret::Password { mechanism, .. } => mechanism.name(),
            Secret::Bearer(_) => Mechanism::Bearer.name(),
            Secret::Kerberos(_) => kerberos::MECHANISM,
        }
    }

    /// Starts an exchange and returns the first message. OAUTHBEARER may have to fetch a token, and GSSAPI a ticket.
    pub async fn begin(&self) -> Result<(ClientExchange, Vec<u8>), SaslError> {
        let (state, first) = match &*self.secret {
            Secret::Bearer(tokens) => (
                State::SentCredentials,
                bearer::encode_initial_response(&tokens.get().await?, &tokens.extensions),
            ),
            Secret::Password {
                mechanism: Mechanism::Scram(hash),
                user,
                password,
                is_token,
            } => {
                let (scram, first) = ScramClient::new(*hash, user, password, *is_token, new_nonce());
                (State::Scram(scram), first)
            }
            Secret::Password { user, password, .. } => (State::SentCredentials, plain::encode_message(user, password)),
            Secret::Kerberos(initiator) => {
                let (kerberos, first) = initiator.begin(self.host.as_deref(), Transport::Sasl).await?;
                (State::Kerberos(kerberos), first)
            }
        };
        Ok((ClientExchange(state), first))
    }

    /// The credentials as an HTTP `Authorization` header. It contains the plain password, even with SCRAM. With
    /// GSSAPI, it is valid for one request.
    pub async fn authorization(&self) -> Result<String, SaslError> {
        match &*self.secret {
            Secret::Bearer(tokens) => Ok(format!("Bearer {}", *tokens.get().await?)),
            Secret::Password { user, password, .. } => Ok(basic_auth_header(user, password)),
            Secret::Kerberos(initiator) => {
                let (_, token) = initiator.begin(self.host.as_deref(), Transport::Http).await?;
                Ok(format!("Negotiate {}", BASE64_STANDARD.encode(token)))
            }
        }
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Client").field(&self.mechanism()).finish()
    }
}

/// The client's state in a SASL exchange, after its first message.
pub struct ClientExchange(State);

enum State {
    SentCredentials,
    Scram(ScramClient),
    Kerberos(KerberosClient),
}

impl ClientExchange {
    /// Processes the server's reply and returns the next message, or `None` on success. May use milliseconds of CPU.
    pub fn step(&mut self, reply: &[u8]) -> Result<Option<Vec<u8>>, SaslError> {
        match &mut self.0 {
            State::Scram(scram) => scram.step(reply),
            State::Kerberos(kerberos) => kerberos.step(reply),
            State::SentCredentials if reply.is_empty() => Ok(None),
            // Kafka rejects a bearer token with a non-empty challenge.
            State::SentCredentials => Err(SaslError::Server(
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

fn read_password_secret(mechanism: Mechanism, properties: &Properties, jaas: &Jaas) -> Result<Secret, SaslError> {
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
        mechanism,
        user: given("username")?,
        password: Zeroizing::new(given("password")?),
        is_token: jaas.options.is_true("tokenauth"),
    })
}

fn basic_auth_header(user: &str, password: &str) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")))
}
