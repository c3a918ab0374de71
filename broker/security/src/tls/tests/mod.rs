//! Real handshakes, in memory.

mod corpus;
mod handshakes;
mod names;
mod reloads;
mod stores;

use std::cell::Cell;
use std::io;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd};
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};

use super::rejection::{REJECTED, restore_message};
use super::{Server, client_config, explain, server_name};
use crate::Properties;

/// An issuer of certificates.
pub(crate) struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub(crate) fn new(name: &str) -> Self {
        Self::with(name, |_| {})
    }

    fn with(name: &str, change: impl FnOnce(&mut CertificateParams)) -> Self {
        let mut params = params(name, &[]);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        change(&mut params);
        Authority(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    /// The properties of an end that has a certificate of this issuer, and trusts it.
    pub(crate) fn end(&self, name: &str, hosts: &[&str]) -> Properties {
        self.end_in((2020, 2999), name, hosts)
    }

    fn end_in(&self, years: (i32, i32), name: &str, hosts: &[&str]) -> Properties {
        let (mut params, key) = (params(name, hosts), KeyPair::generate().unwrap());
        (params.not_before, params.not_after) = (date_time_ymd(years.0, 1, 1), date_time_ymd(years.1, 1, 1));
        let certificate = params.signed_by(&key, &self.0).unwrap().pem();
        let own = [
            ("ssl.keystore.key", &*key.serialize_pem()),
            ("ssl.keystore.certificate.chain", &*certificate),
        ];
        with(&self.trusted(), &own)
    }

    pub(crate) fn trusted(&self) -> Properties {
        Properties::from_iter([("ssl.truststore.certificates", self.0.pem())])
    }
}

fn params(name: &str, hosts: &[&str]) -> CertificateParams {
    let mut params = CertificateParams::new(hosts.iter().map(|it| it.to_string()).collect::<Vec<_>>()).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

pub(crate) fn with(properties: &Properties, more: &[(&str, &str)]) -> Properties {
    properties.iter().chain(more.iter().copied()).collect()
}

/// A file that `stores/make.sh` has made.
fn made(name: &str) -> String {
    format!("{}/src/tls/tests/stores/{name}", env!("CARGO_MANIFEST_DIR"))
}

/// How a handshake went.
#[derive(Debug, Default)]
struct Met {
    /// Whom the server has found, where both ends are content.
    user: Option<String>,
    suite: String,
    server_says: String,
    client_says: String,
}

fn meet(server: &Properties, client: &Properties) -> Met {
    meet_at(&Server::new(server).unwrap(), client, "localhost")
}

fn meet_at(server: &Server, client: &Properties, host: &str) -> Met {
    let (mut met, accepting) = handshake(server.config(), client_config(client).unwrap(), host);
    if met.server_says.is_empty() && met.client_says.is_empty() {
        met.suite = format!("{:?}", accepting.negotiated_cipher_suite().unwrap());
        match server.identity(accepting.peer_certificates()) {
            Ok(identity) => met.user = Some(identity.principal.name),
            Err(error) => met.server_says = error.to_string(),
        }
    }
    met
}

/// Also returns the server's end.
fn handshake(server: Arc<ServerConfig>, client: Arc<ClientConfig>, host: &str) -> (Met, Connection) {
    let mut dialling = Connection::from(ClientConnection::new(client, server_name(host).unwrap()).unwrap());
    let mut accepting = Connection::from(ServerConnection::new(server).unwrap());
    let mut met = Met::default();
    for _ in 0..4 {
        // As a listener does, by `with_specific_alerts`.
        REJECTED.sync_scope(Cell::new(None), || {
            pass(&mut dialling, &mut accepting, &mut met.server_says)
        });
        pass(&mut accepting, &mut dialling, &mut met.client_says);
    }
    if met.server_says.is_empty() && met.client_says.is_empty() {
        assert!(!dialling.is_handshaking() && !accepting.is_handshaking());
    }
    (met, accepting)
}

fn pass(from: &mut Connection, to: &mut Connection, says: &mut String) {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).unwrap();
    }
    receive(&bytes, to, says);
}

fn receive(mut bytes: &[u8], to: &mut Connection, says: &mut String) {
    while !bytes.is_empty() && says.is_empty() {
        to.read_tls(&mut bytes).unwrap();
        if let Err(error) = to.process_new_packets() {
            *says = explain(&restore_message(io::Error::new(io::ErrorKind::InvalidData, error)));
        }
    }
}

#[track_caller]
fn assert_says(text: impl ToString, part: &str) {
    let text = text.to_string();
    assert!(text.contains(part), "`{part}` is not in `{text}`");
}
