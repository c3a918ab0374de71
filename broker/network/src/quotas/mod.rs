//! Clients' quotas on this broker: those that the metadata has, what is used of them, and who was told to pause.
//!
//! Invariant: while no quota is set nothing is measured, and a request costs one look at the metadata. Nodes have none. What decides is
//! in [`security::quota`]; `api/throttle` applies it to Kafka's requests, [`ByteThrottle`] to those of the other protocols.

mod client;
mod throttle;

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use node::Node;
use node::metadata::image::ClientQuotas;
use node::metadata::record::EntityPart;
use parking_lot::Mutex;
use security::Identity;
use security::quota::{Allowance, Entity, Kind, Ledger, Rules};
use weir_config::quotas::QuotaConfig;
use weir_metrics::{Collector, Kind as Family, TextWriter};

pub use client::Client;
pub use throttle::ByteThrottle;

// Released names.
pub use self::ByteThrottle as Toll;

const LOG_TARGET: &str = "broker::quotas";

/// So many times a second one user may make, renew or end delegation tokens.
const TOKEN_CHANGES: f64 = 10.0;

/// The quotas of a broker's clients.
#[derive(Debug)]
pub struct Quotas {
    node: Arc<Node>,
    in_force: ArcSwap<InForce>,
    /// Held while rules are made anew.
    reading: Mutex<()>,
    ledger: Ledger,
    /// By kind.
    paused: [Paused; Kind::ALL.len()],
}

/// Rules, and the part of the metadata that they were made of.
#[derive(Debug, Default)]
struct InForce {
    source: Arc<ClientQuotas>,
    rules: Rules,
}

#[derive(Debug, Default)]
struct Paused {
    times: AtomicU64,
    millis: AtomicU64,
}

impl Quotas {
    /// Follows the metadata of this node.
    pub fn new(node: Arc<Node>, config: &QuotaConfig) -> Self {
        Quotas {
            node,
            in_force: ArcSwap::default(),
            reading: Mutex::new(()),
            ledger: Ledger::new(config.windows, config.windows_of_mutations),
            paused: Default::default(),
        }
    }

    /// The client with this identity and id, if it has any quota.
    pub fn of(self: &Arc<Self>, identity: &Identity, client_id: &str) -> Option<Client> {
        let in_force = self.in_force().filter(|_| !identity.is_node())?;
        Client::new(self, &in_force.rules, &identity.principal.name, client_id)
    }

    /// Counts a new connection, unless its address makes too many: then it is to be closed, after this time.
    pub fn refuses_connection(&self, address: IpAddr) -> Option<Duration> {
        let account = self.ledger.account(&self.in_force()?.rules.of_address(address)?);
        let verdict = self.ledger.ask(account, 1.0, self.now_ms());
        (!verdict.is_granted).then(|| {
            self.note(Kind::Connection, verdict.pause_ms, &address);
            Duration::from_millis(verdict.pause_ms)
        })
    }

    /// Counts a change of a delegation token; how long it has to wait. It takes no rule, and stays in the metadata's log for good.
    pub fn pause_for_token(&self, identity: &Identity) -> Duration {
        let account = self.ledger.account(&Allowance {
            kind: Kind::Mutation,
            limit: TOKEN_CHANGES,
            user: Some(&identity.principal.name),
            client_id: None,
            // No quota has both a user and an address.
            address: Some(Ipv4Addr::UNSPECIFIED.into()),
            is_default: true,
        });
        Duration::from_millis(self.ledger.charge(account, 1.0, self.now_ms()))
    }

    fn in_force(&self) -> Option<Guard<Arc<InForce>>> {
        let image = self.node.image();
        if image.client_quotas().is_empty() {
            return None;
        }
        if !Arc::ptr_eq(&self.in_force.load().source, image.client_quotas()) {
            self.read_anew();
        }
        Some(self.in_force.load())
    }

    #[cold]
    fn read_anew(&self) {
        let _one_at_a_time = self.reading.lock();
        let source = self.node.image().client_quotas().clone();
        if !Arc::ptr_eq(&self.in_force.load().source, &source) {
            let rules = rules_of(&source);
            self.in_force.store(Arc::new(InForce { source, rules }));
        }
    }

    fn now_ms(&self) -> u64 {
        self.node.clock().monotonic_ms()
    }

    /// Counts that somebody has to pause, and says so now and then.
    fn note(&self, kind: Kind, pause_ms: u64, who: &dyn std::fmt::Display) {
        if pause_ms == 0 {
            return;
        }
        let paused = &self.paused[kind as usize];
        paused.times.fetch_add(1, Relaxed);
        paused.millis.fetch_add(pause_ms, Relaxed);
        if let Some(repeated) = self.node.may_say("a quota", &kind.key()) {
            tracing::info!(target: LOG_TARGET, quota = kind.key(), %who, pause_ms, repeated, "a client exceeded its quota");
        }
    }
}

/// The entity that the parts of a record name, or why they name none.
pub fn entity_of(parts: &[EntityPart]) -> Result<Entity<'_>, String> {
    Entity::new(parts.iter().map(|it| (&*it.entity_type, it.entity_name.as_deref())))
}

/// What does not pass the checks counts as not set.
fn rules_of(quotas: &ClientQuotas) -> Rules {
    let mut rules = Rules::default();
    for (parts, values) in quotas.iter() {
        let Ok(entity) = entity_of(parts) else { continue };
        for (key, limit) in values {
            if let Some(kind) = Kind::of_key(key).filter(|kind| entity.can_have(*kind) && kind.check(*limit).is_ok()) {
                rules.set(entity, kind, *limit);
            }
        }
    }
    rules
}

impl Collector for Quotas {
    fn collect(&self, out: &mut TextWriter) {
        let by_kind = || Kind::ALL.iter().map(|kind| [("quota", kind.key())]).zip(&self.paused);
        let help = "Times a client exceeded a quota.";
        out.family("weir_quota_throttled_total", Family::Counter, help);
        by_kind().for_each(|(labels, paused)| out.sample(&labels, paused.times.load(Relaxed)));
        let help = "Total throttle time imposed on clients by quotas.";
        out.family("weir_quota_throttled_seconds_total", Family::Counter, help);
        by_kind().for_each(|(labels, paused)| out.sample(&labels, paused.millis.load(Relaxed) as f64 / 1000.0));
        let help = "Accounts in which quota usage is tracked.";
        out.gauge("weir_quota_accounts", help, self.ledger.accounts());
    }
}
