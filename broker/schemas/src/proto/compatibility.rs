//! Checks that a reader's file can read all messages of a writer's, by Protobuf's rules for updating a message.
//!
//! Fields are the same by their numbers, messages by their full names. What the reader lacks he skips, but for a member of a oneof.

use std::collections::{BTreeSet, HashSet};

use prost_reflect::prost::encoding::WireType;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor};

use super::Proto;
use super::print::name_of;
use crate::WorkBudget;
use crate::schema::MAX_REASONS;
use crate::validation_error::Result;

/// What it costs to look at a field.
const FIELD_STEPS: u64 = 16;

#[derive(Default)]
struct Comparison {
    /// The writer's messages that are still to be looked at.
    waiting: Vec<MessageDescriptor>,
    reasons: Vec<String>,
}

impl Proto {
    pub(crate) fn cannot_read(&self, writer: &Proto, budget: &mut WorkBudget) -> Result<Vec<String>> {
        let (package, written) = (self.0.package_name(), writer.0.package_name());
        if package != written {
            return Ok(vec![format!(
                "PACKAGE_CHANGED: the reader's package is '{package}', the writer's is '{written}'"
            )]);
        }
        let (mut comparison, mut seen) = (Comparison::default(), HashSet::new());
        comparison.waiting.extend(writer.0.messages());
        while let Some(written) = comparison.waiting.pop() {
            if !seen.insert(written.full_name().to_owned()) {
                continue;
            }
            let Some(read) = self.0.parent_pool().get_message_by_name(written.full_name()) else {
                comparison.note("MESSAGE_REMOVED", written.full_name(), "the reader lacks this message");
                continue;
            };
            budget.spend(FIELD_STEPS * (1 + read.fields().len() + written.fields().len()) as u64)?;
            comparison.message(&read, &written);
            if written.parent_file() == writer.0 {
                comparison
                    .waiting
                    .extend(written.child_messages().filter(|it| !it.is_map_entry()));
            }
        }
        Ok(comparison.reasons)
    }
}

impl Comparison {
    fn message(&mut self, read: &MessageDescriptor, written: &MessageDescriptor) {
        for field in read.fields().filter(FieldDescriptor::is_required) {
            if !written.get_field(field.number()).is_some_and(|it| it.is_required()) {
                self.note("REQUIRED_FIELD_ADDED", field.full_name(), "the writer may omit it");
            }
        }
        let oneofs: HashSet<_> = read.oneofs().map(|oneof| oneof.name().to_owned()).collect();
        for field in written.fields() {
            match read.get_field(field.number()) {
                Some(wanted) => self.field(&wanted, &field),
                None if field.is_required() => {
                    self.note("REQUIRED_FIELD_REMOVED", field.full_name(), "the reader lacks it")
                }
                None if oneof_of(&field).is_some_and(|oneof| oneofs.contains(oneof.name())) => {
                    self.note(
                        "ONEOF_FIELD_REMOVED",
                        field.full_name(),
                        "the reader would see its oneof as unset",
                    );
                }
                None => {}
            }
        }
        for oneof in read.oneofs() {
            // Each field that is in no oneof can be set beside any other.
            let fields = oneof.fields().filter_map(|field| written.get_field(field.number()));
            let apart: BTreeSet<_> = fields
                .map(|field| oneof_of(&field).map(|it| it.name().to_owned()).ok_or(field.number()))
                .collect();
            if apart.len() > 1 {
                let reason = "the writer can set several of its fields at once";
                self.note("MULTIPLE_FIELDS_MOVED_TO_ONEOF", oneof.full_name(), reason);
            }
        }
    }

    fn field(&mut self, wanted: &FieldDescriptor, field: &FieldDescriptor) {
        let (reads, writes) = (wanted.kind(), field.kind());
        let change = match (&reads, &writes) {
            (Kind::Message(read), Kind::Message(written)) if wanted.is_map() && field.is_map() => {
                return self.message(read, written);
            }
            _ if wanted.is_map() != field.is_map() || wanted.is_group() != field.is_group() => "FIELD_KIND_CHANGED",
            (Kind::Message(read), Kind::Message(written)) if read.full_name() == written.full_name() => {
                return self.waiting.push(written.clone());
            }
            (Kind::Message(_), Kind::Message(_)) => "FIELD_NAMED_TYPE_CHANGED",
            (Kind::Message(_), _) | (_, Kind::Message(_)) => "FIELD_KIND_CHANGED",
            _ if family(&reads) != family(&writes) => "FIELD_SCALAR_KIND_CHANGED",
            // A list of numbers may be packed, and is no number then.
            _ if field.is_list() && !wanted.is_list() && writes.wire_type() != WireType::LengthDelimited => {
                return self.note(
                    "FIELD_NUMERIC_LABEL_CHANGED",
                    field.full_name(),
                    "a repeated number cannot be read as a single number",
                );
            }
            _ => return,
        };
        let reason = format!("{} cannot be read as {}", name_of(&writes), name_of(&reads));
        self.note(change, field.full_name(), &reason);
    }

    fn note(&mut self, kind: &str, place: &str, reason: &str) {
        if self.reasons.len() < MAX_REASONS {
            self.reasons.push(format!(
                "{kind} at {}: {reason}",
                crate::validation_error::clipped(place)
            ));
        }
    }
}

fn oneof_of(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field.containing_oneof().filter(|oneof| !oneof.is_synthetic())
}

/// One of the types that are read as each other.
fn family(kind: &Kind) -> Kind {
    match kind {
        Kind::Int32 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => Kind::Int64,
        Kind::Sint32 => Kind::Sint64,
        Kind::String => Kind::Bytes,
        Kind::Sfixed32 => Kind::Fixed32,
        Kind::Sfixed64 => Kind::Fixed64,
        other => other.clone(),
    }
}
