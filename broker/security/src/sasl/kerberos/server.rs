//! A listener's side of GSSAPI. It never contacts the KDC, and reads the keytab anew for each login.

use super::error::GssError;
use super::gssapi::{Context, Credential, Name, Usage};
use super::rules::{RULES, Rules};
use super::{
    HTTP_PURPOSE, LOGIN_MODULE, MECHANISM, NO_SECURITY_LAYER, allows_no_security_layer, keytab_name, service_name,
};
use crate::sasl::jaas::{JAAS, Jaas};
use crate::sasl::login::Verifier;
use crate::sasl::{Login, Refusal, SaslError, Step};
use crate::{Proof, Properties};

/// The library's messages quote names from the client's token.
const MAX_REASON_CHARS: usize = 512;
/// A KDC may issue tickets for this principal to anybody (RFC 8062).
const ANONYMOUS: &str = "WELLKNOWN/ANONYMOUS@";

/// A listener's Kerberos settings.
pub(in crate::sasl) struct Acceptor {
    keytab: String,
    /// `None` accepts tickets for `service` on any host that the keytab has a key for.
    principal: Option<String>,
    service: String,
    rules: Rules,
    /// From `krb5.conf`. Without one, it is the realm of the key that accepts a ticket.
    default_realm: Option<String>,
}

impl Acceptor {
    /// Loads the library, and checks that the keytab has a key for the principal.
    pub(in crate::sasl) fn new(properties: &Properties) -> Result<Self, SaslError> {
        let jaas = Jaas::from_properties(properties)?;
        let keytab = jaas.options.get("keyTab").ok_or_else(|| {
            let problem = format!(
                "has no keyTab, which GSSAPI needs: use {LOGIN_MODULE} required useKeyTab=true keyTab=\"FILE\" \
                 principal=\"kafka/HOST@REALM\";"
            );
            SaslError::invalid_setting(JAAS, problem)
        })?;
        let principal = jaas.options.get("principal").filter(|it| *it != "*");
        let in_default_realm = Name::principal("any").and_then(|it| it.canonical()).ok();
        let acceptor = Acceptor {
            keytab: keytab.to_owned(),
            principal: principal.map(str::to_owned),
            service: service_name(properties, &jaas)?.to_owned(),
            rules: Rules::new(properties)?,
            default_realm: in_default_realm.as_deref().and_then(realm_of).map(str::to_owned),
        };
        acceptor.credential()?;
        Ok(acceptor)
    }

    /// Verifies a client's first token. Returns the reply too, which is empty without mutual authentication.
    pub(in crate::sasl) fn accept(&self, token: &[u8], now_ms: i64) -> Result<(KerberosServer, Vec<u8>), Refusal> {
        let credential = self.credential().map_err(|error| invalid(error.to_string()))?;
        let mut context = Context::new();
        let (client, reply) = context.accept(&credential, token)?;
        let principal = client.canonical()?;
        if principal.starts_with(ANONYMOUS) {
            return Err(invalid("the ticket is anonymous"));
        }
        let (own, seconds) = context.ticket()?;
        let own = own.canonical()?;
        let realm = self.default_realm.as_deref().or(realm_of(&own));
        let user = self.rules.apply(&principal, realm).map_err(|why| {
            let reason = format!("{RULES} gives the principal no user name: {why}");
            let logged = format!("{reason}; the default realm is {}", realm.unwrap_or("not set"));
            Refusal::new(format!("Authentication failed: {reason}"), logged).with_user(&principal)
        })?;
        let verifier = Verifier::Ticket(now_ms + 1000 * i64::from(seconds));
        let server = KerberosServer {
            context,
            login: Login::new(&user, Proof::Password, None, verifier),
            has_offered_layer: false,
        };
        Ok((server, reply))
    }

    /// Verifies the token of an HTTP request.
    pub(in crate::sasl) fn accept_http(&self, token: &[u8], now_ms: i64) -> Result<Login, Refusal> {
        let unsigned = || invalid("the token is not signed for HTTP: SPNEGO and bare tickets are not supported");
        let (length, rest) = token.split_first_chunk::<4>().ok_or_else(unsigned)?;
        let length = u32::from_be_bytes(*length) as usize;
        let (signed, ticket) = rest.split_at_checked(length).ok_or_else(unsigned)?;
        let (mut server, _) = self.accept(ticket, now_ms)?;
        if server.context.verify(signed)? != HTTP_PURPOSE {
            return Err(unsigned());
        }
        Ok(server.login)
    }

    fn credential(&self) -> Result<Credential, SaslError> {
        let acquire = || {
            let keytab = keytab_name(&self.keytab)?;
            let name = match &self.principal {
                Some(principal) => Name::principal(principal)?,
                None => Name::service(&self.service)?,
            };
            Credential::acquire(Some(&name), Usage::Accept, &[(c"keytab", &keytab)])
        };
        acquire().map_err(|error| SaslError::Provider {
            what: "the Kerberos key",
            place: format!("the keytab {}", self.keytab),
            problem: error.to_string(),
        })
    }
}

/// An exchange whose ticket has been accepted.
pub(in crate::sasl) struct KerberosServer {
    context: Context,
    login: Login,
    has_offered_layer: bool,
}

impl KerberosServer {
    /// The first call offers the security layer, and the second checks the client's choice.
    pub(in crate::sasl) fn step(&mut self, message: &[u8]) -> Result<Step, Refusal> {
        if !std::mem::replace(&mut self.has_offered_layer, true) {
            return Ok(Step::Challenge(self.context.sign(&NO_SECURITY_LAYER)?));
        }
        // An authorization id may follow the choice. As in Kafka, it is ignored.
        if !allows_no_security_layer(&self.context.verify(message)?) {
            return Err(invalid("the client requires a SASL security layer: use TLS instead"));
        }
        let (reply, login) = (Vec::new(), self.login.clone());
        Ok(Step::Done { reply, login })
    }
}

impl From<GssError> for Refusal {
    fn from(error: GssError) -> Self {
        let reason = error.to_string().replace(char::is_control, " ");
        let mut refusal = invalid(reason.chars().take(MAX_REASON_CHARS).collect::<String>());
        refusal
            .client_message
            .extend(error.cause().map(|cause| format!(": {cause}")));
        refusal
    }
}

fn realm_of(principal: &str) -> Option<&str> {
    principal.rsplit_once('@').map(|(_, realm)| realm)
}

fn invalid(reason: impl Into<String>) -> Refusal {
    Refusal::invalid_credentials(MECHANISM, reason)
}
