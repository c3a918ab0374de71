//! Puts the rows of a file together of its columns, as JSON. Lists may have any of the forms that Parquet has had.

use std::collections::HashSet;
use std::ops::Range;

use parquet::basic::{ConvertedType, LogicalType, Repetition};
use parquet::schema::types::{Type, TypePtr};

use super::Spelling;
use super::column_reader::{Leaf, Stored};
use super::logical_type::ValueType;
use crate::columns::{EXPIRES, KEY, KEY_BASE64, VALUE, VALUE_BASE64};
use crate::error::quoted;
use crate::json::push_text;
use crate::split::RecordLimit;
use crate::{Error, Result};

/// The most groups that lie within each other.
const DEEPEST: usize = 100;

/// A place of the rows.
#[derive(Debug)]
pub(super) struct Node {
    form: Form,
    columns: Range<usize>,
    /// Below this level of definition it is `null`.
    defined: i16,
}

#[derive(Debug)]
enum Form {
    /// With its name.
    Leaf(ValueType, String),
    Struct(Vec<Field>),
    /// With the level of repetition of all elements but the first. It is empty at the level of its own definition.
    List(Box<Node>, i16),
    /// The same, of keys and values.
    Map(Box<[Node; 2]>, i16),
}

#[derive(Debug)]
struct Field {
    /// As JSON, with its colon.
    name: Vec<u8>,
    is_left_out: bool,
    node: Node,
}

/// Goes through a schema, in the order of its columns.
struct Planner<'s> {
    spelling: &'s Spelling,
    path: Vec<String>,
    columns: usize,
}

/// Levels of definition and repetition, and how many groups lie around.
#[derive(Debug, Clone, Copy, Default)]
struct Levels {
    defined: i16,
    lists: i16,
    depth: usize,
}

impl Levels {
    fn within(self, field: &Type) -> Self {
        Levels {
            defined: self.defined + i16::from(repetition(field) != Repetition::REQUIRED),
            lists: self.lists + i16::from(repetition(field) == Repetition::REPEATED),
            depth: self.depth + 1,
        }
    }
}

impl Planner<'_> {
    /// A field, which is a list of its values where it is repeated.
    fn field(&mut self, field: &Type, outside: Levels) -> Result<Node> {
        let inside = outside.within(field);
        let value = self.value(field, inside)?;
        Ok(match repetition(field) {
            Repetition::REPEATED => Node {
                columns: value.columns.clone(),
                form: Form::List(Box::new(value), inside.lists),
                defined: outside.defined,
            },
            _ => value,
        })
    }

    /// One value of a field.
    fn value(&mut self, field: &Type, levels: Levels) -> Result<Node> {
        let (first, info) = (self.columns, field.get_basic_info());
        let name = || quoted(self.path.join("."));
        let refused = |what: &str| Error::File(format!("column {} {what}: rewrite the file without it", name()));
        if let Type::GroupType { fields, .. } = field
            && let Some(twin) = duplicate_name(fields)
        {
            return Err(Error::File(format!(
                "two columns are named {}: rename one",
                quoted(twin)
            )));
        }
        let form = match field {
            _ if levels.depth > DEEPEST => return Err(refused("is nested too deeply")),
            _ if matches!(info.logical_type_ref(), Some(LogicalType::Variant(_))) => {
                return Err(refused("is a VARIANT, which is supported only when cast to JSON"));
            }
            Type::PrimitiveType { .. } => {
                self.columns += 1;
                let value_type = match ValueType::of(field) {
                    ValueType::Plain if self.spelling.whole.contains(&self.path) => ValueType::Whole,
                    ValueType::Moment { per_second, .. } if self.path == [EXPIRES] => {
                        ValueType::Milliseconds { per_second }
                    }
                    value_type => value_type,
                };
                Form::Leaf(value_type, name())
            }
            Type::GroupType { fields, .. } if fields.is_empty() => return Err(refused("has no fields")),
            Type::GroupType { fields, .. } => match (&fields[..], info.converted_type()) {
                ([inner], kind) if repetition(inner) == Repetition::REPEATED && kind != ConvertedType::NONE => {
                    self.repeated(inner, kind == ConvertedType::LIST, levels.within(inner))?
                }
                _ => Form::Struct(
                    fields
                        .iter()
                        .map(|field| self.named(field, levels))
                        .collect::<Result<_>>()?,
                ),
            },
        };
        Ok(Node {
            form,
            columns: first..self.columns,
            defined: levels.defined,
        })
    }

    /// What is repeated in a list or a map.
    fn repeated(&mut self, inner: &Type, is_list: bool, levels: Levels) -> Result<Form> {
        let is_element = inner.name() == "array" || inner.name().ends_with("_tuple");
        let fields = if inner.is_group() { inner.get_fields() } else { &[] };
        let elements = match fields {
            [key, value] if !is_list => {
                let entry = [self.field(key, levels)?, self.field(value, levels)?];
                return Ok(Form::Map(Box::new(entry), levels.lists));
            }
            [element] if !is_element => self.field(element, levels)?,
            _ => self.value(inner, levels)?,
        };
        Ok(Form::List(Box::new(elements), levels.lists))
    }

    fn named(&mut self, field: &Type, levels: Levels) -> Result<Field> {
        self.path.push(field.name().to_owned());
        let (node, is_left_out) = (self.field(field, levels)?, self.spelling.absent.contains(&self.path));
        self.path.pop();
        let is_binary = matches!(node.form, Form::Leaf(ValueType::Binary, _)) && self.path.is_empty();
        let mut name = Vec::new();
        match field.name() {
            KEY if is_binary => push_text(KEY_BASE64, &mut name),
            VALUE if is_binary => push_text(VALUE_BASE64, &mut name),
            other => push_text(other, &mut name),
        }
        name.push(b':');
        Ok(Field {
            name,
            is_left_out,
            node,
        })
    }
}

