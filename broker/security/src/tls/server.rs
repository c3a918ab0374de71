//! The TLS of a listener, which can be given other stores while it serves. Connections keep what they began with.

use std::fmt;
use std::net::Ipv4Addr;
use std::sync::Arc;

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

/// One listener's certificate, whom it trusts, and how it names its clients.
pub struct Server {
    in_force: ArcSwap<State>,
    /// The fingerprint of the stores that were last looked at. Changes are made under this lock.
    seen: Mutex<Vec<u8>>,
}

struct State {
    properties: Properties,
    own: LocalIdentity,
    trust: Option<Trust>,
    rules: Rules,
    config: Arc<ServerConfig>,
    /// Between nodes, for the connections that this one opens.
    dialling: Option<Arc<ClientConfig>>,
}

impl Server {
    /// Reads the stores. A certificate outside its time is only warned about: the broker's other listeners may be needed to mend it.
    pub fn new(properties: &Properties) -> Result<Self, TlsError> {
        Self::open(properties, false)
    }

    /// For the port between nodes: each end shows its certificate, whatever `ssl.client.auth` says, and has to trust its own.
    pub fn between_nodes(properties: &Properties) -> Result<Self, TlsError> {
        Self::open(properties, true)
    }

    /// What the next connection is accepted with.
    pub fn config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.in_force.load().config)
    }

    /// What the next connection to another node is opened with; `None` unless made by [`Server::between_nodes`].
    pub fn dialling(&self) -> Option<Arc<ClientConfig>> {
        self.in_force.load().dialling.clone()
    }

    /// Who a client is, by the chain that its handshake has verified.
    pub fn identity(&self, chain: Option<&[CertificateDer]>) -> Result<Identity, TlsError> {
        let Some(certificate) = chain.and_then(<[_]>::first) else {
            return Ok(Identity::anonymous());
        };
        let subject = CertificateInfo::of(certificate).ok_or(TlsError::Unreadable)?.subject;
        let name = self.in_force.load().rules.apply(&subject);
        Ok(Identity {
            principal: Principal::user(name.ok_or(TlsError::NoRule(subject))?),
            proof: Proof::Certificate,
        })
    }

    /// Reads the files again, and says whether they had something new, which is in force now. Stores that are refused are an error
    /// once, and not again until they change; one whose time has not begun is tried each time.
    pub fn reload(&self) -> Result<bool, TlsError> {
        let mut seen = self.seen.lock();
        let old = self.in_force.load_full();
        let stores = Stores::read(&old.properties)?;
        let fingerprint = stores.fingerprint();
        if *seen == fingerprint {
            return Ok(false);
        }
        let new = old.successor(&old.properties, &stores).or_else(|refusal| {
            // Whom it trusts does not wait for a key store that is refused, and may be what that has lacked.
            let trusting = old.with_trust_of(&stores).ok_or(refusal)?;
            let new = trusting.successor(&old.properties, &stores);
            self.in_force.store(Arc::new(trusting));
            new
        });
        if !matches!(new, Err(TlsError::NotYetValid { .. })) {
            *seen = fingerprint;
        }
        self.in_force.store(Arc::new(new?));
        Ok(true)
    }

    /// Whether these are the properties in force.
    pub fn goes_by(&self, properties: &Properties) -> bool {
        self.in_force.load().properties == *properties
    }

    /// Whether [`Server::reconfigure`] would take these properties.
    pub fn check(&self, properties: &Properties) -> Result<(), TlsError> {
        let old = self.in_force.load_full();
        old.successor(properties, &Stores::read(properties)?).map(drop)
    }

    /// Goes by these properties from now on: all of them, not only those that change.
    pub fn reconfigure(&self, properties: &Properties) -> Result<(), TlsError> {
        let mut seen = self.seen.lock();
        let stores = Stores::read(properties)?;
        let new = self.in_force.load_full().successor(properties, &stores)?;
        *seen = stores.fingerprint();
        self.in_force.store(Arc::new(new));
        Ok(())
    }

    /// The same before anybody has relied on the old ones: these are judged as at a start, but for a certificate outside its time,
    /// which does not take the place of one within it.
    pub fn begin_anew(&self, properties: &Properties) -> Result<(), TlsError> {
        let mut seen = self.seen.lock();
        let new = Self::open(properties, self.dialling().is_some())?;
        let in_time = |server: &Self| server.in_force.load().own.info.check_own_time(UnixTime::now());
        if in_time(self).is_ok() {
            in_time(&new)?;
        }
        *seen = new.seen.into_inner();
        self.in_force.store(new.in_force.into_inner());
        Ok(())
    }

    /// When the certificate in force ends, in milliseconds since 1970.
    pub fn expires_at(&self) -> i64 {
        self.in_force.load().own.info.not_after.saturating_mul(1000)
    }

    fn open(properties: &Properties, between_nodes: bool) -> Result<Self, TlsError> {
        let stores = Stores::read(properties)?;
        let state = State::new(properties, &stores, between_nodes)?;
        match state.own.info.check_own_time(UnixTime::now()) {
            Ok(()) => state.check_accepts(&state)?,
            Err(error) => tracing::warn!("{error}"),
        }
        Ok(Server {
            in_force: ArcSwap::from_pointee(state),
            seen: Mutex::new(stores.fingerprint()),
        })
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Server")
            .field(&self.in_force.load().own.info.subject)
            .finish()
    }
}

