//! Keys and tokens from an identity provider, which is a thread of the test.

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

use super::bearer::{Signer, trusting};
use super::*;
use crate::tls::tests::Authority;

/// In the place of a status: the connection is closed without a response.
const HANG_UP: u16 = 0;

#[derive(Default)]
struct Provider {
    /// Status and body.
    answer: Mutex<(u16, String)>,
    /// Statuses for the next requests, before `answer` applies again.
    failures: Mutex<VecDeque<u16>>,
    asked: Mutex<Vec<String>>,
}

impl Provider {
    /// With its address.
    fn start(body: String, tls: Option<Arc<ServerConfig>>) -> (Arc<Self>, String) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}/path?secret", listener.local_addr().unwrap());
        let provider = Arc::new(Provider::default());
        *provider.answer.lock() = (200, body);
        let serving = provider.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                // A client that does not trust us hangs up.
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
        self.asked.lock().push(request);
        let (status, body) = match self.failures.lock().pop_front() {
            Some(HANG_UP) => return None,
            Some(status) => (status, String::new()),
            None => self.answer.lock().clone(),
        };
        let answer = format!(
            "HTTP/1.1 {status} X\r\nlocation: /moved\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.get_mut().write_all(answer.as_bytes()).ok()
    }
}

fn keep_fresh(server: &Server) {
    let server = server.clone();
    tokio::spawn(async move { server.keep_fresh().await });
}

fn takes(server: &Server, signer: &Signer) -> bool {
    server.check_bearer(&signer.token(json!({})), NOW_MS).is_ok()
}

