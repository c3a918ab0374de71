//! Writes a parsed schema as Apache Avro's Java library does, which is the text that Confluent's registry stores and its Java
//! client sends. Unlike the specification's Parsing Canonical Form, it keeps defaults, docs, aliases and properties.
//!
//! Deviation: normalizing never drops or changes the value of a default, and never moves a type into another namespace.

use std::collections::{HashMap, HashSet};

use super::{Avro, Field, Name, Type, TypeIndex, is_primitive, qualify_name, split_name};
use crate::json_tree::{Style, Tree, format_java_double, format_java_float};

/// Maximum nesting of types after references are inlined. A record takes up to three levels of JSON.
const MAX_DEPTH: usize = 128;
/// Numbers in a record's default are normalized only in this many leading fields, which bounds the lookup by name.
const MAX_SEARCHED_FIELDS: usize = 256;
/// Attributes that are not user properties.
const TYPE_ATTRIBUTES: [&str; 10] = [
    "type",
    "name",
    "namespace",
    "doc",
    "aliases",
    "fields",
    "symbols",
    "items",
    "values",
    "size",
];
const FIELD_ATTRIBUTES: [&str; 6] = ["name", "type", "doc", "default", "order", "aliases"];

type Members = Vec<(String, Tree)>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OutputForm {
    Canonical,
    /// With properties and aliases sorted: their order does not distinguish two schemas.
    Sorted,
    Normalized,
}

/// A schema with the JSON objects that define its types.
pub(super) struct Document<'d> {
    pub(super) avro: &'d Avro,
    pub(super) objects: HashMap<TypeIndex, &'d Tree>,
    /// The index of the first type that this schema defines. Lower indexes belong to referenced schemas.
    pub(super) first_local: TypeIndex,
}

struct Writer<'w> {
    document: &'w Document<'w>,
    form: OutputForm,
    /// Named types that are already defined in the output. Later uses write only the name.
    defined: HashSet<TypeIndex>,
    names: HashSet<&'w str>,
}

impl<'d> Document<'d> {
    /// Records which JSON object defines the type `id` and each type nested in it. `json` is the source of `id`.
    pub(super) fn index_type_objects(&mut self, id: TypeIndex, json: &'d Tree) {
        let kind = json.get("type").and_then(Tree::text);
        let inner: Vec<_> = match (&self.avro.types[id], kind) {
            (Type::Union(branches), _) => branches.iter().copied().zip(json.elements().iter().map(Some)).collect(),
            (Type::Array(items), _) => vec![(*items, json.get("items"))],
            (Type::Map(values), _) => vec![(*values, json.get("values"))],
            (Type::Record(_, fields), Some("record" | "error")) => {
                let each = fields.iter().zip(array_member(json, "fields"));
                each.map(|(field, json)| (field.ty, json.get("type"))).collect()
            }
            (Type::Enum { .. }, Some("enum")) | (Type::Fixed(..), Some("fixed")) => Vec::new(),
            (Type::Record(..) | Type::Enum { .. } | Type::Fixed(..), _) => return,
            _ => Vec::new(),
        };
        self.objects.insert(id, json);
        for (id, json) in inner {
            json.into_iter().for_each(|json| self.index_type_objects(id, json));
        }
    }

    /// The schema's text, with all types inlined except `referenced`. `None` if that nests too deeply.
    pub(super) fn write(&self, form: OutputForm, referenced: &[TypeIndex]) -> Option<String> {
        let names = referenced.iter().filter_map(|id| self.avro.types[*id].name());
        let mut writer = Writer {
            document: self,
            form,
            defined: HashSet::new(),
            names: names.map(|name| &*name.full).collect(),
        };
        let style = Style {
            sort_keys: false,
            fraction: format_java_double,
        };
        Some(writer.type_tree(self.avro.root, "", 0)?.to_json(style))
    }
}

