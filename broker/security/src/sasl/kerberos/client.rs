//! A client's side of GSSAPI.
//!
//! Each login acquires its credential anew. With a keytab, the library then replaces a ticket that is past half of its
//! lifetime; with a ticket cache, it sees the result of a later `kinit`.

use std::sync::Arc;

use tokio::sync::Mutex;

use super::error::GssError;
use super::gssapi::{Context, Credential, Name, Usage, destroy_cache};
use super::{HTTP_PURPOSE, NO_SECURITY_LAYER, allows_no_security_layer, keytab_name, service_name};
use crate::Properties;
use crate::sasl::jaas::{JAAS, Jaas};
use crate::sasl::{SaslError, random_bytes};

/// A client's Kerberos settings.
pub(in crate::sasl) struct Initiator {
    source: Source,
    principal: Option<String>,
    service: String,
    /// Held during a login, so that an unresponsive KDC blocks only one thread.
    turn: Arc<Mutex<()>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::sasl) enum Transport {
    Sasl,
    /// The first message is the only one.
    Http,
}

enum Source {
    Keytab {
        path: String,
        memory_cache: String,
    },
    /// `None` is the default cache of the OS user.
    TicketCache(Option<String>),
}

impl Initiator {
    /// Reads Java's login module or librdkafka's properties. Opens no file.
    pub(in crate::sasl) fn new(properties: &Properties, jaas: &Jaas) -> Result<Self, SaslError> {
        let options = &jaas.options;
        let (uses_keytab, uses_cache) = (options.is_true("useKeyTab"), options.is_true("useTicketCache"));
        let keytab = options.get("keyTab").filter(|_| uses_keytab || !uses_cache);
        let keytab = keytab.or(properties.get("sasl.kerberos.keytab"));
        let principal = options
            .get("principal")
            .or(keytab.and(properties.get("sasl.kerberos.principal")));
        let source = match keytab {
            Some(_) if principal.is_none() => {
                let problem = "has no principal, which a keytab needs: add it, or set sasl.kerberos.principal";
                return Err(SaslError::invalid_setting(JAAS, problem));
            }
            Some(path) => Source::Keytab {
                path: path.to_owned(),
                memory_cache: format!("MEMORY:weir-{:x}", u128::from_le_bytes(random_bytes())),
            },
            None if uses_keytab && !uses_cache => {
                return Err(SaslError::invalid_setting(JAAS, "has useKeyTab=true, but no keyTab"));
            }
            None => Source::TicketCache(options.get("ticketCache").map(str::to_owned)),
        };
        Ok(Initiator {
            source,
            principal: principal.map(str::to_owned),
            service: service_name(properties, jaas)?.to_owned(),
            turn: Arc::default(),
        })
    }

    /// The keytab or ticket cache, or an empty string for the default cache.
    pub(in crate::sasl) fn file(&self) -> &str {
        match &self.source {
            Source::Keytab { path, .. } | Source::TicketCache(Some(path)) => path,
            Source::TicketCache(None) => "",
        }
    }

    /// Gets a ticket for the broker on `host`, and returns the first message.
    pub(in crate::sasl) async fn begin(
        self: &Arc<Self>,
        host: Option<&str>,
        transport: Transport,
    ) -> Result<(KerberosClient, Vec<u8>), SaslError> {
        let host = host.ok_or(SaslError::Server("GSSAPI needs the broker's host name"))?;
        let (this, target) = (self.clone(), format!("{}@{host}", self.service));
        let turn = self.turn.clone().lock_owned().await;
        let begun = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            match (this.initiate(&target, transport), &this.source) {
                // While the cache has an old ticket, the library hides why it got no new one.
                (Err(error), Source::Keytab { memory_cache, .. }) if error.is_ticket_expired() => {
                    destroy_cache(memory_cache);
                    this.initiate(&target, transport)
                }
                (result, _) => result,
            }
        });
        let begun = begun
            .await
            .unwrap_or_else(|error| Err(GssError::new(error.to_string())));
        begun.map_err(|error| SaslError::Provider {
            what: "a Kerberos ticket",
            place: match &self.source {
                Source::Keytab { path, .. } => format!("the KDC with the keytab {path}"),
                Source::TicketCache(Some(path)) => format!("kinit's cache {path}"),
                Source::TicketCache(None) => "kinit's default cache".to_owned(),
            },
            problem: error.to_string(),
        })
    }

    fn initiate(&self, target: &str, transport: Transport) -> Result<(KerberosClient, Vec<u8>), GssError> {
        let name = self.principal.as_deref().map(Name::principal).transpose()?;
        let (name, usage) = (name.as_ref(), Usage::Initiate);
        let credential = match &self.source {
            Source::Keytab { path, memory_cache } => {
                let keytab = keytab_name(path)?;
                // As an initiator, the library would report a missing key as a missing ticket cache.
                Credential::acquire(name, Usage::Accept, &[(c"keytab", &keytab)])?;
                Credential::acquire(name, usage, &[(c"client_keytab", &keytab), (c"ccache", memory_cache)])?
            }
            Source::TicketCache(Some(path)) => Credential::acquire(name, usage, &[(c"ccache", path)])?,
            Source::TicketCache(None) => Credential::acquire(name, usage, &[])?,
        };
        let (mut context, server) = (Context::new(), Name::service(target)?);
        let mut token = context.initiate(&credential, &server, transport == Transport::Sasl, None)?;
        if transport == Transport::Http {
            let signed = context.sign(HTTP_PURPOSE)?;
            token = [(signed.len() as u32).to_be_bytes().to_vec(), signed, token].concat();
        }
        let stage = Stage::SentTicket(credential, server);
        Ok((KerberosClient { context, stage }, token))
    }
}

impl Drop for Initiator {
    fn drop(&mut self) {
        if let Source::Keytab { memory_cache, .. } = &self.source {
            destroy_cache(memory_cache);
        }
    }
}

/// An exchange after its first message. The remaining steps do not contact the KDC.
pub(in crate::sasl) struct KerberosClient {
    context: Context,
    stage: Stage,
}

enum Stage {
    SentTicket(Credential, Name),
    VerifiedServer,
    ChoseLayer,
}

impl KerberosClient {
    pub(in crate::sasl) fn step(&mut self, reply: &[u8]) -> Result<Option<Vec<u8>>, SaslError> {
        let failed = |error: GssError| SaslError::Provider {
            what: "a valid Kerberos reply",
            place: "the broker".to_owned(),
            problem: error.to_string(),
        };
        let (next, stage) = match &self.stage {
            Stage::SentTicket(own, server) => (
                self.context.initiate(own, server, true, Some(reply)),
                Stage::VerifiedServer,
            ),
            Stage::VerifiedServer => match allows_no_security_layer(&self.context.verify(reply).map_err(failed)?) {
                true => (self.context.sign(&NO_SECURITY_LAYER), Stage::ChoseLayer),
                false => return Err(SaslError::Server("the server requires a SASL security layer")),
            },
            Stage::ChoseLayer => return Ok(None),
        };
        let next = next.map_err(failed)?;
        self.stage = stage;
        Ok(Some(next))
    }
}
