//! A listener's TLS configuration, reloadable at runtime. Open connections keep their keys, but their client
//! certificates must stay trusted.

use std::fmt;
use std::net::Ipv4Addr;
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig};

use super::certificate::CertificateInfo;
use super::principal_mapping::{RULES, Rules};
use super::stores::{KEY_STORE, LocalIdentity, Stores, TRUST_STORE};
use super::trust::Trust;
use super::{TlsError, cipher_suites, client, diagnostics};
use crate::{Identity, Principal, Proof, Properties};

const CLIENT_AUTH: &str = "ssl.client.auth";

/// A listener's certificate, trust store and principal mapping rules.
pub struct Server {
    current: ArcSwap<State>,
    /// The fingerprint of the stores last read. Its lock also serializes updates.
    last_fingerprint: Mutex<Vec<u8>>,
}

struct State {
    properties: Properties,
    local: LocalIdentity,
    trust: Option<Trust>,
    rules: Rules,
    config: Arc<ServerConfig>,
    /// For outgoing peer connections; `None` on client listeners.
    client_config: Option<Arc<ClientConfig>>,
}

/// The certificate chain of an open connection.
pub struct ClientCertificate {
    chain: Vec<CertificateDer<'static>>,
    /// The earliest expiry in the chain that has not passed yet, in Unix seconds, and the configuration that last
    /// verified the chain.
    verified: Mutex<(i64, Weak<ServerConfig>)>,
}

impl ClientCertificate {
    /// `config` has verified the chain in a handshake. A certificate that has expired by now may have been valid then,
    /// so it causes another verification.
    pub fn new(chain: &[CertificateDer<'static>], config: Weak<ServerConfig>) -> Self {
        ClientCertificate {
            verified: Mutex::new((next_expiry(chain, i64::MIN), config)),
            chain: chain.to_vec(),
        }
    }
}

fn next_expiry(chain: &[CertificateDer], from_secs: i64) -> i64 {
    let ends = chain
        .iter()
        .filter_map(|it| Some(CertificateInfo::parse(it)?.not_after));
    ends.filter(|end| *end >= from_secs).min().unwrap_or(i64::MAX)
}

impl Server {
    /// Loads the stores. An expired or not yet valid certificate only logs a warning, because the other listeners may
    /// be needed to replace it.
    pub fn new(properties: &Properties) -> Result<Self, TlsError> {
        Self::open(properties, false)
    }

    /// For the peer port: requires mutual TLS regardless of `ssl.client.auth`. The node must trust its own certificate.
    pub fn between_nodes(properties: &Properties) -> Result<Self, TlsError> {
        Self::open(properties, true)
    }

