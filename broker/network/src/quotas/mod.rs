//! Client quotas on this broker: the limits from the metadata, usage and throttle metrics.
//!
//! Invariant: if no quota is set, nothing is measured and a request costs one metadata lookup. Peer nodes are exempt.
//! The logic is in [`security::quota`]; `api/throttle` applies it to Kafka requests, and [`ByteThrottle`] to the other
//! protocols.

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

/// Per-user rate limit for creating, renewing and expiring delegation tokens.
const TOKEN_CHANGES_PER_SECOND: f64 = 10.0;

/// The quotas of a broker's clients.
#[derive(Debug)]
pub struct Quotas {
    node: Arc<Node>,
    loaded: ArcSwap<LoadedQuotas>,
    /// Held while the rules are rebuilt.
    reload_lock: Mutex<()>,
    ledger: Ledger,
    /// Indexed by [`Kind`].
    throttled: [ThrottleStats; Kind::ALL.len()],
}

/// Quota rules and the metadata they were built from.
#[derive(Debug, Default)]
struct LoadedQuotas {
    source: Arc<ClientQuotas>,
    rules: Rules,
}

#[derive(Debug, Default)]
struct ThrottleStats {
    count: AtomicU64,
    millis: AtomicU64,
}

impl Quotas {
    /// Uses the quotas in `node`'s metadata, including later changes.
    pub fn new(node: Arc<Node>, config: &QuotaConfig) -> Self {
        Quotas {
            node,
            loaded: ArcSwap::default(),
            reload_lock: Mutex::new(()),
            ledger: Ledger::new(config.windows, config.windows_of_mutations),
            throttled: Default::default(),
        }
    }

    /// Returns the client's quota state, or `None` if no quota applies.
    pub fn of(self: &Arc<Self>, identity: &Identity, client_id: &str) -> Option<Client> {
        let loaded = self.current_rules().filter(|_| !identity.is_node())?;
        Client::new(self, &loaded.rules, &identity.principal.name, client_id)
    }

    /// Counts a new connection. If its address exceeds its connection rate, returns the delay after which to close it.
    pub fn refuses_connection(&self, address: IpAddr) -> Option<Duration> {
        let account = self.ledger.account(&self.current_rules()?.rules.of_address(address)?);
        let verdict = self.ledger.try_charge(account, 1.0, self.now_ms());
        (!verdict.is_granted).then(|| {
            self.record_throttle(Kind::Connection, verdict.pause_ms, &address);
            Duration::from_millis(verdict.pause_ms)
        })
    }

    /// Counts a delegation token change and returns its throttle time. Such changes need no ACL and are written to the
    /// metadata log, so they are always limited.
    pub fn pause_for_token(&self, identity: &Identity) -> Duration {
        let account = self.ledger.account(&Allowance {
            kind: Kind::Mutation,
            limit: TOKEN_CHANGES_PER_SECOND,
            user: Some(&identity.principal.name),
            client_id: None,
            // No real quota has both a user and an address, so this key cannot collide.
            address: Some(Ipv4Addr::UNSPECIFIED.into()),
            is_default: true,
        });
        Duration::from_millis(self.ledger.charge(account, 1.0, self.now_ms()))
    }

    fn current_rules(&self) -> Option<Guard<Arc<LoadedQuotas>>> {
        let image = self.node.image();
        if image.client_quotas().is_empty() {
            return None;
        }
        if !Arc::ptr_eq(&self.loaded.load().source, image.client_quotas()) {
            self.reload();
        }
        Some(self.loaded.load())
    }

    #[cold]
    fn reload(&self) {
        let _one_at_a_time = self.reload_lock.lock();
        let source = self.node.image().client_quotas().clone();
        if !Arc::ptr_eq(&self.loaded.load().source, &source) {
            let rules = rules_of(&source);
            self.loaded.store(Arc::new(LoadedQuotas { source, rules }));
        }
    }

    fn now_ms(&self) -> u64 {
        self.node.clock().monotonic_ms()
    }

    /// Updates the throttle metrics and writes a rate-limited log line.
    fn record_throttle(&self, kind: Kind, pause_ms: u64, who: &dyn std::fmt::Display) {
        if pause_ms == 0 {
            return;
        }
        let throttled = &self.throttled[kind as usize];
        throttled.count.fetch_add(1, Relaxed);
        throttled.millis.fetch_add(pause_ms, Relaxed);
        if let Some(repeated) = self.node.allow_log("a quota", &kind.key()) {
            tracing::info!(quota = kind.key(), %who, pause_ms, repeated, "a client exceeded its quota");
        }
    }
}

/// Parses the entity of a quota record.
pub fn entity_of(parts: &[EntityPart]) -> Result<Entity<'_>, String> {
    Entity::new(parts.iter().map(|it| (&*it.entity_type, it.entity_name.as_deref())))
}

/// Builds the rules, ignoring invalid quotas.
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
        let by_kind = || {
            Kind::ALL
                .iter()
                .map(|kind| [("quota", kind.key())])
                .zip(&self.throttled)
        };
        let help = "Times a client exceeded a quota.";
        out.family("weir_quota_throttled_total", Family::Counter, help);
        by_kind().for_each(|(labels, throttled)| out.sample(&labels, throttled.count.load(Relaxed)));
        let help = "Total throttle time imposed on clients by quotas.";
        out.family("weir_quota_throttled_seconds_total", Family::Counter, help);
        by_kind().for_each(|(labels, throttled)| out.sample(&labels, throttled.millis.load(Relaxed) as f64 / 1000.0));
        let help = "Accounts in which quota usage is tracked.";
        out.gauge("weir_quota_accounts", help, self.ledger.accounts());
    }
}
