//! An open connection's client certificate is trusted only until it expires.

use std::time::{Duration, Instant};

use rustls::pki_types::UnixTime;

use super::*;
use crate::tls::ClientCertificate;

/// A listener, and the certificate of one of its connections that is valid until this Unix time in seconds.
fn connection(not_after: u64) -> (Server, ClientCertificate) {
    let root = Authority::new("root");
    let settings = with(
        &root.issue("broker", &["localhost"]),
        &[("ssl.client.auth", "required")],
    );
    let server = Server::new(&settings).unwrap();
    let mut params = params("alice", &[]);
    params.not_after = date_time_ymd(1970, 1, 1) + Duration::from_secs(not_after);
    let leaf = params.signed_by(&KeyPair::generate().unwrap(), &root.0).unwrap();
    let certificate = ClientCertificate::new(&[leaf.der().clone()], Arc::downgrade(&server.config()));
    (server, certificate)
}

#[test]
fn certificate_of_an_open_connection_is_trusted_until_it_expires() {
    let (not_after, started) = (UnixTime::now().as_secs() + 1, Instant::now());
    let (server, certificate) = connection(not_after);
    while server.still_trusts(&certificate) {
        assert!(started.elapsed() < Duration::from_secs(60), "it is still trusted");
        std::thread::sleep(Duration::from_millis(20));
    }
    assert!(UnixTime::now().as_secs() > not_after);
}

#[test]
fn certificate_that_expired_during_the_handshake_is_not_trusted() {
    let (server, certificate) = connection(UnixTime::now().as_secs() - 1);
    assert!(!server.still_trusts(&certificate));
}