impl<'w> Writer<'w> {
    fn type_tree(&mut self, id: TypeIndex, outer: &'w str, depth: usize) -> Option<Tree> {
        let depth = Some(depth + 1).filter(|depth| *depth <= MAX_DEPTH)?;
        let (ty, json) = (&self.document.avro.types[id], *self.document.objects.get(&id)?);
        let mut members = vec![text_member("type", ty.type_name())];
        match ty {
            Type::Union(branches) => {
                let each = branches.iter().map(|branch| self.type_tree(*branch, outer, depth));
                return each.collect::<Option<_>>().map(Tree::List);
            }
            Type::Record(name, _) | Type::Enum { name, .. } | Type::Fixed(name, ..) => {
                // The schema itself may redefine a type of its references.
                let (is_new_name, is_new) = (self.names.insert(&name.full), self.defined.insert(id));
                return match is_new_name || is_new && id >= self.document.first_local {
                    true => self.named_type_members(ty, name, json, outer, depth).map(Tree::Object),
                    false => Some(Tree::Text(relative_name(&name.full, outer).to_owned())),
                };
            }
            Type::Array(items) => members.push(member("items", self.type_tree(*items, outer, depth)?)),
            Type::Map(values) => members.push(member("values", self.type_tree(*values, outer, depth)?)),
            _ => {}
        }
        members.extend(self.type_properties(ty, json));
        Some(if members.len() == 1 {
            Tree::Text(ty.type_name().to_owned())
        } else {
            Tree::Object(members)
        })
    }

    fn named_type_members(
        &mut self,
        ty: &'w Type,
        name: &'w Name,
        json: &Tree,
        outer: &str,
        depth: usize,
    ) -> Option<Members> {
        let ((namespace, short), normalizes) = (split_name(&name.full), self.form == OutputForm::Normalized);
        let kind = json.get("type")?.text()?;
        let kind = if normalizes && kind == "error" { "record" } else { kind };
        let mut members = vec![text_member("type", kind), text_member("name", short)];
        members.extend((namespace != outer).then(|| text_member("namespace", namespace)));
        let doc = json.get("doc").and_then(Tree::text);
        members.extend(
            doc.filter(|doc| !(normalizes && doc.is_empty()))
                .map(|doc| text_member("doc", doc)),
        );
        match ty {
            Type::Record(_, fields) => {
                let each = fields.iter().zip(array_member(json, "fields"));
                let each = each.map(|(field, json)| self.field_tree(field, json, namespace, depth));
                members.push(member("fields", Tree::List(each.collect::<Option<_>>()?)));
            }
            Type::Enum { has_default, .. } => {
                members.push(member("symbols", json.get("symbols")?.clone()));
                members.extend(
                    json.get("default")
                        .filter(|_| *has_default)
                        .map(|it| member("default", it.clone())),
                );
            }
            _ => members.push(member("size", json.get("size")?.clone())),
        }
        members.extend(self.type_properties(ty, json));
        let aliases = name.aliases.iter().map(|alias| qualify_name(alias, namespace));
        members.extend(self.aliases_member(aliases.collect(), namespace));
        Some(members)
    }

    fn field_tree(&mut self, field: &Field, json: &Tree, namespace: &'w str, depth: usize) -> Option<Tree> {
        let ty = self.type_tree(field.ty, namespace, depth)?;
        let mut members = vec![text_member("name", &field.name), member("type", ty)];
        members.extend(json.get("doc").and_then(Tree::text).map(|doc| text_member("doc", doc)));
        members.extend(json.get("default").map(|value| {
            let is_float = matches!(self.document.avro.types[field.ty], Type::Float | Type::Double);
            let number = value
                .text()
                .filter(|_| is_float)
                .and_then(|text| text.parse::<f64>().ok());
            let number = number
                .filter(|it| it.is_finite())
                .map(|it| Tree::Literal(format_java_float(it)));
            member(
                "default",
                self.canonical_value(number.as_ref().unwrap_or(value), Some(field.ty)),
            )
        }));
        let order = json.get("order").and_then(Tree::text).map(str::to_lowercase);
        members.extend(
            order
                .filter(|order| order != "ascending")
                .map(|order| member("order", Tree::Text(order))),
        );
        members.extend(self.aliases_member(field.aliases.clone(), ""));
        members.extend(self.properties(json, |name| FIELD_ATTRIBUTES.contains(&name)));
        Some(Tree::Object(members))
    }

    fn aliases_member(&self, mut aliases: Vec<String>, namespace: &str) -> Option<(String, Tree)> {
        if self.form != OutputForm::Canonical {
            aliases.sort();
        }
        let mut seen = HashSet::new();
        let each = aliases.iter().filter(|alias| seen.insert(*alias));
        let each: Vec<_> = each
            .map(|alias| Tree::Text(relative_name(alias, namespace).to_owned()))
            .collect();
        (!each.is_empty()).then(|| member("aliases", Tree::List(each)))
    }

