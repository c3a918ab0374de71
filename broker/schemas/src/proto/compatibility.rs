//! Checks that a reader's file can read all messages of a writer's, with the verdicts of Confluent's registry.
//!
//! Fields match by number, and messages by their name within the package. As in Confluent's registry, groups are not
//! compared, and a label matters only if it is explicit in both files. Deviation: safe label changes are accepted, and
//! unsafe changes that pass get a warning.

use std::collections::{BTreeSet, HashMap, HashSet};

use prost_reflect::prost::encoding::WireType;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor, Syntax};

use super::Proto;
use super::print::type_name;
use crate::WorkBudget;
use crate::schema::MAX_REASONS;
use crate::validation_error::Result;

/// Budget cost of comparing one field.
const FIELD_COMPARISON_COST: u64 = 16;

#[derive(Default)]
pub(crate) struct Comparison {
    /// The reader's and the writer's messages that are still to be compared.
    pending: Vec<(MessageDescriptor, MessageDescriptor)>,
    pub(crate) reasons: Vec<String>,
    pub(crate) warnings: Vec<String>,
}

impl Proto {
    pub(crate) fn compare(&self, writer: &Proto, budget: &mut WorkBudget) -> Result<Comparison> {
        let (mut comparison, mut seen) = (Comparison::default(), HashSet::new());
        let (package, written) = (self.0.package_name(), writer.0.package_name());
        if package != written {
            comparison.reasons.push(format!(
                "PACKAGE_CHANGED: the reader's package is '{package}', the writer's is '{written}'"
            ));
            return Ok(comparison);
        }
        comparison.pair_by_name(self.0.messages(), writer.0.messages());
        while let Some((read, written)) = comparison.pending.pop() {
            if !seen.insert([&read, &written].map(|it| it.full_name().to_owned())) {
                continue;
            }
            let size = |it: &MessageDescriptor| it.fields().len() + it.child_messages().len();
            budget.spend(FIELD_COMPARISON_COST * (1 + size(&read) + size(&written)) as u64)?;
            comparison.compare_messages(&read, &written);
            let groups = written.fields().filter(FieldDescriptor::is_group);
            let groups: HashSet<_> = groups.map(|it| type_name(&it.kind())).collect();
            let is_declared =
                |it: &MessageDescriptor| !it.is_map_entry() && !groups.contains(&format!(".{}", it.full_name()));
            comparison.pair_by_name(read.child_messages(), written.child_messages().filter(is_declared));
        }
        Ok(comparison)
    }
}

impl Comparison {
    fn pair_by_name(
        &mut self,
        read: impl Iterator<Item = MessageDescriptor>,
        written: impl Iterator<Item = MessageDescriptor>,
    ) {
        let mut read: HashMap<_, _> = read.map(|it| (it.name().to_owned(), it)).collect();
        for written in written {
            match read.remove(written.name()) {
                Some(read) => self.pending.push((read, written)),
                None => {
                    self.report_incompatibility("MESSAGE_REMOVED", written.full_name(), "the reader lacks this message")
                }
            }
        }
    }

    fn compare_messages(&mut self, read: &MessageDescriptor, written: &MessageDescriptor) {
        let field_of = |message: &MessageDescriptor, number| message.get_field(number).filter(|it| !it.is_group());
        for field in read.fields().filter(|it| it.is_required() && !it.is_group()) {
            if field_of(written, field.number()).is_none() {
                self.report_incompatibility("REQUIRED_FIELD_ADDED", field.full_name(), "the writer lacks it");
            }
        }
        // A oneof that still exists, even under another name, must keep its fields.
        let kept = written
            .fields()
            .filter(|it| field_of(read, it.number()).is_some_and(|it| oneof_of(&it).is_some()));
        let oneofs = kept.filter_map(|it| oneof_of(&it)).chain(read.oneofs());
        let oneofs: HashSet<_> = oneofs.map(|oneof| oneof.name().to_owned()).collect();
        for field in written.fields().filter(|it| !it.is_group()) {
            match field_of(read, field.number()) {
                Some(wanted) => self.compare_fields(&wanted, &field),
                None if field.is_required() => {
                    self.report_incompatibility("REQUIRED_FIELD_REMOVED", field.full_name(), "the reader lacks it")
                }
                None if oneof_of(&field).is_some_and(|oneof| oneofs.contains(oneof.name())) => {
                    self.report_incompatibility(
                        "ONEOF_FIELD_REMOVED",
                        field.full_name(),
                        "the reader would see its oneof as unset",
                    );
                }
                None => {}
            }
        }
        for oneof in read.oneofs() {
            // A field outside any oneof can be set together with any other field.
            let fields = oneof.fields().filter_map(|field| field_of(written, field.number()));
            let apart: BTreeSet<_> = fields
                .map(|field| oneof_of(&field).map(|it| it.name().to_owned()).ok_or(field.number()))
                .collect();
            if apart.len() > 1 {
                let reason = "the writer can set several of its fields at once";
                let kind = match apart.iter().filter(|it| it.is_err()).count() {
                    0 | 1 => "FIELD_MOVED_TO_EXISTING_ONEOF",
                    _ => "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
                };
                self.report_incompatibility(kind, oneof.full_name(), reason);
            }
        }
    }

