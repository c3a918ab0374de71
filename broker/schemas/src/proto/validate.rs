//! Validates a payload against a file. Well-formed unknown fields are accepted, as by every reader.

use std::collections::BTreeSet;

use prost_reflect::prost::encoding::WireType;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor, Syntax};

use super::Proto;
use super::wire_value::{self, WireValue};
use crate::validation_error::{MAX_DEPTH, Result, checked_next_depth, mismatch};
use crate::wire::{read_varint, unzigzag, utf8};
use crate::{ValidationError, WorkBudget};

/// Budget cost of looking up a field.
const FIELD_LOOKUP_COST: u64 = 4;

impl Proto {
    pub(crate) fn check(&self, payload: &[u8], budget: &mut WorkBudget) -> Result<()> {
        self.validate_payload(payload, budget).map(drop)
    }

    /// Validates a payload, and returns its message type and the bytes after the index path.
    pub(super) fn validate_payload<'b>(
        &self,
        mut payload: &'b [u8],
        budget: &mut WorkBudget,
    ) -> Result<(MessageDescriptor, &'b [u8])> {
        let indexes = read_index_path(&mut payload)?;
        let mut outcome = Err(mismatch(format!(
            "the schema has no message with the indexes {indexes:?}"
        )));
        // Serializers disagree on whether map entry types count when indexing nested messages.
        for counts_entries in [true, false] {
            if let Some(named) = self.message_at(&indexes, counts_entries, budget)? {
                outcome = check_message(&named, payload, budget, 0).map(|()| (named, payload));
            }
            if indexes.len() == 1 || !matches!(outcome, Err(ValidationError::Wrong { .. })) {
                break;
            }
        }
        outcome
    }

    fn message_at(
        &self,
        indexes: &[usize],
        counts_entries: bool,
        budget: &mut WorkBudget,
    ) -> Result<Option<MessageDescriptor>> {
        budget.spend(indexes[0].min(self.0.messages().len()) as u64)?;
        let mut found = self.0.messages().nth(indexes[0]);
        for index in &indexes[1..] {
            let Some(outer) = found else { break };
            budget.spend(outer.child_messages().len() as u64)?;
            found = outer
                .child_messages()
                .filter(|it| counts_entries || !it.is_map_entry())
                .nth(*index);
        }
        Ok(found.filter(|message| !message.is_map_entry()))
    }
}

/// Reads the message index path at the start of a payload. An empty path means the first message.
fn read_index_path(payload: &mut &[u8]) -> Result<Vec<usize>> {
    let wrong = || mismatch("the payload does not begin with valid message indexes");
    let mut number = || {
        read_varint(payload)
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

pub(super) fn check_message(
    desc: &MessageDescriptor,
    mut bytes: &[u8],
    budget: &mut WorkBudget,
    depth: usize,
) -> Result<()> {
    let (depth, is_proto2) = (
        checked_next_depth(depth)?,
        desc.parent_file().syntax() == Syntax::Proto2,
    );
    let mut present = BTreeSet::new();
    while !bytes.is_empty() {
        let (number, item) = wire_value::read_field(&mut bytes, depth)?;
        // Charge for scanning the group to find its end.
        let walked = if item.wire == WireType::StartGroup {
            item.bytes.len()
        } else {
            0
        };
        budget.spend(FIELD_LOOKUP_COST + walked as u64)?;
        let Some(field) = desc.get_field(number) else { continue };
        check_value(&field, item, !is_proto2, budget, depth).map_err(|it| it.in_field(field.name()))?;
        if field.is_required() {
            present.insert(number);
        }
    }
    if !is_proto2 {
        return Ok(());
    }
    budget.spend(desc.fields().len() as u64)?;
    match desc
        .fields()
        .find(|field| field.is_required() && !present.contains(&field.number()))
    {
        Some(field) => Err(mismatch("required, but missing").in_field(field.name())),
        None => Ok(()),
    }
}

fn check_value(
    field: &FieldDescriptor,
    item: WireValue<'_>,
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
            wire_value::read_untagged(&mut rest, wire)?;
        }
        return Ok(());
    }
    match &kind {
        _ if item.wire != wire => Err(mismatch(format!(
            "wrong wire type for {}",
            super::print::type_name(&kind)
        ))),
        Kind::Message(inner) => check_message(inner, item.bytes, budget, depth),
        Kind::String if wants_utf8 => budget
            .spend_bytes(item.bytes.len())
            .and_then(|()| utf8(item.bytes).map(drop)),
        _ => Ok(()),
    }
}

/// Whether `item` is a packed list. Any repeated numeric field may arrive packed.
pub(super) fn is_packed(field: &FieldDescriptor, item: WireValue<'_>) -> bool {
    item.wire == WireType::LengthDelimited && field.is_list() && field.kind().wire_type() != WireType::LengthDelimited
}
