//! Writes a parsed schema as Apache Avro's Java library does, which is the text that Confluent's registry stores and its Java
//! client sends. Unlike the specification's Parsing Canonical Form, it keeps defaults, docs, aliases and properties.
//!
//! Deviation: normalizing never drops or changes the value of a default, and never moves a type into another namespace.

use std::collections::{HashMap, HashSet};

use super::{Avro, Field, Id, Name, Type, is_primitive, qualified, split_name};
use crate::json_tree::{Style, Tree, as_double, java_float};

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
pub(super) enum Form {
    Canonical,
    /// With properties and aliases sorted: their order does not distinguish two schemas.
    Sorted,
    Normalized,
}

/// A schema with the JSON objects that define its types.
pub(super) struct Document<'d> {
    pub(super) avro: &'d Avro,
    pub(super) objects: HashMap<Id, &'d Tree>,
    /// The first type that is not from a reference.
    pub(super) first_local: Id,
}

struct Writer<'w> {
    document: &'w Document<'w>,
    form: Form,
    /// Named types that are already defined in the output. Later uses write only the name.
    defined: HashSet<Id>,
    names: HashSet<&'w str>,
}

impl<'d> Document<'d> {
    /// Records the objects within the JSON that was parsed as the type `id`.
    pub(super) fn add(&mut self, id: Id, json: &'d Tree) {
        let kind = json.get("type").and_then(Tree::text);
        let inner: Vec<_> = match (&self.avro.types[id], kind) {
            (Type::Union(branches), _) => branches.iter().copied().zip(json.elements().iter().map(Some)).collect(),
            (Type::Array(items), _) => vec![(*items, json.get("items"))],
            (Type::Map(values), _) => vec![(*values, json.get("values"))],
            (Type::Record(_, fields), Some("record" | "error")) => {
                let each = fields.iter().zip(list(json, "fields"));
                each.map(|(field, json)| (field.ty, json.get("type"))).collect()
            }
            (Type::Enum { .. }, Some("enum")) | (Type::Fixed(..), Some("fixed")) => Vec::new(),
            (Type::Record(..) | Type::Enum { .. } | Type::Fixed(..), _) => return,
            _ => Vec::new(),
        };
        self.objects.insert(id, json);
        for (id, json) in inner {
            json.into_iter().for_each(|json| self.add(id, json));
        }
    }

    /// The schema's text, with all types inlined except `referenced`. `None` if that nests too deeply.
    pub(super) fn write(&self, form: Form, referenced: &[Id]) -> Option<String> {
        let names = referenced.iter().filter_map(|id| self.avro.types[*id].name());
        let mut writer = Writer {
            document: self,
            form,
            defined: HashSet::new(),
            names: names.map(|name| &*name.full).collect(),
        };
        let style = Style {
            sort_keys: false,
            fraction: as_double,
        };
        Some(writer.type_tree(self.avro.root, "", 0)?.to_json(style))
    }
}

impl<'w> Writer<'w> {
    fn type_tree(&mut self, id: Id, outer: &'w str, depth: usize) -> Option<Tree> {
        let depth = Some(depth + 1).filter(|depth| *depth <= MAX_DEPTH)?;
        let (ty, json) = (&self.document.avro.types[id], *self.document.objects.get(&id)?);
        let mut members = vec![member("type", text(ty.type_name()))];
        match ty {
            Type::Union(branches) => {
                let each = branches.iter().map(|branch| self.type_tree(*branch, outer, depth));
                return each.collect::<Option<_>>().map(Tree::List);
            }
            Type::Record(name, _) | Type::Enum { name, .. } | Type::Fixed(name, ..) => {
                // The schema itself may redefine a type of its references.
                let (is_new_name, is_new) = (self.names.insert(&name.full), self.defined.insert(id));
                return match is_new_name || is_new && id >= self.document.first_local {
                    true => self.named(ty, name, json, outer, depth).map(Tree::Object),
                    false => Some(text(relative_name(&name.full, outer))),
                };
            }
            Type::Array(items) => members.push(member("items", self.type_tree(*items, outer, depth)?)),
            Type::Map(values) => members.push(member("values", self.type_tree(*values, outer, depth)?)),
            _ => {}
        }
        members.extend(self.type_properties(ty, json));
        Some(if members.len() == 1 {
            text(ty.type_name())
        } else {
            Tree::Object(members)
        })
    }

