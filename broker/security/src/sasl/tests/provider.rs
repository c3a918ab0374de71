//! Fetching keys and tokens from a mock identity provider.

use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::time::{Duration, Instant};
use std::{fs, thread};

use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;
use tempfile::NamedTempFile;

use super::bearer::{Signer, bearer_server};
use super::*;
use crate::tls::tests::Authority;

/// A pseudo status that closes the connection without a response.
const HANG_UP: u16 = 0;

#[derive(Default)]
struct Provider {
    /// Status and body.
    response: Mutex<(u16, String)>,
    /// Statuses for the next requests, before `response` applies again.
    failures: Mutex<VecDeque<u16>>,
    requests: Mutex<Vec<String>>,
}

impl Provider {
    /// Returns the provider and its URL.
    fn start(body: String, tls: Option<Arc<ServerConfig>>) -> (Arc<Self>, String) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}/path?secret", listener.local_addr().unwrap());
        let provider = Arc::new(Provider::default());
        *provider.response.lock() = (200, body);
        let serving = provider.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                // Ignore errors: a client that rejects our certificate disconnects.
                let _ = match &tls {
                    Some(tls) => serving.serve(StreamOwned::new(ServerConnection::new(tls.clone()).unwrap(), stream)),
                    None => serving.serve(stream),
                };
            }
        });
        (provider, url)
    }

    fn serve(&self, stream: impl Read + Write) -> Option<()> {
        let (mut stream, mut request) = (BufReader::new(stream), String::new());
        while stream.read_line(&mut request).ok()? > 2 {}
        let length = request.lines().find_map(|line| line.strip_prefix("content-length: "));
        let length = length.map_or(0, |length| length.parse().unwrap());
        stream.by_ref().take(length).read_to_string(&mut request).ok()?;
        self.requests.lock().push(request);
        let (status, body) = match self.failures.lock().pop_front() {
            Some(HANG_UP) => return None,
            Some(status) => (status, String::new()),
            None => self.response.lock().clone(),
        };
        let response = format!(
            "HTTP/1.1 {status} X\r\nlocation: /moved\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.get_mut().write_all(response.as_bytes()).ok()
    }
}

fn spawn_key_refresh(server: &Server) {
    let server = server.clone();
    tokio::spawn(async move { server.keep_fresh().await });
}

fn accepts_signer(server: &Server, signer: &Signer) -> bool {
    server.check_bearer(&signer.token(json!({})), NOW_MS).is_ok()
}

