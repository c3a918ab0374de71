//! Tracks quota usage per client.
//!
//! Accounts are identified by a keyed hash, so long client ids cost no memory, and are dropped when idle. Beyond
//! [`MAX_ACCOUNTS`], new clients under a default quota share overflow accounts, so they are still throttled.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use parking_lot::Mutex;

use super::rate::{Rate, Windows};
use super::rules::{Allowance, Kind};
use super::token_bucket::Bucket;

/// Maximum accounts under default quotas. Clients with an explicit quota always get their own.
pub const MAX_ACCOUNTS: usize = 1 << 16;
const SHARDS: usize = 16;
/// Minimum interval between sweeps of a shard for idle accounts.
const SWEEP_INTERVAL_MS: u64 = 1000;

/// An account in a [`Ledger`], with its limit.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Account {
    pub kind: Kind,
    /// In units per second.
    pub limit: f64,
    key: u64,
    /// The overflow account for this user's clients when the ledger is full, so that other users are not charged.
    user_overflow_key: Option<u64>,
    is_default: bool,
}

/// The result of [`Ledger::try_charge`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Verdict {
    /// The amount is charged only if granted.
    pub is_granted: bool,
    /// The throttle time.
    pub pause_ms: u64,
}

#[derive(Debug, Default)]
struct Usage {
    rate: Rate,
    bucket: Bucket,
    /// From this time the account is equivalent to a new one and can be dropped.
    idle_at_ms: u64,
}

#[derive(Debug, Default)]
struct Shard {
    accounts: HashMap<u64, Usage>,
    /// One account per kind, shared by clients that did not fit.
    overflow: [Usage; Kind::ALL.len()],
    swept_at_ms: u64,
}

/// A broker's quota usage accounts.
#[derive(Debug)]
pub struct Ledger {
    windows: Windows,
    mutation_windows: Windows,
    hasher: RandomState,
    shards: [Mutex<Shard>; SHARDS],
}

impl Ledger {
    /// Controller mutations are measured over `mutation_windows`, all other kinds over `windows`.
    pub fn new(windows: Windows, mutation_windows: Windows) -> Self {
        Ledger {
            windows,
            mutation_windows,
            hasher: RandomState::new(),
            shards: Default::default(),
        }
    }

    /// Returns the account for a resolved quota.
    pub fn account(&self, quota: &Allowance<'_>) -> Account {
        Account {
            kind: quota.kind,
            limit: quota.limit,
            key: self
                .hasher
                .hash_one((quota.kind, quota.user, quota.client_id, quota.address)),
            user_overflow_key: (quota.user.and(quota.client_id))
                .map(|_| self.hasher.hash_one((quota.kind, quota.user))),
            is_default: quota.is_default,
        }
    }

    /// The maximum amount that an idle account can use at once.
    pub fn burst(&self, account: Account) -> f64 {
        self.windows.burst(account.limit)
    }

    /// Records usage and returns the throttle time. For `request_percentage` it is capped at one window, so that one
    /// slow request does not block the client for long.
    pub fn charge(&self, account: Account, amount: f64, now_ms: u64) -> u64 {
        self.with_usage(account, now_ms, |usage| self.add(account, usage, amount, now_ms))
    }

    /// Charges `amount` only if the quota allows it.
    ///
    /// Mutations are allowed while the token bucket is not negative, and only rejected ones are throttled. Other kinds
    /// are allowed if the rate stays within the limit, or if the account is idle: otherwise an amount above the burst
    /// could never be granted.
    pub fn try_charge(&self, account: Account, amount: f64, now_ms: u64) -> Verdict {
        let Account { kind, limit, .. } = account;
        self.with_usage(account, now_ms, |usage| {
            let wait_ms = match kind {
                Kind::Mutation => usage.bucket.throttle_time_ms(limit, self.mutation_windows, now_ms),
                _ => {
                    let until_empty = usage.rate.empty_at_ms(self.windows).saturating_sub(now_ms);
                    until_empty.min(usage.rate.pause_ms(amount, limit, self.windows, now_ms))
                }
            };
            if wait_ms > 0 {
                return Verdict {
                    is_granted: false,
                    pause_ms: self.cap_throttle(kind, wait_ms),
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
            return usage.bucket.throttle_time_ms(limit, self.mutation_windows, now_ms);
        }
        if amount > 0.0 {
            usage.rate.add(amount, self.windows, now_ms);
            usage.idle_at_ms = usage.rate.empty_at_ms(self.windows);
        }
        self.cap_throttle(kind, usage.rate.pause_ms(0.0, limit, self.windows, now_ms))
    }

    fn cap_throttle(&self, kind: Kind, pause_ms: u64) -> u64 {
        match kind {
            Kind::Request | Kind::Connection => pause_ms.min(self.windows.millis),
            Kind::Produce | Kind::Consume | Kind::Mutation => pause_ms,
        }
    }

    fn with_usage<R>(&self, account: Account, now_ms: u64, update: impl FnOnce(&mut Usage) -> R) -> R {
        let mut shard = self.shards[(account.key % SHARDS as u64) as usize].lock();
        if let Some(usage) = shard.accounts.get_mut(&account.key) {
            return update(usage);
        }
        if now_ms.saturating_sub(shard.swept_at_ms) >= SWEEP_INTERVAL_MS {
            shard.accounts.retain(|_, usage| usage.idle_at_ms > now_ms);
            shard.swept_at_ms = now_ms;
        }
        if !account.is_default || shard.accounts.len() < MAX_ACCOUNTS / SHARDS {
            return update(shard.accounts.entry(account.key).or_default());
        }
        let Some(key) = account.user_overflow_key else {
            return update(&mut shard.overflow[account.kind as usize]);
        };
        drop(shard);
        update(
            self.shards[(key % SHARDS as u64) as usize]
                .lock()
                .accounts
                .entry(key)
                .or_default(),
        )
    }
}
