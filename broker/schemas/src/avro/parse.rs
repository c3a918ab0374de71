//! Parses a schema's JSON into types. Recursion is bounded by the JSON parser's depth limit.

use std::collections::{HashMap, HashSet};

use serde_json::{Map, Value};

use super::canonical::{Document, OutputForm};
use super::connect::annotation;
use super::{
    Avro, Field, LogicalConstraint, LogicalType, Name, Type, TypeIndex, legacy_format, qualify_name, split_name,
};
use crate::connect::Annotation;
use crate::json_tree::{self, Tree};
use crate::schema::{SchemaFlaws, SchemaTextForms};
use crate::validation_error::truncate_for_error;
use crate::{Invalid, Source};

/// Maximum length of a name or namespace.
const MAX_NAME_BYTES: usize = 512;
/// Decimals with a larger scale are rendered as bytes.
const MAX_SCALE: u64 = 1000;

type Object = Map<String, Value>;

#[derive(Default)]
struct Parser {
    types: Vec<Type>,
    named: HashMap<String, TypeIndex>,
    limits: HashMap<TypeIndex, LogicalConstraint>,
    annotations: HashMap<TypeIndex, Annotation>,
    /// The first type of the document being parsed. A document may redefine the types of earlier documents.
    first_local: TypeIndex,
}

impl Avro {
    pub(crate) fn parse(text: &str, sources: &[Source<'_>]) -> Result<(Self, SchemaTextForms), Invalid> {
        let (mut parser, mut trees) = (Parser::default(), Vec::new());
        for Source { name, text } in sources {
            let read = parser.parse_document(text);
            let (id, _, tree) =
                read.map_err(|problem| Invalid(format!("the reference '{}': {problem}", truncate_for_error(name))))?;
            trees.push((id, tree));
        }
        let referenced: Vec<_> = trees.iter().map(|(id, _)| *id).collect();
        let (root, json, tree) = parser.parse_document(text).map_err(Invalid)?;
        trees.push((root, tree));
        let mut avro = Avro {
            types: parser.types,
            root,
            limits: parser.limits,
            annotations: parser.annotations,
            flaws: SchemaFlaws::default(),
            resolved: None,
        };
        let mut document = Document {
            avro: &avro,
            objects: HashMap::new(),
            first_local: parser.first_local,
        };
        trees
            .iter()
            .for_each(|(id, tree)| document.index_type_objects(*id, tree));
        let text = legacy_format::legacy_text(&json);
        let write = |form, referenced| document.write(form, referenced).unwrap_or_else(|| text.clone());
        let forms = SchemaTextForms {
            canonical: [OutputForm::Canonical, OutputForm::Normalized].map(|form| write(form, &referenced)),
            equivalent: [OutputForm::Sorted, OutputForm::Normalized].map(|form| write(form, &[])),
            same: [text.clone(), text.clone()],
            text,
        };
        (avro.flaws, avro.resolved) = (document.find_flaws(), document.write(OutputForm::Canonical, &[]));
        Ok((avro, forms))
    }
}

impl Parser {
    fn parse_document(&mut self, text: &str) -> Result<(TypeIndex, Value, Tree), String> {
        let (json, tree) = json_tree::parse(&json_tree::without_comments(text))?;
        self.first_local = self.types.len();
        Ok((self.parse_type(&json, "")?, json, tree))
    }

    fn parse_type(&mut self, json: &Value, namespace: &str) -> Result<TypeIndex, String> {
        match json {
            Value::String(name) => self.resolve_name(name, namespace, LogicalType::None),
            Value::Array(branches) => self.parse_union(branches, namespace),
            Value::Object(object) => {
                let id = self.parse_type_object(object, namespace)?;
                self.limits.extend(logical_constraint(object).map(|limit| (id, limit)));
                self.annotations.extend(annotation(json).map(|it| (id, it)));
                Ok(id)
            }
            _ => Err(format!("a type must be a name, an array or an object, not {json}")),
        }
    }

