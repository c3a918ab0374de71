//! A client's quotas for the duration of one request.

use std::fmt;
use std::sync::Arc;

use security::quota::{Account, Kind, Rules, Verdict};

use super::Quotas;

/// User names and client ids are truncated to this length for logging.
const MAX_NAME_CHARS: usize = 100;

/// A client's usage accounts. A quota kind without an account is unlimited.
#[derive(Debug)]
pub struct Client {
    quotas: Arc<Quotas>,
    /// Indexed by [`Kind`].
    accounts: [Option<Account>; Kind::ALL.len()],
    user: String,
    id: String,
}

impl Client {
    pub(super) fn new(quotas: &Arc<Quotas>, rules: &Rules, user: &str, id: &str) -> Option<Self> {
        let account = |kind| Some(quotas.ledger.account(&rules.of_client(kind, user, id)?));
        let accounts = Kind::ALL.map(account);
        accounts.iter().any(Option::is_some).then(|| Client {
            quotas: quotas.clone(),
            accounts,
            user: user.chars().take(MAX_NAME_CHARS).collect(),
            id: id.chars().take(MAX_NAME_CHARS).collect(),
        })
    }

    /// Records usage and returns the throttle time in milliseconds.
    pub fn charge(&self, kind: Kind, amount: f64) -> u64 {
        let pause_ms = self.record_usage(kind, amount);
        self.quotas.record_throttle(kind, pause_ms, self);
        pause_ms
    }

    /// Like [`Self::charge`] without metrics or logging, for callers that do not throttle.
    pub(super) fn record_usage(&self, kind: Kind, amount: f64) -> u64 {
        let charge = |account| self.quotas.ledger.charge(account, amount, self.quotas.now_ms());
        self.accounts[kind as usize].map_or(0, charge)
    }

    /// Charges `amount` only if the quota allows it.
    pub fn try_charge(&self, kind: Kind, amount: f64) -> Verdict {
        let Some(account) = self.accounts[kind as usize] else {
            return Verdict {
                is_granted: true,
                pause_ms: 0,
            };
        };
        let verdict = self.quotas.ledger.try_charge(account, amount, self.quotas.now_ms());
        self.quotas.record_throttle(kind, verdict.pause_ms, self);
        verdict
    }

    /// Whether the client is over its consumer byte rate.
    pub fn has_read_too_much(&self) -> bool {
        self.record_usage(Kind::Consume, 0.0) > 0
    }

    /// The maximum bytes that the quota allows in one fetch; at least 1.
    pub fn max_fetch_bytes(&self) -> u64 {
        let burst = |account| self.quotas.ledger.burst(account) as u64;
        self.accounts[Kind::Consume as usize].map_or(u64::MAX, burst).max(1)
    }
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "user {:?} with client id {:?}", self.user, self.id)
    }
}
