//! A client's bearer tokens: read from a file at each login, or fetched with the client credentials grant (RFC 6749,
//! section 4.4) and cached for most of their lifetime.

use std::time::{Duration, Instant};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::sleep;
use zeroize::Zeroizing;

use super::{basic_auth_header, extensions};
use crate::Properties;
use crate::sasl::SaslError;
use crate::sasl::endpoint::{Endpoint, FormPost, Timeouts};
use crate::sasl::jaas::Jaas;
use crate::sasl::mechanism::{check_class, parse_number_setting};

const RESOURCE_DESCRIPTION: &str = "a token";
const ENDPOINT: &str = "sasl.oauthbearer.token.endpoint.url";
const CLIENT_ID: &str = "sasl.oauthbearer.client.credentials.client.id";
const CLIENT_SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";
const SUPPORTED_RETRIEVER_CLASSES: [&str; 3] = [
    "DefaultJwtRetriever",
    "ClientCredentialsJwtRetriever",
    "FileJwtRetriever",
];

/// Applies regardless of the token's `expires_in`.
const MAX_CACHE_TIME: Duration = Duration::from_secs(3600);
const MIN_BACKOFF: Duration = Duration::from_millis(10);
const FORM_ENCODE_SET: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'*');

pub(super) struct TokenSource {
    endpoint: Endpoint,
    /// The `Authorization` header for the provider; `None` for a token file.
    authorization: Option<Zeroizing<String>>,
    scope: Option<String>,
    pub(super) extensions: Vec<(String, String)>,
    /// The wait after the first failed request. It doubles with each attempt.
    first_backoff: Duration,
    /// No attempt starts later than this after the first.
    retry_period: Duration,
    /// Locked during a fetch, so that concurrent logins share one request.
    last: Mutex<Option<TokenFetchResult>>,
}

enum TokenFetchResult {
    Token {
        token: Zeroizing<String>,
        until: Instant,
    },
    /// Logins that waited for the failed attempts share their error, instead of retrying one after another.
    Failure {
        error: SaslError,
        at: Instant,
    },
}

impl TokenSource {
    pub(super) fn new(properties: &Properties, jaas: &Jaas) -> Result<Self, SaslError> {
        check_class(
            properties,
            "sasl.oauthbearer.jwt.retriever.class",
            &SUPPORTED_RETRIEVER_CLASSES,
        )?;
        let millis = |name, default: u32| {
            parse_number_setting(properties, name, default).map(|it| Duration::from_millis(it.into()))
        };
        // As in Java, 0 is the same as not set.
        let timeout = |name| millis(name, 0).map(|it| Some(it).filter(|it| !it.is_zero()));
        let timeouts = Timeouts {
            connect: timeout("sasl.login.connect.timeout.ms")?,
            read: timeout("sasl.login.read.timeout.ms")?,
        };
        let endpoint = Endpoint::from_setting(properties, ENDPOINT, jaas, timeouts)?.ok_or_else(|| {
            let problem =
                "is not set: use the identity provider's URL (https://HOST/PATH), or a token file (file:/PATH)";
            SaslError::invalid_setting(ENDPOINT, problem)
        })?;
        let setting = |name: &str, option: &str| properties.get(name).or(jaas.options.get(option));
        let encodes = properties.is_true("sasl.oauthbearer.header.urlencode");
        let credential = |name: &str, option: &str, alias: &str| {
            let missing = || SaslError::invalid_setting(name, "is not set, but the identity provider requires it");
            let value = setting(name, option).or(properties.get(alias)).ok_or_else(missing)?;
            Ok::<_, SaslError>(Zeroizing::new(if encodes {
                form_encode(value)
            } else {
                value.to_owned()
            }))
        };
        let mut authorization = None;
        if !endpoint.is_file() {
            let id = credential(CLIENT_ID, "clientId", "sasl.oauthbearer.client.id")?;
            let secret = credential(CLIENT_SECRET, "clientSecret", "sasl.oauthbearer.client.secret")?;
            authorization = Some(Zeroizing::new(basic_auth_header(&id, &secret)));
        }
        Ok(TokenSource {
            endpoint,
            authorization,
            scope: setting("sasl.oauthbearer.scope", "scope").map(form_encode),
            extensions: extensions::read(properties, jaas)?,
            first_backoff: millis("sasl.login.retry.backoff.ms", 100)?.max(MIN_BACKOFF),
            retry_period: millis("sasl.login.retry.backoff.max.ms", 10_000)?,
            last: Mutex::new(None),
        })
    }

    pub(super) async fn get(&self) -> Result<Zeroizing<String>, SaslError> {
        let Some(authorization) = &self.authorization else {
            let bytes = Zeroizing::new(self.endpoint.fetch(RESOURCE_DESCRIPTION, None).await?);
            return self.require_token(str::from_utf8(&bytes).ok());
        };
        let arrived = Instant::now();
        let mut last = self.last.lock().await;
        match &*last {
            Some(TokenFetchResult::Token { token, until }) if Instant::now() < *until => return Ok(token.clone()),
            Some(TokenFetchResult::Failure { error, at }) if arrived < *at => return Err(error.clone()),
            _ => {}
        }
        let fetched = self.fetch(authorization).await;
        *last = Some(match fetched.clone() {
            Ok((token, until)) => TokenFetchResult::Token { token, until },
            Err(error) => TokenFetchResult::Failure {
                error,
                at: Instant::now(),
            },
        });
        fetched.map(|(token, _)| token)
    }

    /// Returns a new token and the time at which to refresh it.
    async fn fetch(&self, authorization: &str) -> Result<(Zeroizing<String>, Instant), SaslError> {
        let started = Instant::now();
        let scope = self.scope.as_ref().map(|scope| format!("&scope={scope}"));
        let form = FormPost {
            authorization: authorization.to_owned(),
            body: format!("grant_type=client_credentials{}", scope.unwrap_or_default()),
        };
        let response = Zeroizing::new(self.post_with_retries(form).await?);
        let response: Value = serde_json::from_slice(&response).unwrap_or_default();
        let token = self.require_token(response["access_token"].as_str())?;
        let lifetime = Duration::from_secs(response["expires_in"].as_u64().unwrap_or(0));
        Ok((token, started + (lifetime / 5 * 4).min(MAX_CACHE_TIME)))
    }

    async fn post_with_retries(&self, form: FormPost) -> Result<Vec<u8>, SaslError> {
        let (began, mut backoff) = (Instant::now(), self.first_backoff);
        loop {
            match self.endpoint.try_fetch(Some(form.clone())).await {
                Ok(response) => return Ok(response),
                Err(failure) if failure.is_transient && began.elapsed() + backoff < self.retry_period => {
                    tracing::debug!(
                        "{}; retrying in {backoff:?}",
                        self.endpoint.error(RESOURCE_DESCRIPTION, failure.problem)
                    );
                }
                Err(failure) => return Err(self.endpoint.error(RESOURCE_DESCRIPTION, failure.problem)),
            }
            sleep(backoff).await;
            backoff *= 2;
        }
    }

    fn require_token(&self, found: Option<&str>) -> Result<Zeroizing<String>, SaslError> {
        let is_token = |text: &&str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic());
        let token = found.map(str::trim).filter(is_token);
        let token = token.ok_or_else(|| {
            self.endpoint
                .error(RESOURCE_DESCRIPTION, "the response or file contains no token")
        })?;
        Ok(Zeroizing::new(token.to_owned()))
    }
}

fn form_encode(text: &str) -> String {
    utf8_percent_encode(text, FORM_ENCODE_SET).to_string()
}