    fn type_properties(&self, ty: &Type, json: &Tree) -> Members {
        let is_enum = matches!(ty, Type::Enum { .. });
        let mut properties = self.properties(json, |name| {
            TYPE_ATTRIBUTES.contains(&name) || is_enum && name == "default"
        });
        if self.form == OutputForm::Normalized {
            let first = logical_attributes(ty, json);
            properties.sort_by_key(|(name, _)| !first.contains(&name.as_str()));
        }
        properties
    }

    fn properties(&self, json: &Tree, is_reserved: impl Fn(&str) -> bool) -> Members {
        let own = json.members().iter().filter(|(name, _)| !is_reserved(name));
        self.ordered(own.map(|(name, value)| member(name, self.canonical_value(value, None))))
    }

    /// Only the canonical form keeps members in their source order.
    fn ordered(&self, members: impl Iterator<Item = (String, Tree)>) -> Members {
        let mut members: Members = members.collect();
        if self.form != OutputForm::Canonical {
            members.sort_by(|one, other| one.0.cmp(&other.0));
        }
        members
    }

    /// Canonicalizes a property value, or a default of type `ty`.
    fn canonical_value(&self, value: &Tree, ty: Option<TypeIndex>) -> Tree {
        let types = &self.document.avro.types;
        let ty = ty
            .filter(|_| self.form == OutputForm::Normalized)
            .and_then(|id| match &types[id] {
                Type::Union(branches) => branches.first().map(|first| &types[*first]),
                other => Some(other),
            });
        let inner = |name: &str| match ty? {
            Type::Array(inner) | Type::Map(inner) => Some(*inner),
            Type::Record(_, fields) => fields
                .iter()
                .take(MAX_SEARCHED_FIELDS)
                .find(|it| it.name == name)
                .map(|it| it.ty),
            _ => None,
        };
        match (value, ty) {
            (Tree::Literal(word), Some(Type::Float)) if word.parse().is_ok_and(f32::is_finite) => {
                Tree::Literal(format_java_float::<f32>(word.parse().unwrap_or_default()))
            }
            (Tree::Literal(word), Some(Type::Double)) => Tree::Literal(format_java_double(word)),
            (Tree::List(elements), _) => {
                Tree::List(elements.iter().map(|it| self.canonical_value(it, inner(""))).collect())
            }
            (Tree::Object(members), _) => {
                let each = members
                    .iter()
                    .map(|(name, it)| member(name, self.canonical_value(it, inner(name))));
                Tree::Object(self.ordered(each))
            }
            _ => value.clone(),
        }
    }
}

/// The attributes of a valid logical type, which normalizing puts first.
fn logical_attributes(ty: &Type, json: &Tree) -> &'static [&'static str] {
    let number = |name| match json.get(name) {
        Some(Tree::Literal(word)) => word.parse::<u32>().ok(),
        _ => None,
    };
    let is_decimal = |digits: f64| {
        let scale = number("scale").unwrap_or(0);
        number("precision").is_some_and(|it| it >= scale.max(1) && f64::from(it) <= digits)
    };
    let name = json.get("logicalType").and_then(Tree::text).unwrap_or_default();
    match (ty, name.trim_start_matches("local-")) {
        (Type::Bytes(_), "decimal") if is_decimal(f64::INFINITY) => &["logicalType", "precision", "scale"],
        (Type::Fixed(_, size, _), "decimal") if is_decimal((*size as f64 * 8.0 - 1.0) * 2f64.log10()) => {
            &["logicalType", "precision", "scale"]
        }
        (Type::Int(_), "date" | "time-millis")
        | (Type::Long(_), "time-micros" | "timestamp-millis" | "timestamp-micros" | "timestamp-nanos")
        | (Type::String | Type::Fixed(_, 16, _), "uuid")
        | (Type::Fixed(_, 12, _), "duration")
        | (Type::Bytes(_), "big-decimal") => &["logicalType"],
        _ => &[],
    }
}

/// Strips the namespace from a full name if it equals `namespace`.
pub(super) fn relative_name<'n>(full: &'n str, namespace: &str) -> &'n str {
    match split_name(full) {
        (own, short) if own == namespace && !is_primitive(short) => short,
        _ => full,
    }
}

pub(super) fn array_member<'t>(json: &'t Tree, name: &str) -> &'t [Tree] {
    json.get(name).map_or(&[], Tree::elements)
}

fn member(name: &str, value: Tree) -> (String, Tree) {
    (name.to_owned(), value)
}

fn text_member(name: &str, text: &str) -> (String, Tree) {
    member(name, Tree::Text(text.to_owned()))
}
