//! The state and results of a recursive comparison of two schemas, for [`compatibility`](super::compatibility) and
//! [`subset`](super::subset).

use std::collections::HashSet;
use std::hash::Hash;

use super::{NodeIndex, REJECT_ALL_NODE};
use crate::validation_error::{Result, checked_next_depth, mismatch};
use crate::{ValidationError, WorkBudget};

/// The state of one comparison. `C` identifies a claim: a statement to prove about a reader's node and a writer's node.
pub(super) struct Comparison<'c, C> {
    pub(super) budget: &'c mut WorkBudget,
    pub(super) depth: usize,
    /// Claims that are proved, or assumed during their own proof so that recursion terminates. `order` has their
    /// insertion order.
    assumed: HashSet<C>,
    order: Vec<C>,
}

impl<'c, C: Copy + Eq + Hash> Comparison<'c, C> {
    pub(super) fn new(budget: &'c mut WorkBudget) -> Self {
        Comparison {
            budget,
            depth: 0,
            assumed: HashSet::new(),
            order: Vec::new(),
        }
    }

    /// Proves a claim, unless it is already proved or assumed.
    pub(super) fn prove_once(&mut self, claim: C, prove: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        if !self.assumed.insert(claim) {
            return Ok(());
        }
        let before = self.order.len();
        self.order.push(claim);
        let proof = prove(self);
        if proof.is_err() {
            // Later proofs may have relied on this claim.
            for claim in self.order.drain(before..) {
                self.assumed.remove(&claim);
            }
        }
        proof
    }

    pub(super) fn recurse(&mut self, prove: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        self.depth = checked_next_depth(self.depth)?;
        let proof = prove(self);
        self.depth -= 1;
        proof
    }
}

/// Whether a proof succeeded. Running out of budget or depth stays an error.
pub(super) fn is_proved(proof: &Result<()>) -> Result<bool> {
    match proof {
        Ok(()) => Ok(true),
        Err(ValidationError::Wrong { .. }) => Ok(false),
        Err(other) => Err(other.clone()),
    }
}

/// Converts a comparison's result to error messages.
pub(super) fn incompatibility_reasons(outcome: Result<()>) -> Result<Vec<String>> {
    match outcome {
        Ok(()) => Ok(Vec::new()),
        Err(ValidationError::Wrong { mut path, reason }) => {
            path.reverse();
            let (kind, reason) = reason.split_once(": ").unwrap_or_default();
            Ok(vec![format!("{kind} at /{}: {reason}", path.join("/"))])
        }
        Err(other) => Err(other),
    }
}

pub(super) fn require_compatible(condition: bool, kind: &str, what: &str) -> Result<()> {
    let reason = format_args!("the reader's {what} may reject what the writer allows");
    condition.then_some(()).ok_or_else(|| incompatible(kind, reason))
}

pub(super) fn incompatible(kind: &str, reason: impl std::fmt::Display) -> ValidationError {
    mismatch(format!("{kind}: {reason}"))
}

pub(super) fn required_property_added() -> ValidationError {
    let reason = "the reader requires it and has no default, but the writer may omit it";
    incompatible("REQUIRED_ATTRIBUTE_ADDED", reason)
}

/// Returns a specific error for the two most common mistakes: removing a property from a closed object, and adding one
/// to an open object.
pub(super) fn content_model_error(wanted: NodeIndex, is_open: bool) -> Option<ValidationError> {
    if wanted == REJECT_ALL_NODE {
        let reason = "the writer may have this property, but the reader does not allow it";
        return Some(incompatible("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", reason));
    }
    let reason =
        "the writer allows any value under this name: properties can be added only if additionalProperties was false";
    is_open.then(|| incompatible("PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", reason))
}