async fn until(mut it_is_so: impl FnMut() -> bool) {
    let began = Instant::now();
    while !it_is_so() {
        assert!(began.elapsed() < Duration::from_secs(60));
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn a_new_key_is_fetched_for_its_first_token_and_strangers_cannot_repeat_that() {
    let (old, new, stranger) = (Signer::new("old"), Signer::new("new"), Signer::new("stranger"));
    let (provider, url) = Provider::start(old.keys(), None);
    let server = trusting(&url, &[]).unwrap();
    keep_fresh(&server);
    assert!(takes(&server, &old));
    provider.answer.lock().1 = new.keys();
    let began = Instant::now();
    until(|| takes(&server, &new)).await;
    assert!(!takes(&server, &old));
    for _ in 0..20 {
        assert!(!takes(&server, &stranger));
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    assert!(provider.asked.lock().len() as u64 <= 2 + began.elapsed().as_secs() / 10);
}

#[tokio::test]
async fn keys_stay_while_the_provider_fails_and_go_when_it_revokes_them() {
    let signer = Signer::new("one");
    let (provider, url) = Provider::start(signer.keys(), None);
    let server = trusting(&url, &[("sasl.oauthbearer.jwks.endpoint.refresh.ms", "10")]).unwrap();
    *provider.answer.lock() = (503, String::new());
    let error = trusting(&url, &[]).unwrap_err().to_string();
    assert!(error.ends_with("/path: HTTP 503 Service Unavailable"), "{error}");
    keep_fresh(&server);
    until(|| provider.asked.lock().len() > 4).await;
    assert!(takes(&server, &signer));
    *provider.answer.lock() = (200, r#"{"keys": []}"#.to_owned());
    until(|| !takes(&server, &signer)).await;
}

#[test]
fn keys_come_by_https_only_from_who_is_trusted() {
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
        trusting(&url, &[("oauthbearer.sasl.jaas.config", &jaas)])
    };
    assert!(takes(&trusting_only(ours.cert.pem()).unwrap(), &signer));
    let error = trusting_only(other.cert.pem()).unwrap_err().to_string();
    assert!(error.contains("certificate"), "{error}");
}

#[tokio::test]
async fn a_token_comes_only_from_a_provider_that_the_given_ca_has_signed() {
    let (root, file) = (Authority::new("root"), NamedTempFile::new().unwrap());
    let tls = crate::tls::Server::new(&root.end("provider", &["127.0.0.1"])).unwrap();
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
async fn a_client_gets_a_token_by_its_credentials_and_keeps_it() {
    let signer = Signer::new("one");
    let server = trusting(&Provider::start(signer.keys(), None).1, &[]).unwrap();
    let (provider, url) = Provider::start(String::new(), None);
    let jaas = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required clientId=\"Aladdin\" \
                clientSecret=\"open sesame\" scope=\"a b\" extension_cluster=\"c\";";
    let settings = [
        ("sasl.jaas.config", jaas),
        ("sasl.oauthbearer.token.endpoint.url", &url),
    ];
    let client = Client::new(&properties(&settings)).unwrap();

    *provider.answer.lock() = (401, r#"{"error": "invalid_client", "got": "open sesame"}"#.to_owned());
    let error = client.begin().await.unwrap_err().to_string();
    assert!(error.ends_with("401 Unauthorized (invalid_client)"), "{error}");

    let answer = json!({"access_token": signer.token(json!({})), "expires_in": 3600});
    *provider.answer.lock() = (200, answer.to_string());
    for _ in 0..2 {
        assert_eq!(log_in(&client, &server).await.unwrap().identity.principal.name, "alice");
    }
    let asked = provider.asked.lock();
    assert_eq!(asked.len(), 2);
    assert!(asked[1].starts_with("POST /path?secret ") && asked[1].contains("Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ=="));
    assert!(asked[1].ends_with("\r\ngrant_type=client_credentials&scope=a%20b"));
}

#[tokio::test]
async fn a_redirect_or_an_oversized_response_is_an_error_without_the_query() {
    let (provider, url) = Provider::start(String::new(), None);
    let settings = [
        ("sasl.mechanism", "OAUTHBEARER"),
        ("sasl.oauthbearer.token.endpoint.url", &url),
        ("sasl.oauthbearer.client.id", "id"),
        ("sasl.oauthbearer.client.secret", "password"),
    ];
    let client = Client::new(&properties(&settings)).unwrap();
    for (answer, expected) in [
        ((307, String::new()), "/path: HTTP 307 Temporary Redirect"),
        (
            (200, " ".repeat((1 << 20) + 1)),
            "/path: the response is larger than 1048576 bytes",
        ),
    ] {
        *provider.answer.lock() = answer;
        let error = client.authorization().await.unwrap_err().to_string();
        assert!(error.ends_with(expected), "{error}");
    }
    assert_eq!(provider.asked.lock().len(), 2);
    // Not a status code, so the HTTP client itself fails.
    *provider.answer.lock() = (7, String::new());
    let client = token_client(&url, &[("sasl.login.retry.backoff.max.ms", "0")]).unwrap();
    let error = client.authorization().await.unwrap_err().to_string();
    assert!(!error.contains("secret"), "{error}");
}

#[tokio::test]
async fn files_of_keys_and_of_a_token_are_read_again() {
    let (keys, token) = (NamedTempFile::new().unwrap(), NamedTempFile::new().unwrap());
    let url = |file: &NamedTempFile| format!("file:{}", file.path().display());
    fs::write(&keys, Signer::new("first").keys()).unwrap();
    let server = trusting(&url(&keys), &[("sasl.oauthbearer.jwks.endpoint.refresh.ms", "10")]).unwrap();
    keep_fresh(&server);
    let settings = [
        ("sasl.mechanism", "OAUTHBEARER"),
        ("sasl.oauthbearer.token.endpoint.url", &url(&token)),
    ];
    let client = Client::new(&properties(&settings)).unwrap();
    for signer in [Signer::new("second"), Signer::new("third")] {
        fs::write(&keys, signer.keys()).unwrap();
        fs::write(&token, signer.token(json!({})) + "\n").unwrap();
        until(|| takes(&server, &signer)).await;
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
    assert_eq!(provider.asked.lock().drain(..).count(), 5);
    for status in [400, 401, 403, 404, 501] {
        provider.failures.lock().push_back(status);
        let error = client.authorization().await.unwrap_err().to_string();
        assert!(error.contains(&format!("HTTP {status}")), "{error}");
        assert_eq!(provider.asked.lock().drain(..).count(), 1);
    }
}

#[tokio::test]
async fn retries_end_and_waiting_logins_share_the_failure() {
    let (provider, url) = Provider::start(String::new(), None);
    *provider.answer.lock() = (503, String::new());
    let client = token_client(&url, &[("sasl.login.retry.backoff.max.ms", "100")]).unwrap();
    let logins = [(); 8].map(|()| {
        let client = client.clone();
        tokio::spawn(async move { client.authorization().await })
    });
    for login in logins {
        assert!(login.await.unwrap().unwrap_err().to_string().contains("HTTP 503"));
    }
    // After waits of 10, 20 and 40 ms, the next one would end too late.
    assert!(provider.asked.lock().len() <= 4);
    *provider.answer.lock() = (200, json!({"access_token": "token"}).to_string());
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
async fn extensions_of_both_clients_are_sent_and_accepted() {
    const EXTENSIONS: &str = "sasl.oauthbearer.extensions";
    let signer = Signer::new("one");
    let server = trusting(&Provider::start(signer.keys(), None).1, &[]).unwrap();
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
fn audience_and_issuer_are_unverified_only_on_request() {
    let signer = Signer::new("one");
    let (_, url) = Provider::start(signer.keys(), None);
    for (claim, name) in [("aud", "audience"), ("iss", "issuer")] {
        let (expected, opt_out) = (
            format!("sasl.oauthbearer.expected.{name}"),
            format!("sasl.oauthbearer.allow.unverified.{name}"),
        );
        let error = trusting(&url, &[(&expected, "")]).unwrap_err().to_string();
        assert!(error.contains(&opt_out), "{error}");
        let accepts = |server: &Server, changes| server.check_bearer(&signer.token(changes), NOW_MS).is_ok();
        let unverified = trusting(&url, &[(&expected, ""), (&opt_out, "true")]).unwrap();
        let verified = trusting(&url, &[(&opt_out, "true")]).unwrap();
        for changes in [json!({claim: null}), json!({claim: "other"})] {
            assert!(accepts(&unverified, changes.clone()) && !accepts(&verified, changes));
        }
        assert!(!accepts(&unverified, json!({"aud": "other", "iss": "other"})));
    }
}