    fn compare_fields(&mut self, wanted: &FieldDescriptor, field: &FieldDescriptor) {
        let (reads, writes) = (wanted.kind(), field.kind());
        let is_number = writes.wire_type() != WireType::LengthDelimited;
        // A repeated numeric field may be packed, which a singular field cannot read.
        let loses_list = is_number && field.is_list() && !wanted.is_list();
        let may_be_missing = wanted.is_required() && !field.is_required();
        if (loses_list || may_be_missing) && self.warnings.len() < MAX_REASONS {
            let (kind, reason) = match loses_list {
                true => (
                    "FIELD_NUMERIC_LABEL_CHANGED",
                    "a repeated number cannot be read as a single number",
                ),
                false => ("REQUIRED_FIELD_ADDED", "the writer may omit it"),
            };
            self.warnings.push(format!("{kind} at {}: {reason}", field.full_name()));
        }
        let change = match (&reads, &writes) {
            (Kind::Message(read), Kind::Message(written)) if wanted.is_map() && field.is_map() => {
                return self.compare_messages(read, written);
            }
            _ if wanted.is_map() != field.is_map() => "FIELD_KIND_CHANGED",
            (Kind::Message(read), Kind::Message(written)) if local_name(read) == local_name(written) => {
                return self.pending.push((read.clone(), written.clone()));
            }
            (Kind::Message(_), Kind::Message(_)) => "FIELD_NAMED_TYPE_CHANGED",
            (Kind::Message(_), _) | (_, Kind::Message(_)) => "FIELD_KIND_CHANGED",
            _ if type_family(&reads) != type_family(&writes) => "FIELD_SCALAR_KIND_CHANGED",
            _ if is_number && (loses_list || may_be_missing) && has_label(wanted) && has_label(field) => {
                let reason = "a number cannot become required, or stop being repeated";
                return self.report_incompatibility("FIELD_NUMERIC_LABEL_CHANGED", field.full_name(), reason);
            }
            _ => return,
        };
        let reason = format!("{} cannot be read as {}", type_name(&writes), type_name(&reads));
        self.report_incompatibility(change, field.full_name(), &reason);
    }

    fn report_incompatibility(&mut self, kind: &str, path: &str, reason: &str) {
        if self.reasons.len() < MAX_REASONS {
            self.reasons.push(format!(
                "{kind} at {}: {reason}",
                crate::validation_error::truncate_for_error(path)
            ));
        }
    }
}

fn local_name(message: &MessageDescriptor) -> &str {
    message.full_name()[message.package_name().len()..].trim_start_matches('.')
}

/// Whether the field has an explicit label in the source.
fn has_label(field: &FieldDescriptor) -> bool {
    let is_proto2 = field.parent_file().syntax() == Syntax::Proto2 && field.containing_oneof().is_none();
    let is_written = is_proto2 || field.is_list() || field.field_descriptor_proto().proto3_optional();
    is_written && !field.parent_message().is_map_entry()
}

fn oneof_of(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field.containing_oneof().filter(|oneof| !oneof.is_synthetic())
}

/// Maps wire-compatible types to one representative.
fn type_family(kind: &Kind) -> Kind {
    match kind {
        Kind::Int32 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => Kind::Int64,
        Kind::Sint32 => Kind::Sint64,
        Kind::String => Kind::Bytes,
        Kind::Sfixed32 => Kind::Fixed32,
        Kind::Sfixed64 => Kind::Fixed64,
        other => other.clone(),
    }
}
