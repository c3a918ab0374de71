//! A client that has quotas, for as long as one request takes.

use std::fmt;
use std::sync::Arc;

use security::quota::{Account, Kind, Rules, Verdict};

use super::Quotas;

/// Of a name, so many characters are kept for the log.
const SHOWN: usize = 100;

/// A client with its accounts. Of a kind of which it has no quota it may use any amount.
#[derive(Debug)]
pub struct Client {
    quotas: Arc<Quotas>,
    /// By the number of their kind.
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
            user: user.chars().take(SHOWN).collect(),
            id: id.chars().take(SHOWN).collect(),
        })
    }

    /// Counts what it has used; for how many milliseconds it is to pause.
    pub fn charge(&self, kind: Kind, amount: f64) -> u64 {
        let pause_ms = self.count(kind, amount);
        self.quotas.note(kind, pause_ms, self);
        pause_ms
    }

    /// The same, where no pause follows.
    pub(super) fn count(&self, kind: Kind, amount: f64) -> u64 {
        let charge = |account| self.quotas.ledger.charge(account, amount, self.quotas.now_ms());
        self.accounts[kind as usize].map_or(0, charge)
    }

    /// Counts what it asks for, if it may have it.
    pub fn ask(&self, kind: Kind, amount: f64) -> Verdict {
        let Some(account) = self.accounts[kind as usize] else {
            return Verdict {
                is_granted: true,
                pause_ms: 0,
            };
        };
        let verdict = self.quotas.ledger.ask(account, amount, self.quotas.now_ms());
        self.quotas.note(kind, verdict.pause_ms, self);
        verdict
    }

    /// Whether it has read more lately than it may.
    pub fn has_read_too_much(&self) -> bool {
        self.count(Kind::Consume, 0.0) > 0
    }

    /// The most bytes that it may read at once; at least 1.
    pub fn most_read(&self) -> u64 {
        let burst = |account| self.quotas.ledger.burst(account) as u64;
        self.accounts[Kind::Consume as usize].map_or(u64::MAX, burst).max(1)
    }
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "user {:?} with client id {:?}", self.user, self.id)
    }
}