impl State {
    fn new(properties: &Properties, stores: &Stores, between_nodes: bool) -> Result<Self, TlsError> {
        let no_key = "a TLS listener needs a private key and its certificate; set it to a PEM, PKCS#12 or JKS file";
        let own = stores.own()?.ok_or_else(|| TlsError::setting(KEY_STORE, no_key))?;
        Self::of(properties, own, stores.trust()?, between_nodes)
    }

    /// The same key with other trust, if that works.
    fn with_trust_of(&self, stores: &Stores) -> Option<Self> {
        let next = Self::of(
            &self.properties,
            self.own.clone(),
            stores.trust().ok()?,
            self.dialling.is_some(),
        )
        .ok()?;
        next.check_accepts(&next).is_ok().then_some(next)
    }

    fn of(
        properties: &Properties,
        own: LocalIdentity,
        trust: Option<Trust>,
        between_nodes: bool,
    ) -> Result<Self, TlsError> {
        let insists = match properties.get(CLIENT_AUTH).map(str::to_ascii_lowercase).as_deref() {
            _ if between_nodes => Some(true),
            None | Some("none") => None,
            Some("requested") => Some(false),
            Some("required") => Some(true),
            Some(_) => return Err(TlsError::setting(CLIENT_AUTH, "must be required, requested or none")),
        };
        let builder = cipher_suites::begin(properties, ServerConfig::builder_with_provider)?;
        let builder = match (insists, trust.clone()) {
            (None, _) => builder.with_no_client_auth(),
            (Some(insists), Some(mut trust)) => {
                trust.insists = insists;
                builder.with_client_cert_verifier(Arc::new(trust))
            }
            // Kafka takes the roots of the system then, and with them whoever has bought a certificate.
            (Some(_), None) => {
                let problem = "needed to verify client certificates; set it to a store with their issuers";
                return Err(TlsError::setting(TRUST_STORE, problem));
            }
        };
        let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&own.key))));
        config.ignore_client_order = true;
        // A session that is resumed would outlive its client's certificate.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        // Without it, two sessions of TLS 1.2 can be made to export the same key, and nodes bind their secret to that.
        config.require_ems |= between_nodes;
        let dialling = trust.clone().filter(|_| between_nodes);
        Ok(State {
            properties: properties.clone(),
            dialling: (dialling.map(|trust| client::configure(properties, Some(&own), trust))).transpose()?,
            rules: Rules::parse(properties.get(RULES).unwrap_or("DEFAULT"))?,
            config: Arc::new(config),
            own,
            trust,
        })
    }

    /// What may take its place without locking out those who connect today.
    fn successor(&self, properties: &Properties, stores: &Stores) -> Result<Self, TlsError> {
        let next = State::new(properties, stores, self.dialling.is_some())?;
        let (old, new) = (&self.own.info, &next.own.info);
        let allows = |name| self.properties.is_true(name);
        if !allows("ssl.allow.dn.changes") && old.subject.to_lowercase() != new.subject.to_lowercase() {
            let (old, new) = (old.subject.clone(), new.subject.clone());
            return Err(TlsError::OtherName { old, new });
        }
        let (mut lost, kept) = (old.alternatives(), new.alternatives());
        lost.retain(|host| !kept.contains(host));
        if !allows("ssl.allow.san.changes") && !lost.is_empty() {
            return Err(TlsError::FewerHosts { lost: lost.join(", ") });
        }
        match new.check_own_time(UnixTime::now()) {
            // The other nodes may still have the old stores, or have the new ones already.
            Ok(()) => self.check_accepts(&next).and_then(|()| next.check_accepts(&next))?,
            Err(error) if old != new => return Err(error),
            Err(_) => {}
        }
        Ok(next)
    }

    /// Whether a node with these stores takes the certificate of `other`, at both ends of a connection.
    fn check_accepts(&self, other: &State) -> Result<(), TlsError> {
        let (Some(mut trust), Some(_)) = (self.trust.clone(), &self.dialling) else {
            return Ok(());
        };
        trust.checks_host = false;
        let (certificate, issuers) = other.own.key.cert.split_first().expect("a key has its certificate");
        let (any_host, now) = (ServerName::from(Ipv4Addr::UNSPECIFIED), UnixTime::now());
        let as_server = trust.verify_server_cert(certificate, issuers, &any_host, &[], now);
        let as_both = as_server.and_then(|_| trust.verify_client_cert(certificate, issuers, now));
        as_both
            .map(drop)
            .map_err(|error| TlsError::NotMutual(diagnostics::in_words(&error)))
    }
}
