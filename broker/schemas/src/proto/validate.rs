//! Validates a payload against a file. Well-formed unknown fields are accepted, as by every reader.

use std::collections::BTreeSet;

use prost_reflect::prost::encoding::WireType;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor, Syntax};

use super::Proto;
use super::item::{self, Item};
use crate::validation_error::{MAX_DEPTH, Result, deeper, mismatch};
use crate::wire::{unzigzag, utf8, varint};
use crate::{ValidationError, WorkBudget};

/// What it costs to find a field.
const FIELD_STEPS: u64 = 4;

impl Proto {
    pub(crate) fn check(&self, payload: &[u8], budget: &mut WorkBudget) -> Result<()> {
        self.checked(payload, budget).map(drop)
    }

    /// The message that a payload names, and its bytes, which fit it.
    pub(super) fn checked<'b>(
        &self,
        mut payload: &'b [u8],
        budget: &mut WorkBudget,
    ) -> Result<(MessageDescriptor, &'b [u8])> {
        let places = places(&mut payload)?;
        let mut outcome = Err(mismatch(format!(
            "the schema has no message with the indexes {places:?}"
        )));
        // Serializers differ in whether the entries of maps count among the messages within another.
        for counts_entries in [true, false] {
            if let Some(named) = self.message_at(&places, counts_entries, budget)? {
                outcome = message(&named, payload, budget, 0).map(|()| (named, payload));
            }
            if places.len() == 1 || !matches!(outcome, Err(ValidationError::Wrong { .. })) {
                break;
            }
        }
        outcome
    }

    fn message_at(
        &self,
        places: &[usize],
        counts_entries: bool,
        budget: &mut WorkBudget,
    ) -> Result<Option<MessageDescriptor>> {
        budget.spend(places[0].min(self.0.messages().len()) as u64)?;
        let mut found = self.0.messages().nth(places[0]);
        for place in &places[1..] {
            let Some(outer) = found else { break };
            budget.spend(outer.child_messages().len() as u64)?;
            found = outer
                .child_messages()
                .filter(|it| counts_entries || !it.is_map_entry())
                .nth(*place);
        }
        Ok(found.filter(|message| !message.is_map_entry()))
    }
}

/// Takes the place of a message in its file, and in each message around it. None at all stands for the first.
fn places(payload: &mut &[u8]) -> Result<Vec<usize>> {
    let wrong = || mismatch("the payload does not begin with valid message indexes");
    let mut number = || {
        varint(payload)
            .ok()
            .and_then(|bits| usize::try_from(unzigzag(bits)).ok())
            .ok_or_else(wrong)
    };
    match number()? {
        0 => Ok(vec![0]),
        count @ ..MAX_DEPTH => (0..count).map(|_| number()).collect(),
        _ => Err(wrong()),
    }
}

fn message(of: &MessageDescriptor, mut bytes: &[u8], budget: &mut WorkBudget, depth: usize) -> Result<()> {
    let (depth, is_old) = (deeper(depth)?, of.parent_file().syntax() == Syntax::Proto2);
    let mut present = BTreeSet::new();
    while !bytes.is_empty() {
        let (number, item) = item::next(&mut bytes, depth)?;
        // A group was read to its end to find that.
        let walked = if item.wire == WireType::StartGroup {
            item.bytes.len()
        } else {
            0
        };
        budget.spend(FIELD_STEPS + walked as u64)?;
        let Some(field) = of.get_field(number) else { continue };
        value(&field, item, !is_old, budget, depth).map_err(|it| it.inside(field.name()))?;
        if field.is_required() {
            present.insert(number);
        }
    }
    if !is_old {
        return Ok(());
    }
    budget.spend(of.fields().len() as u64)?;
    match of
        .fields()
        .find(|field| field.is_required() && !present.contains(&field.number()))
    {
        Some(field) => Err(mismatch("required, but missing").inside(field.name())),
        None => Ok(()),
    }
}

fn value(
    field: &FieldDescriptor,
    item: Item<'_>,
    wants_utf8: bool,
    budget: &mut WorkBudget,
    depth: usize,
) -> Result<()> {
    let kind = field.kind();
    let wire = if field.is_group() {
        WireType::StartGroup
    } else {
        kind.wire_type()
    };
    if is_packed(field, item) {
        let mut rest = item.bytes;
        budget.spend(rest.len() as u64)?;
        while !rest.is_empty() {
            item::untagged(&mut rest, wire)?;
        }
        return Ok(());
    }
    match &kind {
        _ if item.wire != wire => Err(mismatch(format!(
            "wrong wire type for {}",
            super::print::name_of(&kind)
        ))),
        Kind::Message(inner) => message(inner, item.bytes, budget, depth),
        Kind::String if wants_utf8 => budget
            .spend_on(item.bytes.len())
            .and_then(|()| utf8(item.bytes).map(drop)),
        _ => Ok(()),
    }
}

/// Whether an item is many numbers of a list. Any such list may come so.
pub(super) fn is_packed(field: &FieldDescriptor, item: Item<'_>) -> bool {
    item.wire == WireType::LengthDelimited && field.is_list() && field.kind().wire_type() != WireType::LengthDelimited
}
