//! A client's bearer tokens: read from a file for each login, or got by client credentials (RFC 6749, section 4.4) and kept for most
//! of their life.

use std::time::{Duration, Instant};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::sync::Mutex;
use zeroize::Zeroizing;

use super::basic;
use crate::Properties;
use crate::sasl::SaslError;
use crate::sasl::endpoint::{Endpoint, Form};
use crate::sasl::jaas::Jaas;
use crate::sasl::mechanism::check_class;

const WHAT: &str = "a token";
const ENDPOINT: &str = "sasl.oauthbearer.token.endpoint.url";
const CLIENT_ID: &str = "sasl.oauthbearer.client.credentials.client.id";
const CLIENT_SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";
const RETRIEVERS: [&str; 3] = [
    "DefaultJwtRetriever",
    "ClientCredentialsJwtRetriever",
    "FileJwtRetriever",
];

/// No token is kept for longer, whatever the provider says.
const MAX_KEPT: Duration = Duration::from_secs(3600);
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'*');

pub(super) struct Tokens {
    endpoint: Endpoint,
    /// What the provider is asked with; a file is not.
    authorization: Option<Zeroizing<String>>,
    scope: Option<String>,
    pub(super) extensions: Vec<(String, String)>,
    /// Locked while a token is got, so that many connections ask once.
    kept: Mutex<Option<(Zeroizing<String>, Instant)>>,
}

impl Tokens {
    pub(super) fn new(properties: &Properties, jaas: &Jaas) -> Result<Self, SaslError> {
        check_class(properties, "sasl.oauthbearer.jwt.retriever.class", &RETRIEVERS)?;
        let endpoint = Endpoint::of(properties, ENDPOINT, jaas)?.ok_or_else(|| {
            let problem =
                "is not set: use the identity provider's URL (https://HOST/PATH), or a token file (file:/PATH)";
            SaslError::setting(ENDPOINT, problem)
        })?;
        let setting = |name: &str, option: &str| properties.get(name).or(jaas.options.get(option));
        let encodes = properties.is_true("sasl.oauthbearer.header.urlencode");
        let credential = |name: &str, option: &str, librdkafkas: &str| {
            let missing = || SaslError::setting(name, "is not set, but the identity provider requires it");
            let value = setting(name, option)
                .or(properties.get(librdkafkas))
                .ok_or_else(missing)?;
            Ok::<_, SaslError>(Zeroizing::new(if encodes { encode(value) } else { value.to_owned() }))
        };
        let mut authorization = None;
        if !endpoint.is_file() {
            let id = credential(CLIENT_ID, "clientId", "sasl.oauthbearer.client.id")?;
            let secret = credential(CLIENT_SECRET, "clientSecret", "sasl.oauthbearer.client.secret")?;
            authorization = Some(Zeroizing::new(basic(&id, &secret)));
        }
        let extensions = jaas
            .behind("extension_")
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        Ok(Tokens {
            endpoint,
            authorization,
            scope: setting("sasl.oauthbearer.scope", "scope").map(encode),
            extensions: extensions.collect(),
            kept: Mutex::new(None),
        })
    }

    pub(super) async fn get(&self) -> Result<Zeroizing<String>, SaslError> {
        let Some(authorization) = &self.authorization else {
            let bytes = Zeroizing::new(self.endpoint.ask(WHAT, None).await?);
            return self.token(str::from_utf8(&bytes).ok());
        };
        let mut kept = self.kept.lock().await;
        let asked = Instant::now();
        if let Some((token, _)) = kept.as_ref().filter(|(_, until)| asked < *until) {
            return Ok(token.clone());
        }
        let scope = self.scope.as_ref().map(|scope| format!("&scope={scope}"));
        let form = Form {
            authorization: authorization.to_string(),
            body: format!("grant_type=client_credentials{}", scope.unwrap_or_default()),
        };
        let answer = Zeroizing::new(self.endpoint.ask(WHAT, Some(form)).await?);
        let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
        let token = self.token(answer["access_token"].as_str())?;
        let life = Duration::from_secs(answer["expires_in"].as_u64().unwrap_or(0));
        *kept = Some((token.clone(), asked + (life / 5 * 4).min(MAX_KEPT)));
        Ok(token)
    }

    fn token(&self, found: Option<&str>) -> Result<Zeroizing<String>, SaslError> {
        let is_token = |text: &&str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic());
        let token = found.map(str::trim).filter(is_token);
        let token = token.ok_or_else(|| self.endpoint.failed(WHAT, "the response or file contains no token"))?;
        Ok(Zeroizing::new(token.to_owned()))
    }
}

fn encode(text: &str) -> String {
    utf8_percent_encode(text, ENCODED).to_string()
}
