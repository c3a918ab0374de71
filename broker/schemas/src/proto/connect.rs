//! The [Connect schema](crate::connect) of decoded Protobuf messages.

use std::collections::HashSet;

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::Proto;
use crate::WorkBudget;
use crate::connect::{self, Annotation, Shape, TIMESTAMP_TEXT, VARIABLE_SCALE_DECIMAL};
use crate::validation_error::Result;

#[derive(PartialEq)]
enum Type {
    Single(Kind),
    Repeated(Kind),
}

impl Proto {
    /// The full name of a payload's message type.
    pub(crate) fn message_name(&self, payload: &[u8], budget: &mut WorkBudget) -> Result<String> {
        Ok(self.validate_payload(payload, budget)?.0.full_name().to_owned())
    }

    /// Describes the named message, or else the file's only top-level message that no other one contains.
    pub(crate) fn connect_schema(&self, name: Option<&str>) -> String {
        let message = match name {
            Some(name) => self.0.parent_pool().get_message_by_name(name),
            None => self.outermost_message(),
        };
        connect::describe(Type::Single(message.map_or(Kind::Bytes, Kind::Message)), &shape)
    }

    fn outermost_message(&self) -> Option<MessageDescriptor> {
        let mut contained = HashSet::new();
        for message in self.0.parent_pool().all_messages() {
            let inner = message.fields().filter_map(|it| it.kind().as_message().cloned());
            contained.extend(inner.filter(|it| *it != message).map(|it| it.full_name().to_owned()));
        }
        let mut outermost = self.0.messages().filter(|it| !contained.contains(it.full_name()));
        outermost.next().filter(|_| outermost.next().is_none())
    }
}

fn type_of(field: &FieldDescriptor) -> Type {
    match field.is_list() {
        true => Type::Repeated(field.kind()),
        false => Type::Single(field.kind()),
    }
}

fn shape(ty: &Type) -> (Shape<Type>, Annotation) {
    let scalar = match ty {
        Type::Repeated(kind) => return (Shape::Array(Type::Single(kind.clone())), Annotation::default()),
        Type::Single(kind) => match kind {
            Kind::Message(message) => return message_shape(message),
            Kind::Uint64 | Kind::Fixed64 => {
                return (Shape::Scalar("bytes"), Annotation::default().with_decimal(Some(20), 0));
            }
            Kind::Double => "double",
            Kind::Float => "float",
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => "int32",
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 | Kind::Uint32 | Kind::Fixed32 => "int64",
            Kind::Bool => "boolean",
            Kind::String | Kind::Enum(_) => "string",
            Kind::Bytes => "bytes",
        },
    };
    (Shape::Scalar(scalar), Annotation::default())
}

fn message_shape(message: &MessageDescriptor) -> (Shape<Type>, Annotation) {
    let known = message.full_name().strip_prefix("google.protobuf.").unwrap_or_default();
    let wrapped = message.get_field(1).filter(|it| it.kind().as_message().is_none());
    let shape = match (known, wrapped) {
        ("Timestamp", _) => return (Shape::Scalar("string"), Annotation::named(TIMESTAMP_TEXT)),
        ("Struct" | "Value" | "ListValue" | "EnumValue", _) => Shape::Struct(Vec::new()),
        (_, Some(field)) if known.ends_with("Value") => return shape(&type_of(&field)),
        _ if message.is_map_entry() => Shape::Map(type_of(&message.map_entry_value_field())),
        _ => Shape::Struct(
            message
                .fields()
                .map(|it| (it.name().to_owned(), type_of(&it)))
                .collect(),
        ),
    };
    // Connect's converter nests this type in the record's message.
    match message.name() {
        "VariableScaleDecimal" => (shape, Annotation::named(VARIABLE_SCALE_DECIMAL)),
        _ => (shape, Annotation::named(message.full_name())),
    }
}
