//! The [Connect schema](crate::connect) of decoded Avro values.

use serde_json::Value;

use super::{Avro, Type, TypeIndex};
use crate::connect::{self, Annotation, DATE_TEXT, Shape, TIMESTAMP_TEXT, UUID, VARIABLE_SCALE_DECIMAL};

impl Avro {
    pub(crate) fn connect_schema(&self) -> String {
        connect::describe(self.root, &|id| self.shape(*id))
    }

    fn shape(&self, id: TypeIndex) -> (Shape<TypeIndex>, Annotation) {
        let shape = match &self.types[id] {
            Type::Null => Shape::Scalar("any"),
            Type::Boolean => Shape::Scalar("boolean"),
            Type::Int(_) => Shape::Scalar("int32"),
            Type::Long(_) => Shape::Scalar("int64"),
            Type::Float => Shape::Scalar("float"),
            Type::Double => Shape::Scalar("double"),
            Type::Bytes(_) | Type::Fixed(..) => Shape::Scalar("bytes"),
            Type::String | Type::Enum { .. } => Shape::Scalar("string"),
            Type::Array(items) => Shape::Array(*items),
            Type::Map(values) => Shape::Map(*values),
            Type::Record(name, _) if name.full == VARIABLE_SCALE_DECIMAL => {
                return (Shape::Struct(Vec::new()), Annotation::named(&name.full));
            }
            Type::Record(_, fields) => Shape::Struct(fields.iter().map(|it| (it.name.clone(), it.ty)).collect()),
            Type::Union(branches) => {
                let mut others = branches.iter().filter(|it| !matches!(self.types[**it], Type::Null));
                match (others.next(), others.next()) {
                    (Some(only), None) => return self.shape(*only),
                    _ => Shape::Scalar("any"),
                }
            }
        };
        (shape, self.annotations.get(&id).cloned().unwrap_or_default())
    }
}

/// As the specification requires, a logical type on the wrong underlying type is ignored.
pub(super) fn annotation(json: &Value) -> Option<Annotation> {
    let name = match (json["type"].as_str()?, json["logicalType"].as_str().unwrap_or_default()) {
        ("bytes" | "fixed", "decimal") => {
            let (precision, scale) = (json["precision"].as_u64(), json["scale"].as_u64().unwrap_or(0));
            return Some(Annotation::of_converter(json, None).with_decimal(precision, scale));
        }
        ("string", "uuid") => Some(UUID),
        ("int" | "long", "date") => Some(DATE_TEXT),
        ("int" | "long", "timestamp-millis" | "timestamp-micros" | "timestamp-nanos") => Some(TIMESTAMP_TEXT),
        ("int", "time-millis") => Some("io.debezium.time.Time"),
        ("long", "time-micros") => Some("io.debezium.time.MicroTime"),
        ("long", "local-timestamp-millis") => Some("io.debezium.time.Timestamp"),
        ("long", "local-timestamp-micros") => Some("io.debezium.time.MicroTimestamp"),
        ("long", "local-timestamp-nanos") => Some("io.debezium.time.NanoTimestamp"),
        _ => json["connect.name"].as_str(),
    };
    Some(Annotation::of_converter(json, name)).filter(|it| *it != Annotation::default())
}
