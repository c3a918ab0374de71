//! TLS, authentication and ACLs, tested over each protocol.

mod certificates;
mod controllers;
mod gateways;
mod logins;
mod revocation;
mod unauthenticated;
mod users;
pub(crate) mod wire;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use crate::harness::{Weir, ready_field, weir};
use wire::Conn;

const USERS: &str = r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="alice-secret" user_bob="bob-secret";"#;

/// A certificate authority.
struct TestCa(CertifiedIssuer<'static, KeyPair>);

impl TestCa {
    fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        TestCa(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    /// Returns a key and certificate as PEM. The certificate expires on January 1 of `expiry_year`.
    fn issue(&self, name: &str, expiry_year: i32) -> String {
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_after = rcgen::date_time_ymd(expiry_year, 1, 1);
        let key = KeyPair::generate().unwrap();
        key.serialize_pem() + &params.signed_by(&key, &self.0).unwrap().pem()
    }
}

/// A broker with four listeners: `OPEN`, whose clients may do everything, `BOTH` (SASL_SSL), `CERTS` (SSL) and `LOGIN` (SASL_PLAINTEXT).
struct SecuredBroker {
    weir: Weir,
    authority: TestCa,
    files: tempfile::TempDir,
}

impl SecuredBroker {
    fn start(more: &[&str]) -> Self {
        let (authority, files) = (TestCa::new("ours"), tempfile::tempdir().unwrap());
        let file = |name: &str| files.path().join(name);
        fs::write(file("ca.pem"), authority.0.pem()).unwrap();
        fs::write(file("broker.pem"), authority.issue("broker", 2100)).unwrap();
        let settings = format!(
            "listeners=OPEN://127.0.0.1:0,BOTH://127.0.0.1:0,CERTS://127.0.0.1:0,LOGIN://127.0.0.1:0
             listener.security.protocol.map=OPEN:PLAINTEXT,BOTH:SASL_SSL,CERTS:SSL,LOGIN:SASL_PLAINTEXT
             weir.admin.listen=127.0.0.1:0
             ssl.keystore.type=PEM
             ssl.keystore.location={}
             ssl.truststore.type=PEM
             ssl.truststore.location={}
             ssl.client.auth=required
             ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/
             sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256
             listener.name.both.plain.sasl.jaas.config={USERS}
             listener.name.login.plain.sasl.jaas.config={USERS}
             {}",
            file("broker.pem").display(),
            file("ca.pem").display(),
            more.join("\n"),
        );
        fs::write(file("server.properties"), settings).unwrap();
        let weir = Self::serve(tempfile::tempdir().unwrap(), files.path());
        SecuredBroker { weir, authority, files }
    }

    fn serve(data: tempfile::TempDir, files: &Path) -> Weir {
        let mut command = weir();
        command.args(["serve", "--log", "debug", "--data-dir"]).arg(data.path());
        command.arg("--config").arg(files.join("server.properties"));
        command
            .stdin(Stdio::null())
            .stderr(File::create(files.join("log")).unwrap());
        Weir::spawn(command, data)
    }

    fn restart(mut self) -> Self {
        assert_eq!(self.weir.stop(), Some(0));
        let data = std::mem::replace(&mut self.weir.data, tempfile::tempdir().unwrap());
        self.weir = Self::serve(data, self.files.path());
        self
    }

    fn file(&self, name: &str) -> PathBuf {
        self.files.path().join(name)
    }

    fn address(&self, listener: &str) -> String {
        let (all, prefix) = (ready_field(&self.weir.ready, "listeners="), format!("{listener}://"));
        all.split(',')
            .find_map(|it| it.strip_prefix(&prefix))
            .unwrap()
            .to_owned()
    }

    /// A connection without TLS.
    fn plain(&self, listener: &str) -> Conn {
        Conn::plain(&self.address(listener))
    }

    /// Connects with TLS, optionally presenting a client key and certificate.
    fn encrypted(&self, listener: &str, client_pem: Option<&str>) -> Conn {
        Conn::encrypted(&self.address(listener), &self.authority.0.pem(), client_pem)
    }

    fn log(&self) -> String {
        fs::read_to_string(self.file("log")).unwrap()
    }

    fn await_log(&self, text: &str) {
        eventually(
            || self.log().contains(text),
            || format!("no {text:?} in\n{}", self.log()),
        );
    }
}

fn eventually(mut holds: impl FnMut() -> bool, otherwise: impl Fn() -> String) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < Duration::from_secs(60), "{}", otherwise());
        std::thread::sleep(Duration::from_millis(20));
    }
}