    fn resolve_name(&mut self, name: &str, namespace: &str, logical: LogicalType) -> Result<TypeIndex, String> {
        Ok(self.add(match name {
            "null" => Type::Null,
            "boolean" => Type::Boolean,
            "int" => Type::Int(logical),
            "long" => Type::Long(logical),
            "float" => Type::Float,
            "double" => Type::Double,
            "bytes" => Type::Bytes(logical),
            "string" => Type::String,
            _ => {
                let known = self.named.get(&qualify_name(name, namespace)).or(self.named.get(name));
                let unknown = || {
                    format!(
                        "type '{}' is not defined earlier in the schema, or in a reference",
                        truncate_for_error(name)
                    )
                };
                return known.copied().ok_or_else(unknown);
            }
        }))
    }

    fn parse_union(&mut self, branches: &[Value], namespace: &str) -> Result<TypeIndex, String> {
        let ids = branches.iter().map(|branch| self.parse_type(branch, namespace));
        let ids = ids.collect::<Result<Vec<_>, _>>()?;
        if branches.iter().any(Value::is_array) {
            return Err("a union cannot directly contain a union".to_owned());
        }
        check_unique("a union contains", ids.iter().map(|id| self.types[*id].type_name()))?;
        Ok(self.add(Type::Union(ids)))
    }

    fn parse_type_object(&mut self, object: &Object, namespace: &str) -> Result<TypeIndex, String> {
        let ty = match string_member(object, "type")? {
            "array" => Type::Array(self.parse_type(required_member(object, "items")?, namespace)?),
            "map" => Type::Map(self.parse_type(required_member(object, "values")?, namespace)?),
            "record" | "error" => return self.parse_record(object, parse_name(object, namespace)?),
            "enum" => parse_enum(object, parse_name(object, namespace)?)?,
            "fixed" => {
                let size = required_member(object, "size")?
                    .as_u64()
                    .ok_or("'size' must be a non-negative integer")?;
                Type::Fixed(parse_name(object, namespace)?, size, logical_type(object))
            }
            other => return self.resolve_name(other, namespace, logical_type(object)),
        };
        self.define_type(ty)
    }

    fn parse_record(&mut self, object: &Object, name: Name) -> Result<TypeIndex, String> {
        // Define the record first, because its fields may refer to it.
        let id = self.define_type(Type::Record(name.clone(), Vec::new()))?;
        let listed = required_member(object, "fields")?
            .as_array()
            .ok_or("'fields' must be an array")?;
        let fields = listed
            .iter()
            .map(|field| self.parse_field(field, split_name(&name.full).0));
        let fields = fields.collect::<Result<Vec<_>, _>>()?;
        check_unique("a record has the field", fields.iter().map(|field| &*field.name))?;
        self.types[id] = Type::Record(name, fields);
        Ok(id)
    }

    fn parse_field(&mut self, json: &Value, namespace: &str) -> Result<Field, String> {
        let object = json.as_object().ok_or("a field must be an object")?;
        let name = validate_identifier(string_member(object, "name")?)?.to_owned();
        let ty = required_member(object, "type").and_then(|json| self.parse_type(json, namespace));
        let ty = ty.map_err(|problem| format!("field {name}: {problem}"))?;
        let default = object.get("default").filter(|value| self.is_valid_default(ty, value));
        Ok(Field {
            name,
            aliases: string_list(object, "aliases")?,
            ty,
            has_default: object.contains_key("default"),
            default: default.map(Value::to_string),
        })
    }

    /// Real-world schemas have defaults that do not match the field's type. Such a schema is accepted, but the default
    /// is never encoded.
    fn is_valid_default(&self, ty: TypeIndex, value: &Value) -> bool {
        match &self.types[ty] {
            Type::Null => value.is_null(),
            Type::Boolean => value.is_boolean(),
            Type::Int(_) | Type::Long(_) => value.is_i64(),
            Type::Float | Type::Double => value.is_number() || value.is_string(),
            Type::Bytes(_) | Type::String | Type::Fixed(..) | Type::Enum { .. } => value.is_string(),
            Type::Array(_) => value.is_array(),
            Type::Map(_) | Type::Record(..) => value.is_object(),
            Type::Union(branches) => branches.iter().any(|branch| self.is_valid_default(*branch, value)),
        }
    }

    fn define_type(&mut self, ty: Type) -> Result<TypeIndex, String> {
        if let Some(name) = ty.name()
            && let Some(before) = self.named.insert(name.full.clone(), self.types.len())
            && before >= self.first_local
        {
            return Err(format!("the type '{}' is defined twice", name.full));
        }
        Ok(self.add(ty))
    }

