//! TLS and SASL for the CLI, the `weir` crate, and connections between nodes.

mod nodes;
mod providers;
mod tools;

use std::fs;
use std::time::{Duration, Instant};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd};
use tempfile::TempDir;

const TIMEOUT: Duration = Duration::from_secs(90);

/// A certificate authority with a directory for its files.
struct TestCa {
    issuer: CertifiedIssuer<'static, KeyPair>,
    folder: TempDir,
    /// Path of the CA certificate.
    ca_path: String,
}

impl TestCa {
    fn new(name: &str) -> Self {
        let mut params = params(name, &[]);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let mut authority = TestCa {
            issuer: CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap(),
            folder: tempfile::tempdir().unwrap(),
            ca_path: String::new(),
        };
        authority.ca_path = authority.file("ca.pem", &authority.issuer.pem());
        authority
    }

    /// Writes a PEM keystore, replacing any with the same name, and returns its path.
    fn issue(&self, name: &str, hosts: &[&str], until_year: i32) -> String {
        let (mut params, key) = (params(name, hosts), KeyPair::generate().unwrap());
        params.not_after = date_time_ymd(until_year, 1, 1);
        let certificate = params.signed_by(&key, &self.issuer).unwrap().pem();
        self.file(&format!("{name}.pem"), &(key.serialize_pem() + &certificate))
    }

    fn file(&self, name: &str, text: &str) -> String {
        let (draft, path) = (
            self.folder.path().join(format!("{name}.draft")),
            self.folder.path().join(name),
        );
        fs::write(&draft, text).unwrap();
        fs::rename(draft, &path).unwrap();
        path.to_str().unwrap().to_owned()
    }
}

fn params(name: &str, hosts: &[&str]) -> CertificateParams {
    let mut params = CertificateParams::new(hosts.iter().map(|it| it.to_string()).collect::<Vec<_>>()).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

#[track_caller]
fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !condition() {
        assert!(begun.elapsed() < TIMEOUT, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}
