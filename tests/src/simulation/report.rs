//! Run statistics and invariant violations.

use std::collections::BTreeMap;
use std::fmt;

/// Outcomes that show that a simulation reaches the logs' tails.
pub(crate) const APPENDED_TO_TAIL: &str = "batches appended to a tail";
pub(crate) const STOPPED_WITH_TAIL: &str = "processes ended with batches in a tail";
/// Outcomes that show that a simulation reaches rounds.
pub(crate) const APPENDED_IN_ROUND: &str = "batches appended in a round";
pub(crate) const DECLINED_BY_ROUND: &str = "batches declined by a round";
pub(crate) const STOPPED_WHILE_STAGED: &str = "staged requests whose process ended";

/// An invariant violation, before the seed and step are attached.
#[derive(Debug, Clone)]
pub(crate) struct Broken {
    pub(crate) invariant: &'static str,
    pub(crate) detail: String,
}

impl Broken {
    pub(crate) fn new(invariant: &'static str, detail: impl Into<String>) -> Self {
        Broken {
            invariant,
            detail: detail.into(),
        }
    }
}

pub(crate) fn broken<T>(invariant: &'static str, detail: impl Into<String>) -> Result<T, Broken> {
    Err(Broken {
        invariant,
        detail: detail.into(),
    })
}

/// An invariant that did not hold.
#[derive(Debug, Clone, thiserror::Error)]
#[error("seed {seed}, step {step}: {invariant}: {detail}\nreplay it with {replay}")]
pub struct Violation {
    /// The command or environment variable that reproduces the violation.
    pub replay: String,
    pub seed: u64,
    /// The step in which the violation was detected.
    pub step: u64,
    pub invariant: &'static str,
    /// What was expected and found.
    pub detail: String,
}

/// Statistics of one run, or the sum of several runs.
#[derive(Debug, Clone, Default)]
pub struct Report {
    pub seeds: u64,
    /// Step counts, by kind.
    pub steps: BTreeMap<&'static str, u64>,
    /// Faults, by kind.
    pub faults: BTreeMap<String, u64>,
    /// Checks, by invariant.
    pub checks: BTreeMap<&'static str, u64>,
    /// Counts of outcomes, such as responses and restarts.
    pub outcomes: BTreeMap<&'static str, u64>,
    /// The hash of the run's trace.
    pub trace: u64,
}

impl Report {
    pub(crate) fn step(&mut self, name: &'static str) {
        *self.steps.entry(name).or_default() += 1;
    }

    pub(crate) fn fault(&mut self, name: &str) {
        *self.faults.entry(name.to_string()).or_default() += 1;
    }

    pub(crate) fn checked(&mut self, name: &'static str) {
        *self.checks.entry(name).or_default() += 1;
    }

    pub(crate) fn outcome(&mut self, name: &'static str) {
        *self.outcomes.entry(name).or_default() += 1;
    }

    /// How many times an outcome occurred.
    pub(crate) fn count(&self, outcome: &str) -> u64 {
        self.outcomes.get(outcome).copied().unwrap_or_default()
    }

    /// Panics if the runs hardly put batches into tails, or hardly lost any there. A few seeds prove nothing, and pass.
    pub fn assert_covers_tails(&self) {
        let (appended, stopped) = (self.count(APPENDED_TO_TAIL), self.count(STOPPED_WITH_TAIL));
        assert!(
            self.seeds < 50 || (appended > self.seeds && stopped > self.seeds / 20),
            "{} seeds have {appended} {APPENDED_TO_TAIL}, and {stopped} {STOPPED_WITH_TAIL}",
            self.seeds
        );
    }

    /// Like [`Report::assert_covers_tails`], for staged requests.
    pub fn assert_covers_rounds(&self) {
        for (outcome, seeds_each) in [
            (APPENDED_IN_ROUND, 1),
            (DECLINED_BY_ROUND, 5),
            (STOPPED_WHILE_STAGED, 50),
        ] {
            let (count, seeds) = (self.count(outcome), self.seeds);
            assert!(
                seeds < 50 || count > seeds / seeds_each,
                "{seeds} seeds have {count} {outcome}"
            );
        }
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Report) {
        fn sum<K: Ord + Clone>(into: &mut BTreeMap<K, u64>, from: &BTreeMap<K, u64>) {
            from.iter()
                .for_each(|(key, count)| *into.entry(key.clone()).or_default() += count);
        }
        self.seeds += other.seeds;
        sum(&mut self.steps, &other.steps);
        sum(&mut self.faults, &other.faults);
        sum(&mut self.checks, &other.checks);
        sum(&mut self.outcomes, &other.outcomes);
        self.trace = (self.trace ^ other.trace).rotate_left(7);
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let steps: u64 = self.steps.values().sum();
        match steps {
            0 => writeln!(f, "{} seeds", self.seeds)?,
            steps => writeln!(f, "{} seeds, {steps} steps", self.seeds)?,
        }
        let mut table = |title: &str, rows: Vec<(String, u64)>| -> fmt::Result {
            if !rows.is_empty() {
                writeln!(f, "{title}")?;
            }
            rows.iter()
                .try_for_each(|(name, count)| writeln!(f, "  {name:<58}{count:>9}"))
        };
        let named = |rows: &BTreeMap<&'static str, u64>| {
            rows.iter()
                .map(|(name, count)| (name.to_string(), *count))
                .collect::<Vec<_>>()
        };
        table("steps", named(&self.steps))?;
        table("outcomes", named(&self.outcomes))?;
        table(
            "faults injected",
            self.faults.iter().map(|(name, count)| (name.clone(), *count)).collect(),
        )?;
        table("invariants checked", named(&self.checks))
    }
}