    /// The current configuration for accepting connections.
    pub fn config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current.load().config)
    }

    /// The current configuration for outgoing peer connections; `None` unless created by [`Server::between_nodes`].
    pub fn outgoing(&self) -> Option<Arc<ClientConfig>> {
        self.current.load().client_config.clone()
    }

    /// Maps a verified certificate chain to the client's identity.
    pub fn identity(&self, chain: Option<&[CertificateDer]>) -> Result<Identity, TlsError> {
        let Some(certificate) = chain.and_then(<[_]>::first) else {
            return Ok(Identity::anonymous());
        };
        let subject = CertificateInfo::parse(certificate).ok_or(TlsError::Unreadable)?.subject;
        let name = self.current.load().rules.apply(&subject);
        Ok(Identity {
            principal: Principal::user(name.ok_or(TlsError::NoRule(subject))?),
            proof: Proof::Certificate,
        })
    }

    /// Whether a handshake would still accept this certificate. Verifies it again only after a reload or an expiry.
    pub fn still_trusts(&self, certificate: &ClientCertificate) -> bool {
        let (state, now) = (self.current.load(), UnixTime::now());
        let mut verified = certificate.verified.lock();
        if now.as_secs() as i64 <= verified.0 && verified.1.as_ptr() == Arc::as_ptr(&state.config) {
            return true;
        }
        let Some((trust, (leaf, issuers))) = state.trust.as_ref().zip(certificate.chain.split_first()) else {
            return false;
        };
        let is_trusted = trust.verify_client_cert(leaf, issuers, now).is_ok();
        if is_trusted {
            *verified = (
                next_expiry(&certificate.chain, now.as_secs() as i64),
                Arc::downgrade(&state.config),
            );
        }
        is_trusted
    }

    /// Re-reads the stores, and returns whether a change was applied. Invalid stores are reported once, until they
    /// change again. A certificate that is not yet valid is retried on every call.
    pub fn reload(&self) -> Result<bool, TlsError> {
        let mut seen = self.last_fingerprint.lock();
        let old = self.current.load_full();
        let stores = Stores::read(&old.properties)?;
        let fingerprint = stores.fingerprint();
        if *seen == fingerprint {
            return Ok(false);
        }
        let new = old.next_state(&old.properties, &stores).or_else(|refusal| {
            // Apply the new trust store even if the key store was rejected, then retry: the key store may have needed
            // it.
            let trusting = old.with_trust_store(&stores).ok_or(refusal)?;
            let new = trusting.next_state(&old.properties, &stores);
            self.current.store(Arc::new(trusting));
            new
        });
        if !matches!(new, Err(TlsError::NotYetValid { .. })) {
            *seen = fingerprint;
        }
        self.current.store(Arc::new(new?));
        Ok(true)
    }

    /// Whether these are the active properties.
    pub fn uses_properties(&self, properties: &Properties) -> bool {
        self.current.load().properties == *properties
    }

    /// Checks whether [`Server::reconfigure`] would accept these properties.
    pub fn check(&self, properties: &Properties) -> Result<(), TlsError> {
        let old = self.current.load_full();
        old.next_state(properties, &Stores::read(properties)?).map(drop)
    }

    /// Replaces all properties; it does not merge them with the current ones.
    pub fn reconfigure(&self, properties: &Properties) -> Result<(), TlsError> {
        let mut seen = self.last_fingerprint.lock();
        let stores = Stores::read(properties)?;
        let new = self.current.load_full().next_state(properties, &stores)?;
        *seen = stores.fingerprint();
        self.current.store(Arc::new(new));
        Ok(())
    }

    /// Like [`Self::reconfigure`], but before the first connection, so only the startup checks apply. An expired or not
    /// yet valid certificate does not replace a valid one.
    pub fn reinitialize(&self, properties: &Properties) -> Result<(), TlsError> {
        let mut seen = self.last_fingerprint.lock();
        let new = Self::open(properties, self.outgoing().is_some())?;
        let check_validity = |server: &Self| {
            server
                .current
                .load()
                .local
                .info
                .check_own_validity_period(UnixTime::now())
        };
        if check_validity(self).is_ok() {
            check_validity(&new)?;
        }
        *seen = new.last_fingerprint.into_inner();
        self.current.store(new.current.into_inner());
        Ok(())
    }

    /// The active certificate's expiry, in Unix milliseconds.
    pub fn expires_at(&self) -> i64 {
        self.current.load().local.info.not_after.saturating_mul(1000)
    }

    fn open(properties: &Properties, between_nodes: bool) -> Result<Self, TlsError> {
        let stores = Stores::read(properties)?;
        let state = State::new(properties, &stores, between_nodes)?;
        match state.local.info.check_own_validity_period(UnixTime::now()) {
            Ok(()) => state.check_trusts_certificate_of(&state)?,
            Err(error) => tracing::warn!("{error}"),
        }
        Ok(Server {
            current: ArcSwap::from_pointee(state),
            last_fingerprint: Mutex::new(stores.fingerprint()),
        })
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Server")
            .field(&self.current.load().local.info.subject)
            .finish()
    }
}

impl State {
    fn new(properties: &Properties, stores: &Stores, between_nodes: bool) -> Result<Self, TlsError> {
        let no_key = "a TLS listener needs a private key and its certificate; set it to a PEM, PKCS#12 or JKS file";
        let own = stores
            .local_identity()?
            .ok_or_else(|| TlsError::invalid_setting(KEY_STORE, no_key))?;
        Self::build(properties, own, stores.trust()?, between_nodes)
    }

    /// Keeps the key and takes the trust store from `stores`, if that combination is valid.
    fn with_trust_store(&self, stores: &Stores) -> Option<Self> {
        let next = Self::build(
            &self.properties,
            self.local.clone(),
            stores.trust().ok()?,
            self.client_config.is_some(),
        )
        .ok()?;
        next.check_trusts_certificate_of(&next).is_ok().then_some(next)
    }