    fn named(&mut self, ty: &'w Type, name: &'w Name, json: &Tree, outer: &str, depth: usize) -> Option<Members> {
        let ((namespace, short), normalizes) = (split_name(&name.full), self.form == Form::Normalized);
        let kind = json.get("type")?.text()?;
        let kind = if normalizes && kind == "error" { "record" } else { kind };
        let mut members = vec![member("type", text(kind)), member("name", text(short))];
        members.extend((namespace != outer).then(|| member("namespace", text(namespace))));
        let doc = json.get("doc").and_then(Tree::text);
        members.extend(
            doc.filter(|doc| !(normalizes && doc.is_empty()))
                .map(|doc| member("doc", text(doc))),
        );
        match ty {
            Type::Record(_, fields) => {
                let each = fields.iter().zip(list(json, "fields"));
                let each = each.map(|(field, json)| self.field(field, json, namespace, depth));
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
        let aliases = name.aliases.iter().map(|alias| qualified(alias, namespace));
        members.extend(self.aliases(aliases.collect(), namespace));
        Some(members)
    }

    fn field(&mut self, field: &Field, json: &Tree, namespace: &'w str, depth: usize) -> Option<Tree> {
        let ty = self.type_tree(field.ty, namespace, depth)?;
        let mut members = vec![member("name", text(&field.name)), member("type", ty)];
        members.extend(json.get("doc").and_then(Tree::text).map(|doc| member("doc", text(doc))));
        members.extend(json.get("default").map(|value| {
            let is_float = matches!(self.document.avro.types[field.ty], Type::Float | Type::Double);
            let number = value
                .text()
                .filter(|_| is_float)
                .and_then(|text| text.parse::<f64>().ok());
            let number = number
                .filter(|it| it.is_finite())
                .map(|it| Tree::Literal(java_float(it)));
            member("default", self.value(number.as_ref().unwrap_or(value), Some(field.ty)))
        }));
        let order = json.get("order").and_then(Tree::text).map(str::to_lowercase);
        members.extend(
            order
                .filter(|order| order != "ascending")
                .map(|order| member("order", Tree::Text(order))),
        );
        members.extend(self.aliases(field.aliases.clone(), ""));
        members.extend(self.properties(json, |name| FIELD_ATTRIBUTES.contains(&name)));
        Some(Tree::Object(members))
    }

    fn aliases(&self, mut aliases: Vec<String>, namespace: &str) -> Option<(String, Tree)> {
        if self.form != Form::Canonical {
            aliases.sort();
        }
        let mut seen = HashSet::new();
        let each = aliases.iter().filter(|alias| seen.insert(*alias));
        let each: Vec<_> = each.map(|alias| text(relative_name(alias, namespace))).collect();
        (!each.is_empty()).then(|| member("aliases", Tree::List(each)))
    }

    fn type_properties(&self, ty: &Type, json: &Tree) -> Members {
        let is_enum = matches!(ty, Type::Enum { .. });
        let mut properties = self.properties(json, |name| {
            TYPE_ATTRIBUTES.contains(&name) || is_enum && name == "default"
        });
        if self.form == Form::Normalized {
            let first = logical_attributes(ty, json);
            properties.sort_by_key(|(name, _)| !first.contains(&name.as_str()));
        }
        properties
    }

    fn properties(&self, json: &Tree, is_reserved: impl Fn(&str) -> bool) -> Members {
        let own = json.members().iter().filter(|(name, _)| !is_reserved(name));
        let mut own: Members = own.map(|(name, value)| member(name, self.value(value, None))).collect();
        if self.form != Form::Canonical {
            own.sort_by(|one, other| one.0.cmp(&other.0));
        }
        own
    }

    /// Canonicalizes a property value, or a default of type `ty`.
    fn value(&self, value: &Tree, ty: Option<Id>) -> Tree {
        let types = &self.document.avro.types;
        let ty = ty
            .filter(|_| self.form == Form::Normalized)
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
                Tree::Literal(java_float::<f32>(word.parse().unwrap_or_default()))
            }
            (Tree::Literal(word), Some(Type::Double)) => Tree::Literal(as_double(word)),
            (Tree::List(elements), _) => Tree::List(elements.iter().map(|it| self.value(it, inner(""))).collect()),
            (Tree::Object(members), _) => {
                let each = members
                    .iter()
                    .map(|(name, it)| member(name, self.value(it, inner(name))));
                let mut members: Members = each.collect();
                if self.form != Form::Canonical {
                    members.sort_by(|one, other| one.0.cmp(&other.0));
                }
                Tree::Object(members)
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
fn relative_name<'n>(full: &'n str, namespace: &str) -> &'n str {
    match split_name(full) {
        (own, short) if own == namespace && !is_primitive(short) => short,
        _ => full,
    }
}

pub(super) fn list<'t>(json: &'t Tree, name: &str) -> &'t [Tree] {
    json.get(name).map_or(&[], Tree::elements)
}

fn member(name: &str, value: Tree) -> (String, Tree) {
    (name.to_owned(), value)
}

fn text(text: &str) -> Tree {
    Tree::Text(text.to_owned())
}
