//! Applies the settings to the memory budgets: an explicit value overrides a budget's share of the total.

use storage::memory::{self, Budget};
use storage::producer_state::ProducerBudget;

use super::{Origin, Settings};

/// The limits that count items, each with the budget that its default follows and the bytes per item.
const COUNTED_LIMITS: [(&str, Budget, usize); 3] = [
    ("weir.max.producer.ids", Budget::Producers, ProducerBudget::ENTRY_BYTES),
    ("weir.max.fetch.session.partitions", Budget::Sessions, 256),
    ("weir.max.groups", Budget::Offsets, 512),
];

impl Settings {
    /// `weir.memory.bytes`, or else the memory available to this process.
    pub fn total_memory(&self) -> Option<usize> {
        let explicit = self.optional_int("weir.memory.bytes");
        explicit
            .and_then(|bytes| usize::try_from(bytes).ok())
            .or_else(memory::total)
    }

    /// The bytes of a budget. A negative setting gives 0.
    pub fn memory(&self, budget: Budget) -> usize {
        let name = budget.setting().filter(|name| self.origin(name) != Origin::Default);
        match name.and_then(|name| self.optional_int(name)) {
            Some(bytes) => usize::try_from(bytes.max(0)).unwrap_or(usize::MAX),
            None => budget.of(self.total_memory()),
        }
    }

    /// The value in effect of a limit whose default follows the memory.
    pub fn scaled_count(&self, name: &str) -> usize {
        let default = self
            .scaled_default(name)
            .filter(|_| self.origin(name) == Origin::Default);
        default.unwrap_or_else(|| self.count(name))
    }

    /// The default for this broker's memory, if `name` is a limit that counts items and follows the memory.
    pub fn scaled_default(&self, name: &str) -> Option<usize> {
        let (_, budget, item_bytes) = COUNTED_LIMITS.iter().find(|(limit, ..)| *limit == name)?;
        Some(budget.of(self.total_memory()) / item_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Assignment;

    fn settings(values: &[(&str, usize)]) -> Settings {
        let assignments = values.iter().map(|(name, value)| Assignment {
            name: name.to_string(),
            value: value.to_string(),
            origin: Origin::Set,
        });
        Settings::new(assignments).unwrap()
    }

    #[test]
    fn budgets_scale_with_total_memory_unless_set() {
        let [small, large] = [1 << 30, 16 << 30].map(|bytes| ("weir.memory.bytes", bytes));
        for budget in Budget::ALL.iter().copied() {
            let full = settings(&[large]).memory(budget);
            assert!(settings(&[small]).memory(budget) < full, "{budget:?}");
            let Some(name) = budget.setting() else { continue };
            assert_eq!(
                Settings::default().optional_int(name).unwrap_or(8 << 30),
                full as i64,
                "{name}"
            );
            assert_eq!(settings(&[small, (name, full)]).memory(budget), full, "{name}");
        }
        for (name, ..) in COUNTED_LIMITS {
            let full = settings(&[large]).scaled_count(name);
            assert_eq!(Settings::default().count(name), full, "{name}");
            assert!(settings(&[small]).scaled_count(name) < full, "{name}");
            assert_eq!(settings(&[small, (name, full)]).scaled_count(name), full, "{name}");
        }
    }
}
