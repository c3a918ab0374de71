//! The lookups that a session keeps between executions.
//!
//! They are found by the statement's text, so that drivers gain too that prepare the unnamed statement again for each execution.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use parking_lot::Mutex;
use values::Type;

use super::Lookup;
use crate::statement::Parameter;

const MAX_STATEMENTS: usize = 128;
const MAX_TEXT_BYTES: usize = 4 << 10;

/// Holds a statement's lookup, after an execution has found that it is one.
pub(crate) type LookupSlot = Arc<Mutex<Option<Arc<Lookup>>>>;

/// A statement's text, and for each parameter its type and whether it is NULL. Binding depends on all three.
type Signature = (Arc<str>, Vec<(Type, bool)>);

#[derive(Default)]
pub(crate) struct LookupCache {
    /// Each slot, with the value of `executions` at its last use.
    slots: HashMap<Signature, (LookupSlot, u64)>,
    executions: u64,
}

impl LookupCache {
    /// Returns a statement's slot from its second execution on. Filling it is not worthwhile for a statement that runs once.
    pub(crate) fn slot(&mut self, text: &Arc<str>, parameters: &[Parameter]) -> Option<LookupSlot> {
        if text.len() + parameters.len() > MAX_TEXT_BYTES {
            return None;
        }
        self.executions += 1;
        let types = parameters.iter().map(|it| (it.of, it.bytes.is_none()));
        match self.slots.entry((text.clone(), types.collect())) {
            Entry::Occupied(mut known) => {
                known.get_mut().1 = self.executions;
                return Some(known.get().0.clone());
            }
            Entry::Vacant(new) => _ = new.insert((LookupSlot::default(), self.executions)),
        }
        if self.slots.len() > MAX_STATEMENTS {
            let oldest = self.slots.values().map(|(_, used)| *used).min();
            self.slots.retain(|_, (_, used)| Some(*used) != oldest);
        }
        None
    }
}
