use std::fs;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::tls::tests::{Authority, with};

fn settings(pairs: &[(&str, &str)]) -> Result<Settings, SettingsError> {
    Settings::new(&pairs.iter().copied().collect())
}

#[tokio::test]
async fn accepts_librdkafka_tls_properties() {
    let (root, dir) = (Authority::new("root"), tempfile::tempdir().unwrap());
    let ann = root.issue("ann", &[]);
    let file = |name| {
        let path = dir.path().join(name);
        fs::write(&path, ann.get(name).unwrap()).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let client = settings(&[
        (PROTOCOL, "ssl"),
        ("ssl.ca.location", &file("ssl.truststore.certificates")),
        (
            "ssl.certificate.pem",
            ann.get("ssl.keystore.certificate.chain").unwrap(),
        ),
        ("ssl.key.location", &file("ssl.keystore.key")),
    ]);
    let server = tls::Server::new(&with(
        &root.issue("b", &["localhost"]),
        &[("ssl.client.auth", "required")],
    ))
    .unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let serving = async {
        let accepted = TlsAcceptor::from(server.config()).accept(listener.accept().await.unwrap().0);
        let mut stream = accepted.await.unwrap();
        let who = server.identity(stream.get_ref().1.peer_certificates()).unwrap();
        stream.write_all(who.principal.name.as_bytes()).await.unwrap();
    };
    let (client, mut received) = (client.unwrap(), String::new());
    let (stream, ()) = tokio::join!(client.secure(socket, "localhost"), serving);
    stream.unwrap().read_to_string(&mut received).await.unwrap();
    assert_eq!(received, "CN=ann");
}

#[test]
fn rejects_settings_that_would_silently_weaken_security() {
    assert!(!settings(&[("client.id", "x")]).unwrap().has_tls());
    assert!(matches!(
        settings(&[(PROTOCOL, "TLS")]),
        Err(SettingsError::UnknownProtocol(_))
    ));
    assert!(matches!(
        settings(&[("ssl.ca.location", "ca.pem")]),
        Err(SettingsError::NoProtocol(_))
    ));
    let unverified = [(PROTOCOL, "SSL"), ("enable.ssl.certificate.verification", "false")];
    assert!(matches!(settings(&unverified), Err(SettingsError::Unverified)));
    let empty = tempfile::NamedTempFile::new().unwrap();
    let empty = [(PROTOCOL, "SSL"), ("ssl.ca.location", empty.path().to_str().unwrap())];
    assert!(matches!(settings(&empty), Err(SettingsError::Tls(_))));
}

#[tokio::test]
async fn scram_password_is_not_sent_over_remote_plaintext_http() {
    let login = |mechanism| {
        let user = [("sasl.username", "ann"), ("sasl.password", "secret")];
        settings(
            &[
                &user[..],
                &[(PROTOCOL, "SASL_PLAINTEXT"), ("sasl.mechanism", mechanism)],
            ]
            .concat(),
        )
        .unwrap()
    };
    let (here, elsewhere) = (IpAddr::from([127, 0, 0, 1]), IpAddr::from([192, 0, 2, 1]));
    let scram = login("SCRAM-SHA-256");
    assert_eq!(
        scram.authorization(here).await.unwrap().unwrap(),
        "Basic YW5uOnNlY3JldA=="
    );
    assert!(matches!(
        scram.authorization(elsewhere).await,
        Err(SettingsError::Exposed)
    ));
    assert!(matches!(
        login("GSSAPI").authorization(elsewhere).await,
        Err(SettingsError::Replayable)
    ));
    assert!(login("PLAIN").authorization(elsewhere).await.unwrap().is_some());
    assert!(!format!("{scram:?}").contains("secret"));
}