fn duplicate_name(fields: &[TypePtr]) -> Option<&str> {
    let mut names = HashSet::new();
    fields
        .iter()
        .map(|field| field.name())
        .find(|name| !names.insert(*name))
}

fn repetition(field: &Type) -> Repetition {
    let info = Some(field.get_basic_info()).filter(|info| info.has_repetition());
    info.map_or(Repetition::REQUIRED, |info| info.repetition())
}

impl Node {
    /// That of whole rows.
    pub(super) fn root(schema: &Type, spelling: &Spelling) -> Result<Self> {
        let mut planner = Planner {
            spelling,
            path: Vec::new(),
            columns: 0,
        };
        planner.value(schema, Levels::default())
    }

    /// Writes its next value.
    pub(super) fn write(&self, leaves: &mut [Leaf], limit: RecordLimit, out: &mut Vec<u8>) -> Result<(), String> {
        let check = |bytes: usize| match bytes > limit.bytes() {
            true => Err(limit.exceeded("the row", "remove it")),
            false => Ok(()),
        };
        check(out.len())?;
        if self.skip_below(self.defined, leaves)? {
            out.extend_from_slice(b"null");
            return Ok(());
        }
        match &self.form {
            Form::Leaf(value_type, name) => {
                let value = leaves[self.columns.start].take()?;
                if let Stored::Bytes(bytes) = value {
                    check(out.len() + bytes.len())?;
                }
                let written = value_type.write(value, out);
                written.map_err(|what| format!("the value in column {name} {what}"))
            }
            Form::Struct(fields) => {
                out.push(b'{');
                for field in fields {
                    if !(field.is_left_out && field.node.skip_below(field.node.defined, leaves)?) {
                        out.extend_from_slice(&field.name);
                        field.node.write(leaves, limit, out)?;
                        out.push(b',');
                    }
                }
                close(b'}', out);
                Ok(())
            }
            Form::List(elements, further) => self.repeat(*b"[]", *further, leaves, out, |leaves, out| {
                elements.write(leaves, limit, out)
            }),
            Form::Map(entry, further) => self.repeat(*b"{}", *further, leaves, out, |leaves, out| {
                let begin = out.len();
                entry[0].write(leaves, limit, out)?;
                // Names are texts.
                if out[begin] != b'"' {
                    let key = out.split_off(begin);
                    push_text(&String::from_utf8_lossy(&key), out);
                }
                out.push(b':');
                entry[1].write(leaves, limit, out)
            }),
        }
    }

    fn repeat(
        &self,
        [open, end]: [u8; 2],
        further: i16,
        leaves: &mut [Leaf],
        out: &mut Vec<u8>,
        one: impl Fn(&mut [Leaf], &mut Vec<u8>) -> Result<(), String>,
    ) -> Result<(), String> {
        out.push(open);
        let mut has_more = !self.skip_below(self.defined + 1, leaves)?;
        while has_more {
            one(leaves, out)?;
            out.push(b',');
            has_more = leaves[self.columns.start].repetition() == further;
        }
        close(end, out);
        Ok(())
    }

    /// Passes its next place in all its columns if that is defined below this level, and says so.
    fn skip_below(&self, level: i16, leaves: &mut [Leaf]) -> Result<bool, String> {
        let leaves = leaves
            .get_mut(self.columns.clone())
            .ok_or("the file is corrupt: a column is missing")?;
        let is_below = leaves[0].definition()? < level;
        if is_below {
            leaves.iter_mut().try_for_each(Leaf::skip)?;
        }
        Ok(is_below)
    }
}

fn close(end: u8, out: &mut Vec<u8>) {
    out.pop_if(|last| *last == b',');
    out.push(end);
}
