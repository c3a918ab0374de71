//! Describes the JSON that the decoders produce as a Kafka Connect schema, so that column types and logical types need
//! one implementation for all formats. The type `any` stands for a value without a single type.

use serde_json::Value;

use crate::json_writer::JsonWriter;

/// Beyond this depth or size, and in a recursive type, the contents of nested values are not described.
const MAX_DEPTH: usize = 16;
const MAX_BYTES: usize = 1 << 20;

pub(crate) const DATE_TEXT: &str = "io.debezium.time.IsoDate";
pub(crate) const TIMESTAMP_TEXT: &str = "io.debezium.time.ZonedTimestamp";
pub(crate) const UUID: &str = "io.debezium.data.Uuid";
pub(crate) const VARIABLE_SCALE_DECIMAL: &str = "io.debezium.data.VariableScaleDecimal";

/// One level of a type. `T` identifies a type in its schema.
pub(crate) enum Shape<T> {
    /// Holds Connect's name of the type.
    Scalar(&'static str),
    Array(T),
    Map(T),
    Struct(Vec<(String, T)>),
}

/// What a schema says about a type beyond its encoding.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Annotation {
    /// Replaces the name of a scalar type.
    ty: Option<&'static str>,
    name: Option<String>,
    parameters: serde_json::Map<String, Value>,
}

impl Annotation {
    pub(crate) fn named(name: &str) -> Self {
        Annotation {
            name: Some(name.to_owned()),
            ..Annotation::default()
        }
    }

    /// Reads the attributes that Connect's converters add to a type.
    pub(crate) fn of_converter(json: &Value, name: Option<&str>) -> Self {
        let types = ["int8", "int16", "int32", "float32", "bytes"];
        Annotation {
            ty: types.into_iter().find(|ty| json["connect.type"] == *ty),
            name: name.map(str::to_owned),
            parameters: json["connect.parameters"].as_object().cloned().unwrap_or_default(),
        }
    }

    pub(crate) fn with_decimal(mut self, precision: Option<u64>, scale: u64) -> Self {
        self.name = Some("org.apache.kafka.connect.data.Decimal".to_owned());
        // A converter's own parameters take precedence, because it invents a precision if the source has none.
        if !self.parameters.contains_key("scale") {
            self.parameters.insert("scale".to_owned(), scale.into());
            self.parameters
                .insert("connect.decimal.precision".to_owned(), precision.into());
        }
        self
    }
}

type ShapeOf<'a, T> = &'a dyn Fn(&T) -> (Shape<T>, Annotation);

struct Writer<'a, T> {
    shape_of: ShapeOf<'a, T>,
    enclosing: Vec<T>,
    out: JsonWriter,
}

/// The Connect schema of `root`.
pub(crate) fn describe<T: PartialEq>(root: T, shape_of: ShapeOf<'_, T>) -> String {
    let mut writer = Writer {
        shape_of,
        enclosing: Vec::new(),
        out: JsonWriter::enabled(),
    };
    writer.write_type(root, None);
    writer.out.finish()
}

/// Adds the fields that only a reader's Connect schema has. The others keep the writer's types, which give the units of
/// stored integers.
pub(crate) fn with_added_fields(written: String, wanted: &str) -> String {
    fn add(written: &mut Value, wanted: &Value) {
        for inner in ["items", "values"] {
            if let Some(written) = written.get_mut(inner) {
                add(written, &wanted[inner]);
            }
        }
        let Some(fields) = written.get_mut("fields").and_then(Value::as_array_mut) else {
            return;
        };
        for field in wanted["fields"].as_array().into_iter().flatten() {
            match fields.iter().position(|it| it["field"] == field["field"]) {
                Some(at) => add(&mut fields[at], field),
                None => fields.push(field.clone()),
            }
        }
    }
    match (
        serde_json::from_str::<Value>(&written),
        serde_json::from_str::<Value>(wanted),
    ) {
        (Ok(mut merged), Ok(wanted)) => {
            add(&mut merged, &wanted);
            merged.to_string()
        }
        _ => written,
    }
}

impl<T: PartialEq> Writer<'_, T> {
    fn write_type(&mut self, ty: T, field: Option<&str>) {
        let is_cut = self.enclosing.len() > MAX_DEPTH || self.out.len() > MAX_BYTES || self.enclosing.contains(&ty);
        let (shape, annotation) = match is_cut {
            true => (Shape::Scalar("any"), Annotation::default()),
            false => (self.shape_of)(&ty),
        };
        self.enclosing.push(ty);
        self.out.raw(r#"{"type":"#);
        match shape {
            Shape::Scalar(name) => self.out.string(annotation.ty.unwrap_or(name)),
            Shape::Array(items) => {
                self.out.raw(r#""array","items":"#);
                self.write_type(items, None);
            }
            Shape::Map(values) => {
                self.out.raw(r#""map","keys":{"type":"string"},"values":"#);
                self.write_type(values, None);
            }
            Shape::Struct(fields) => {
                self.out.raw(r#""struct","fields":["#);
                for (name, ty) in fields {
                    self.out.begin_element();
                    self.write_type(ty, Some(&name));
                }
                self.out.raw(']');
            }
        }
        for (member, text) in [("field", field), ("name", annotation.name.as_deref())] {
            if let Some(text) = text {
                self.out.begin_member(member);
                self.out.string(text);
            }
        }
        if !annotation.parameters.is_empty() {
            self.out.begin_member("parameters");
            self.out.raw(Value::Object(annotation.parameters));
        }
        self.out.raw('}');
        self.enclosing.pop();
    }
}