    fn add(&mut self, ty: Type) -> TypeIndex {
        self.types.push(ty);
        self.types.len() - 1
    }
}

fn parse_enum(object: &Object, name: Name) -> Result<Type, String> {
    required_member(object, "symbols")?;
    let symbols = string_list(object, "symbols")?;
    symbols
        .iter()
        .try_for_each(|symbol| validate_identifier(symbol).map(drop))?;
    check_unique("an enum has", symbols.iter().map(String::as_str))?;
    let default = object.get("default").and_then(Value::as_str);
    if default.is_some_and(|default| !symbols.iter().any(|symbol| symbol == default)) {
        return Err(format!("the default of '{}' is not one of its symbols", name.full));
    }
    Ok(Type::Enum {
        name,
        symbols,
        has_default: default.is_some(),
    })
}

fn parse_name(object: &Object, enclosing: &str) -> Result<Name, String> {
    let namespace = object.get("namespace").and_then(Value::as_str).unwrap_or(enclosing);
    let full = qualify_name(string_member(object, "name")?, namespace);
    if split_name(&full).0.len() > MAX_NAME_BYTES {
        return Err(format!("a namespace has more than {MAX_NAME_BYTES} bytes"));
    }
    validate_identifier(split_name(&full).1)?;
    let aliases = string_list(object, "aliases")?;
    Ok(Name { full, aliases })
}

fn logical_type(object: &Object) -> LogicalType {
    let scale = object.get("scale").and_then(Value::as_u64).unwrap_or(0);
    match object.get("logicalType").and_then(Value::as_str) {
        Some("date") => LogicalType::Date,
        Some("timestamp-millis") => LogicalType::Timestamp(1_000_000),
        Some("timestamp-micros") => LogicalType::Timestamp(1_000),
        Some("timestamp-nanos") => LogicalType::Timestamp(1),
        Some("decimal") if scale <= MAX_SCALE => LogicalType::Decimal(scale as usize),
        _ => LogicalType::None,
    }
}

fn logical_constraint(object: &Object) -> Option<LogicalConstraint> {
    match object.get("logicalType")?.as_str()? {
        "uuid" => Some(LogicalConstraint::Uuid),
        "time-millis" => Some(LogicalConstraint::TimeOfDay(86_400_000)),
        "time-micros" => Some(LogicalConstraint::TimeOfDay(86_400_000_000)),
        "decimal" => object.get("precision")?.as_u64().map(LogicalConstraint::Precision),
        _ => None,
    }
}

fn validate_identifier(name: &str) -> Result<&str, String> {
    let valid_start = name.starts_with(|first: char| first.is_alphabetic() || first == '_');
    match valid_start && name.len() <= MAX_NAME_BYTES && name.chars().all(|it| it.is_alphanumeric() || it == '_') {
        true => Ok(name),
        false => Err(format!(
            "invalid name '{}': use up to {MAX_NAME_BYTES} letters, digits and '_', not starting with a digit",
            truncate_for_error(name)
        )),
    }
}

fn check_unique<'n>(context: &str, mut names: impl Iterator<Item = &'n str>) -> Result<(), String> {
    let mut seen = HashSet::new();
    let duplicate = names.find(|name| !seen.insert(*name));
    duplicate.map_or(Ok(()), |name| Err(format!("{context} '{name}' twice")))
}

fn required_member<'o>(object: &'o Object, name: &str) -> Result<&'o Value, String> {
    object.get(name).ok_or_else(|| format!("'{name}' is missing"))
}

fn string_member<'o>(object: &'o Object, name: &str) -> Result<&'o str, String> {
    let text = required_member(object, name)?.as_str();
    text.ok_or_else(|| format!("'{name}' must be a string"))
}

fn string_list(object: &Object, name: &str) -> Result<Vec<String>, String> {
    let Some(list) = object.get(name) else {
        return Ok(Vec::new());
    };
    let each = |list: &Vec<Value>| list.iter().map(|it| it.as_str().map(str::to_owned)).collect();
    let texts: Option<Vec<String>> = list.as_array().and_then(each);
    texts.ok_or_else(|| format!("'{name}' must be an array of strings"))
}