    fn build(
        properties: &Properties,
        local: LocalIdentity,
        trust: Option<Trust>,
        between_nodes: bool,
    ) -> Result<Self, TlsError> {
        let requires_cert = match properties.get(CLIENT_AUTH).map(str::to_ascii_lowercase).as_deref() {
            _ if between_nodes => Some(true),
            None | Some("none") => None,
            Some("requested") => Some(false),
            Some("required") => Some(true),
            Some(_) => {
                return Err(TlsError::invalid_setting(
                    CLIENT_AUTH,
                    "must be required, requested or none",
                ));
            }
        };
        let builder = cipher_suites::config_builder(properties, ServerConfig::builder_with_provider)?;
        let builder = match (requires_cert, trust.clone()) {
            (None, _) => builder.with_no_client_auth(),
            (Some(requires_cert), Some(mut trust)) => {
                trust.requires_cert = requires_cert;
                builder.with_client_cert_verifier(Arc::new(trust))
            }
            // Kafka falls back to the system's roots, which would admit anyone with a publicly issued certificate.
            (Some(_), None) => {
                let problem = "needed to verify client certificates; set it to a store with their issuers";
                return Err(TlsError::invalid_setting(TRUST_STORE, problem));
            }
        };
        let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&local.key))));
        config.ignore_client_order = true;
        // Disable resumption: a resumed session could outlive the client's certificate.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        // Without the extended master secret, two TLS 1.2 sessions can be made to export the same key, which defeats
        // the nodes' channel binding.
        config.require_ems |= between_nodes;
        let dialling = trust.clone().filter(|_| between_nodes);
        Ok(State {
            properties: properties.clone(),
            client_config: (dialling.map(|trust| client::configure(properties, Some(&local), trust))).transpose()?,
            rules: Rules::parse(properties.get(RULES).unwrap_or("DEFAULT"))?,
            config: Arc::new(config),
            local,
            trust,
        })
    }

    /// Builds the next state, rejecting changes that would lock out current clients or peers.
    fn next_state(&self, properties: &Properties, stores: &Stores) -> Result<Self, TlsError> {
        let next = State::new(properties, stores, self.client_config.is_some())?;
        let (old, new) = (&self.local.info, &next.local.info);
        let allows = |name| self.properties.is_true(name);
        if !allows("ssl.allow.dn.changes") && old.subject.to_lowercase() != new.subject.to_lowercase() {
            let (old, new) = (old.subject.clone(), new.subject.clone());
            return Err(TlsError::OtherName { old, new });
        }
        let (mut lost, kept) = (old.alt_names(), new.alt_names());
        lost.retain(|host| !kept.contains(host));
        if !allows("ssl.allow.san.changes") && !lost.is_empty() {
            return Err(TlsError::FewerHosts { lost: lost.join(", ") });
        }
        match new.check_own_validity_period(UnixTime::now()) {
            // The other nodes may still have the old stores, or have the new ones already.
            Ok(()) => self
                .check_trusts_certificate_of(&next)
                .and_then(|()| next.check_trusts_certificate_of(&next))?,
            Err(error) if old != new => return Err(error),
            Err(_) => {}
        }
        Ok(next)
    }

    /// For peer TLS, checks that this trust store accepts `other`'s certificate as both server and client.
    fn check_trusts_certificate_of(&self, other: &State) -> Result<(), TlsError> {
        let (Some(mut trust), Some(_)) = (self.trust.clone(), &self.client_config) else {
            return Ok(());
        };
        trust.checks_host = false;
        let (certificate, issuers) = other
            .local
            .key
            .cert
            .split_first()
            .expect("the certificate chain is not empty");
        let (any_host, now) = (ServerName::from(Ipv4Addr::UNSPECIFIED), UnixTime::now());
        let as_server = trust.verify_server_cert(certificate, issuers, &any_host, &[], now);
        let as_both = as_server.and_then(|_| trust.verify_client_cert(certificate, issuers, now));
        as_both
            .map(drop)
            .map_err(|error| TlsError::NotMutual(diagnostics::describe(&error)))
    }
}