async fn until(mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < Duration::from_secs(60));
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn unknown_key_id_triggers_rate_limited_refresh() {
    let (old, new, unknown) = (Signer::new("old"), Signer::new("new"), Signer::new("stranger"));
    let (provider, url) = Provider::start(old.keys(), None);
    let server = bearer_server(&url, &[]).unwrap();
    spawn_key_refresh(&server);
    assert!(accepts_signer(&server, &old));
    provider.response.lock().1 = new.keys();
    let began = Instant::now();
    until(|| accepts_signer(&server, &new)).await;
    assert!(!accepts_signer(&server, &old));
    for _ in 0..20 {
        assert!(!accepts_signer(&server, &unknown));
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    assert!(provider.requests.lock().len() as u64 <= 2 + began.elapsed().as_secs() / 10);
}

#[tokio::test]
async fn keys_survive_provider_outage_but_not_revocation() {
    let signer = Signer::new("one");
    let (provider, url) = Provider::start(signer.keys(), None);
    let server = bearer_server(&url, &[("sasl.oauthbearer.jwks.endpoint.refresh.ms", "10")]).unwrap();
    *provider.response.lock() = (503, String::new());
    let error = bearer_server(&url, &[]).unwrap_err().to_string();
    assert!(error.ends_with("/path: HTTP 503 Service Unavailable"), "{error}");
    spawn_key_refresh(&server);
    until(|| provider.requests.lock().len() > 4).await;
    assert!(accepts_signer(&server, &signer));
    *provider.response.lock() = (200, r#"{"keys": []}"#.to_owned());
    until(|| !accepts_signer(&server, &signer)).await;
}

#[test]
fn jwks_endpoint_needs_trusted_certificate() {
    let certify = || rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let (ours, other, signer) = (certify(), certify(), Signer::new("one"));
    let key = PrivateKeyDer::try_from(ours.signing_key.serialize_der()).unwrap();
    let tls = ServerConfig::builder_with_provider(Arc::new(default_provider()));
    let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let tls = tls.with_single_cert(vec![ours.cert.der().clone()], key).unwrap();
    let (_, url) = Provider::start(signer.keys(), Some(Arc::new(tls)));
    let trusting_only = |pem: String| {
        let file = NamedTempFile::new().unwrap();
        fs::write(&file, pem).unwrap();
        let jaas = format!(
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required ssl.truststore.type=PEM \
             ssl.truststore.location=\"{}\";",
            file.path().display()
        );
        bearer_server(&url, &[("oauthbearer.sasl.jaas.config", &jaas)])
    };
    assert!(accepts_signer(&trusting_only(ours.cert.pem()).unwrap(), &signer));
    let error = trusting_only(other.cert.pem()).unwrap_err().to_string();
    assert!(error.contains("certificate"), "{error}");
}

#[tokio::test]
async fn token_endpoint_is_verified_against_configured_ca() {
    let (root, file) = (Authority::new("root"), NamedTempFile::new().unwrap());
    let tls = crate::tls::Server::new(&root.issue("provider", &["127.0.0.1"])).unwrap();
    let (_, url) = Provider::start(json!({"access_token": "token"}).to_string(), Some(tls.config()));
    let pem = |of: &Authority| of.trusted().get("ssl.truststore.certificates").unwrap().to_owned();
    let client = |ca| {
        let settings = [
            ("sasl.mechanism", "OAUTHBEARER"),
            ("sasl.oauthbearer.token.endpoint.url", &url),
            ("sasl.oauthbearer.client.id", "id"),
            ("sasl.oauthbearer.client.secret", "secret"),
            // A rejected certificate is not retried, or this test would not end.
            ("sasl.login.retry.backoff.max.ms", "4000000000"),
            ca,
        ];
        Client::new(&properties(&settings)).unwrap()
    };
    fs::write(&file, pem(&root)).unwrap();
    let (right, wrong) = (pem(&root), pem(&Authority::new("other")));
    for ca in [
        ("https.ca.location", file.path().to_str().unwrap()),
        ("https.ca.pem", &right),
    ] {
        assert_eq!(client(ca).authorization().await.unwrap(), "Bearer token");
    }
    let error = client(("https.ca.pem", &wrong)).authorization().await.unwrap_err();
    assert!(
        error
            .to_string()
            .contains("(CN=provider) has an untrusted issuer (CN=root)"),
        "{error}"
    );
}

#[tokio::test]
async fn fetches_and_caches_token_with_client_credentials() {
    let signer = Signer::new("one");
    let server = bearer_server(&Provider::start(signer.keys(), None).1, &[]).unwrap();
    let (provider, url) = Provider::start(String::new(), None);
    let jaas = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required clientId=\"Aladdin\" \
                clientSecret=\"open sesame\" scope=\"a b\" extension_cluster=\"c\";";
    let settings = [
        ("sasl.jaas.config", jaas),
        ("sasl.oauthbearer.token.endpoint.url", &url),
    ];
    let client = Client::new(&properties(&settings)).unwrap();

    *provider.response.lock() = (401, r#"{"error": "invalid_client", "got": "open sesame"}"#.to_owned());
    let error = client.begin().await.unwrap_err().to_string();
    assert!(error.ends_with("401 Unauthorized (invalid_client)"), "{error}");

    let response = json!({"access_token": signer.token(json!({})), "expires_in": 3600});
    *provider.response.lock() = (200, response.to_string());
    for _ in 0..2 {
        assert_eq!(log_in(&client, &server).await.unwrap().identity.principal.name, "alice");
    }
    let requests = provider.requests.lock();
    assert_eq!(requests.len(), 2);
    assert!(
        requests[1].starts_with("POST /path?secret ") && requests[1].contains("Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==")
    );
    assert!(requests[1].ends_with("\r\ngrant_type=client_credentials&scope=a%20b"));
}

#[tokio::test]
async fn redirect_and_oversized_response_fail_without_leaking_url_query() {
    let (provider, url) = Provider::start(String::new(), None);
    let settings = [
        ("sasl.mechanism", "OAUTHBEARER"),
        ("sasl.oauthbearer.token.endpoint.url", &url),
        ("sasl.oauthbearer.client.id", "id"),
        ("sasl.oauthbearer.client.secret", "password"),
    ];
    let client = Client::new(&properties(&settings)).unwrap();
    for (response, expected) in [
        ((307, String::new()), "/path: HTTP 307 Temporary Redirect"),
        (
            (200, " ".repeat((1 << 20) + 1)),
            "/path: the response is larger than 1048576 bytes",
        ),
    ] {
        *provider.response.lock() = response;
        let error = client.authorization().await.unwrap_err().to_string();
        assert!(error.ends_with(expected), "{error}");
    }
    assert_eq!(provider.requests.lock().len(), 2);
    // Not a status code, so the HTTP client itself fails.
    *provider.response.lock() = (7, String::new());
    let client = token_client(&url, &[("sasl.login.retry.backoff.max.ms", "0")]).unwrap();
    let error = client.authorization().await.unwrap_err().to_string();
    assert!(!error.contains("secret"), "{error}");
}

#[tokio::test]
async fn key_and_token_files_are_reloaded() {
    let (keys, token) = (NamedTempFile::new().unwrap(), NamedTempFile::new().unwrap());
    let url = |file: &NamedTempFile| format!("file:{}", file.path().display());
    fs::write(&keys, Signer::new("first").keys()).unwrap();
    let server = bearer_server(&url(&keys), &[("sasl.oauthbearer.jwks.endpoint.refresh.ms", "10")]).unwrap();
    spawn_key_refresh(&server);
    let settings = [
        ("sasl.mechanism", "OAUTHBEARER"),
        ("sasl.oauthbearer.token.endpoint.url", &url(&token)),
    ];
    let client = Client::new(&properties(&settings)).unwrap();
    for signer in [Signer::new("second"), Signer::new("third")] {
        fs::write(&keys, signer.keys()).unwrap();
        fs::write(&token, signer.token(json!({})) + "\n").unwrap();
        until(|| accepts_signer(&server, &signer)).await;
        log_in(&client, &server).await.unwrap();
    }
}

fn token_client(url: &str, more: &[(&str, &str)]) -> Result<Client, SaslError> {
    let usual = [
        ("sasl.mechanism", "OAUTHBEARER"),
        ("sasl.oauthbearer.token.endpoint.url", url),
        ("sasl.oauthbearer.client.id", "id"),
        ("sasl.oauthbearer.client.secret", "secret"),
        ("sasl.login.retry.backoff.ms", "10"),
        ("sasl.login.retry.backoff.max.ms", "60000"),
    ];
    Client::new(&properties(&[&usual, more].concat()))
}

#[tokio::test]
async fn only_transient_failures_of_the_token_endpoint_are_retried() {
    let (provider, url) = Provider::start(json!({"access_token": "token"}).to_string(), None);
    let client = token_client(&url, &[("sasl.login.read.timeout.ms", "30000")]).unwrap();
    provider.failures.lock().extend([503, 429, HANG_UP, 408]);
    assert_eq!(client.authorization().await.unwrap(), "Bearer token");
    assert_eq!(provider.requests.lock().drain(..).count(), 5);
    for status in [400, 401, 403, 404, 501] {
        provider.failures.lock().push_back(status);
        let error = client.authorization().await.unwrap_err().to_string();
        assert!(error.contains(&format!("HTTP {status}")), "{error}");
        assert_eq!(provider.requests.lock().drain(..).count(), 1);
    }
}

#[tokio::test]
async fn retries_end_and_waiting_logins_share_the_failure() {
    let (provider, url) = Provider::start(String::new(), None);
    *provider.response.lock() = (503, String::new());
    let client = token_client(&url, &[("sasl.login.retry.backoff.max.ms", "100")]).unwrap();
    let logins = [(); 8].map(|()| {
        let client = client.clone();
        tokio::spawn(async move { client.authorization().await })
    });
    for login in logins {
        assert!(login.await.unwrap().unwrap_err().to_string().contains("HTTP 503"));
    }
    // After waits of 10, 20 and 40 ms, the next one would end too late.
    assert!(provider.requests.lock().len() <= 4);
    *provider.response.lock() = (200, json!({"access_token": "token"}).to_string());
    assert_eq!(client.authorization().await.unwrap(), "Bearer token");
}

#[tokio::test]
async fn a_silent_token_endpoint_times_out() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let settings = [
        ("sasl.login.read.timeout.ms", "20"),
        ("sasl.login.retry.backoff.max.ms", "0"),
    ];
    let client = token_client(&format!("http://{}/", silent.local_addr().unwrap()), &settings).unwrap();
    let error = client.authorization().await.unwrap_err().to_string();
    assert!(error.contains("timed out"), "{error}");
    assert!(token_client("http://localhost/", &[("sasl.login.connect.timeout.ms", "soon")]).is_err());
}

#[tokio::test]
async fn sends_java_and_librdkafka_style_extensions() {
    const EXTENSIONS: &str = "sasl.oauthbearer.extensions";
    let signer = Signer::new("one");
    let server = bearer_server(&Provider::start(signer.keys(), None).1, &[]).unwrap();
    let (_, url) = Provider::start(json!({"access_token": signer.token(json!({}))}).to_string(), None);
    let jaas = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required extension_a=\"1\" extension_pool=\"old\";";
    let settings = [
        ("sasl.jaas.config", jaas),
        (EXTENSIONS, r"logicalCluster=lkc-1, pool=x\,y=z,"),
    ];
    let client = token_client(&url, &settings).unwrap();
    let (_, message) = client.begin().await.unwrap();
    assert!(message.ends_with(b"\x01a=1\x01logicalCluster=lkc-1\x01pool=x,y=z\x01\x01"));
    assert_eq!(log_in(&client, &server).await.unwrap().identity.principal.name, "alice");
    for bad in [
        "name",
        "name=",
        "=value",
        "auth=Bearer other",
        "n4me=value",
        "name=a\x01b",
    ] {
        let error = token_client(&url, &[(EXTENSIONS, bad)]).unwrap_err().to_string();
        assert!(error.starts_with(EXTENSIONS), "{bad}: {error}");
    }
}

#[test]
fn skipping_audience_or_issuer_check_needs_explicit_opt_out() {
    let signer = Signer::new("one");
    let (_, url) = Provider::start(signer.keys(), None);
    for (claim, name) in [("aud", "audience"), ("iss", "issuer")] {
        let (expected, opt_out) = (
            format!("sasl.oauthbearer.expected.{name}"),
            format!("sasl.oauthbearer.allow.unverified.{name}"),
        );
        let error = bearer_server(&url, &[(&expected, "")]).unwrap_err().to_string();
        assert!(error.contains(&opt_out), "{error}");
        let accepts = |server: &Server, changes| server.check_bearer(&signer.token(changes), NOW_MS).is_ok();
        let unverified = bearer_server(&url, &[(&expected, ""), (&opt_out, "true")]).unwrap();
        let verified = bearer_server(&url, &[(&opt_out, "true")]).unwrap();
        for changes in [json!({claim: null}), json!({claim: "other"})] {
            assert!(accepts(&unverified, changes.clone()) && !accepts(&verified, changes));
        }
        assert!(!accepts(&unverified, json!({"aud": "other", "iss": "other"})));
    }
}
