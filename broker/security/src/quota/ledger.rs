//! What each client has used of its quotas.
//!
//! An account is known by a hash with a secret key, so a long client id takes no room. It is dropped when it says nothing any more.
//! While [`MAX_ACCOUNTS`] say something, newcomers under a default share a few accounts: they are slowed down, not let off.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use parking_lot::Mutex;

use super::rate::{Rate, Windows};
use super::rules::{Allowance, Kind};
use super::token_bucket::Bucket;

/// The most accounts under defaults. Those whom a quota names have theirs in any case.
pub const MAX_ACCOUNTS: usize = 1 << 16;
/// Parts with a lock of their own.
const SHARDS: usize = 16;
/// A part is searched for accounts that can go at most so often.
const SWEEP_EACH_MS: u64 = 1000;

/// An account in a [`Ledger`], with its limit.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Account {
    /// What it counts.
    pub kind: Kind,
    /// So much a second.
    pub limit: f64,
    key: u64,
    /// The key of the account that a user's clients share which find no room, so that no other user pays for them.
    of_user: Option<u64>,
    is_default: bool,
}

/// What becomes of something that is asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Verdict {
    /// Whether it may be had. Only then is it counted.
    pub is_granted: bool,
    /// How long the client is to pause.
    pub pause_ms: u64,
}

#[derive(Debug, Default)]
struct Usage {
    rate: Rate,
    bucket: Bucket,
    /// From then on it is as a new one.
    idle_at_ms: u64,
}

#[derive(Debug, Default)]
struct Shard {
    accounts: HashMap<u64, Usage>,
    /// Of those who have found no room, by kind.
    crowd: [Usage; Kind::ALL.len()],
    swept_at_ms: u64,
}

/// All accounts of a broker.
#[derive(Debug)]
pub struct Ledger {
    windows: Windows,
    of_mutations: Windows,
    hasher: RandomState,
    shards: [Mutex<Shard>; SHARDS],
}

impl Ledger {
    /// Measures over `windows`, but mutations over their own.
    pub fn new(windows: Windows, of_mutations: Windows) -> Self {
        Ledger {
            windows,
            of_mutations,
            hasher: RandomState::new(),
            shards: Default::default(),
        }
    }

    /// The account of those who share an allowance.
    pub fn account(&self, of: &Allowance<'_>) -> Account {
        Account {
            kind: of.kind,
            limit: of.limit,
            key: self.hasher.hash_one((of.kind, of.user, of.client_id, of.address)),
            of_user: (of.user.and(of.client_id)).map(|_| self.hasher.hash_one((of.kind, of.user))),
            is_default: of.is_default,
        }
    }

    /// How much of an account's can be used at once.
    pub fn burst(&self, account: Account) -> f64 {
        self.windows.burst(account.limit)
    }

    /// Counts what was used; how long the client is to pause. For its time a client pauses one window at most, so that one slow request
    /// does not stop it for long.
    pub fn charge(&self, account: Account, amount: f64, now_ms: u64) -> u64 {
        self.with(account, now_ms, |usage| self.add(account, usage, amount, now_ms))
    }

    /// Counts what is asked for, if it may be had.
    ///
    /// Mutations may while their bucket is not overdrawn, and only who is refused has to pause. Anything else may while it keeps the rate
    /// within the limit, or nothing was used lately: else what is larger than a burst could never be had.
    pub fn ask(&self, account: Account, amount: f64, now_ms: u64) -> Verdict {
        let Account { kind, limit, .. } = account;
        self.with(account, now_ms, |usage| {
            let wait_ms = match kind {
                Kind::Mutation => usage.bucket.pause_ms(limit, self.of_mutations, now_ms),
                _ => {
                    let until_empty = usage.rate.empty_at_ms(self.windows).saturating_sub(now_ms);
                    until_empty.min(usage.rate.pause_ms(amount, limit, self.windows, now_ms))
                }
            };
            if wait_ms > 0 {
                return Verdict {
                    is_granted: false,
                    pause_ms: self.bounded(kind, wait_ms),
                };
            }
            let pause_ms = self.add(account, usage, amount, now_ms);
            Verdict {
                is_granted: true,
                pause_ms: if kind == Kind::Mutation { 0 } else { pause_ms },
            }
        })
    }

    /// How many accounts are kept.
    pub fn accounts(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().accounts.len()).sum()
    }

    fn add(&self, account: Account, usage: &mut Usage, amount: f64, now_ms: u64) -> u64 {
        let Account { kind, limit, .. } = account;
        if kind == Kind::Mutation {
            usage.bucket.take(amount, limit, now_ms);
            usage.idle_at_ms = usage.bucket.full_at_ms(limit);
            return usage.bucket.pause_ms(limit, self.of_mutations, now_ms);
        }
        if amount > 0.0 {
            usage.rate.add(amount, self.windows, now_ms);
            usage.idle_at_ms = usage.rate.empty_at_ms(self.windows);
        }
        self.bounded(kind, usage.rate.pause_ms(0.0, limit, self.windows, now_ms))
    }

    fn bounded(&self, kind: Kind, pause_ms: u64) -> u64 {
        match kind {
            Kind::Request | Kind::Connection => pause_ms.min(self.windows.millis),
            Kind::Produce | Kind::Consume | Kind::Mutation => pause_ms,
        }
    }

    fn with<R>(&self, account: Account, now_ms: u64, act: impl FnOnce(&mut Usage) -> R) -> R {
        let mut shard = self.shards[(account.key % SHARDS as u64) as usize].lock();
        if let Some(usage) = shard.accounts.get_mut(&account.key) {
            return act(usage);
        }
        if now_ms.saturating_sub(shard.swept_at_ms) >= SWEEP_EACH_MS {
            shard.accounts.retain(|_, usage| usage.idle_at_ms > now_ms);
            shard.swept_at_ms = now_ms;
        }
        if !account.is_default || shard.accounts.len() < MAX_ACCOUNTS / SHARDS {
            return act(shard.accounts.entry(account.key).or_default());
        }
        let Some(key) = account.of_user else {
            return act(&mut shard.crowd[account.kind as usize]);
        };
        drop(shard);
        act(self.shards[(key % SHARDS as u64) as usize]
            .lock()
            .accounts
            .entry(key)
            .or_default())
    }
}
