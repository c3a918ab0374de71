//! Reassembles JSON rows from Parquet columns. Supports the standard and the legacy list encodings.

use std::collections::HashSet;
use std::ops::Range;

use model::columns::{Column, ColumnType, Scalar};
use parquet::basic::{ConvertedType, LogicalType, Repetition};
use parquet::schema::types::{SchemaDescriptor, Type, TypePtr};

use super::JsonFormatHints;
use super::column_reader::{ColumnCursor, RawValue};
use super::logical_type::{ValueType, trim_fraction};
use crate::columns::{EXPIRES, KEY, KEY_BASE64, VALUE, VALUE_BASE64};
use crate::error::quoted;
use crate::json::push_text;
use crate::split::RecordLimit;
use crate::{Error, Result};

/// Maximum nesting of groups.
const MAX_DEPTH: usize = 100;

/// A node of the schema tree.
#[derive(Debug)]
pub(super) struct Node {
    form: NodeKind,
    columns: Range<usize>,
    /// The value is `null` if its definition level is below this.
    def_level: i16,
}

#[derive(Debug)]
enum NodeKind {
    /// The column's type and name, and its entry in [`JsonFormatHints::digits`].
    Leaf(ValueType, String, Option<u8>),
    Struct(Vec<Field>),
    /// The element, and the repetition level of all elements but the first. The list is empty if the definition level
    /// equals the node's own.
    List(Box<Node>, i16),
    /// Like `List`, with a key and a value per entry.
    Map(Box<[Node; 2]>, i16),
}

#[derive(Debug)]
struct Field {
    /// The name as a JSON string, followed by a colon.
    name: Vec<u8>,
    omit_if_null: bool,
    node: Node,
}

/// Builds the node tree by walking a schema in column order.
struct Planner<'s> {
    hints: &'s JsonFormatHints,
    path: Vec<String>,
    columns: usize,
}

/// The definition level, repetition level and nesting depth of a node.
#[derive(Debug, Clone, Copy, Default)]
struct Levels {
    def_level: i16,
    rep_level: i16,
    depth: usize,
}

impl Levels {
    fn descend(self, field: &Type) -> Self {
        Levels {
            def_level: self.def_level + i16::from(repetition(field) != Repetition::REQUIRED),
            rep_level: self.rep_level + i16::from(repetition(field) == Repetition::REPEATED),
            depth: self.depth + 1,
        }
    }
}

impl Planner<'_> {
    /// Plans a field. A repeated field becomes a list.
    fn plan_field(&mut self, field: &Type, outside: Levels) -> Result<Node> {
        let inside = outside.descend(field);
        let value = self.plan_value(field, inside)?;
        Ok(match repetition(field) {
            Repetition::REPEATED => Node {
                columns: value.columns.clone(),
                form: NodeKind::List(Box::new(value), inside.rep_level),
                def_level: outside.def_level,
            },
            _ => value,
        })
    }

    /// Plans a single value of a field, ignoring its repetition.
    fn plan_value(&mut self, field: &Type, levels: Levels) -> Result<Node> {
        let (first, info) = (self.columns, field.get_basic_info());
        let name = || quoted(self.path.join("."));
        let unsupported = |what: &str| Error::File(format!("column {} {what}: rewrite the file without it", name()));
        if let Type::GroupType { fields, .. } = field
            && let Some(duplicate) = duplicate_name(fields)
        {
            bail!("two columns are named {}: rename one", quoted(duplicate));
        }
        let form = match field {
            _ if levels.depth > MAX_DEPTH => return Err(unsupported("is nested too deeply")),
            _ if matches!(info.logical_type_ref(), Some(LogicalType::Variant(_))) => {
                return Err(unsupported("is a VARIANT, which is supported only when cast to JSON"));
            }
            Type::PrimitiveType { .. } => {
                self.columns += 1;
                let value_type = match ValueType::of(field) {
                    ValueType::Plain if self.hints.whole.contains(&self.path) => ValueType::TrimmedFloat,
                    ValueType::Timestamp { per_second, .. } if self.path == [EXPIRES] => {
                        ValueType::Milliseconds { per_second }
                    }
                    value_type => value_type,
                };
                let digits = self.path.first().and_then(|name| self.hints.digits.get(name));
                NodeKind::Leaf(value_type, name(), digits.copied())
            }
            Type::GroupType { fields, .. } if fields.is_empty() => return Err(unsupported("has no fields")),
            Type::GroupType { fields, .. } => match (&fields[..], info.converted_type()) {
                ([inner], kind) if repetition(inner) == Repetition::REPEATED && kind != ConvertedType::NONE => {
                    self.plan_repeated(inner, kind == ConvertedType::LIST, levels.descend(inner))?
                }
                _ => NodeKind::Struct(
                    fields
                        .iter()
                        .map(|field| self.plan_struct_field(field, levels))
                        .collect::<Result<_>>()?,
                ),
            },
        };
        Ok(Node {
            form,
            columns: first..self.columns,
            def_level: levels.def_level,
        })
    }

    /// Plans the repeated inner field of a list or map.
    fn plan_repeated(&mut self, inner: &Type, is_list: bool, levels: Levels) -> Result<NodeKind> {
        let is_element = inner.name() == "array" || inner.name().ends_with("_tuple");
        let fields = if inner.is_group() { inner.get_fields() } else { &[] };
        let elements = match fields {
            [key, value] if !is_list => {
                let entry = [self.plan_field(key, levels)?, self.plan_field(value, levels)?];
                return Ok(NodeKind::Map(Box::new(entry), levels.rep_level));
            }
            [element] if !is_element => self.plan_field(element, levels)?,
            _ => self.plan_value(inner, levels)?,
        };
        Ok(NodeKind::List(Box::new(elements), levels.rep_level))
    }

    fn plan_struct_field(&mut self, field: &Type, levels: Levels) -> Result<Field> {
        self.path.push(field.name().to_owned());
        let (node, omit_if_null) = (self.plan_field(field, levels)?, self.hints.absent.contains(&self.path));
        self.path.pop();
        let is_binary = matches!(node.form, NodeKind::Leaf(ValueType::Binary, ..)) && self.path.is_empty();
        let mut name = Vec::new();
        match field.name() {
            KEY if is_binary => push_text(KEY_BASE64, &mut name),
            VALUE if is_binary => push_text(VALUE_BASE64, &mut name),
            other => push_text(other, &mut name),
        }
        name.push(b':');
        Ok(Field {
            name,
            omit_if_null,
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
    /// Plans the node for whole rows.
    pub(super) fn plan_root(schema: &Type, hints: &JsonFormatHints) -> Result<Self> {
        let mut planner = Planner {
            hints,
            path: Vec::new(),
            columns: 0,
        };
        planner.plan_value(schema, Levels::default())
    }

    /// The columns to declare for the rows of this root node.
    pub(super) fn declared_columns(&self, schema: &SchemaDescriptor) -> Vec<Column> {
        let NodeKind::Struct(fields) = &self.form else {
            return Vec::new();
        };
        let column = |(Field { node, .. }, field): (&Field, &TypePtr)| {
            let is_array = match &node.form {
                NodeKind::Leaf(..) => false,
                NodeKind::List(element, _) if matches!(element.form, NodeKind::Leaf(..)) => true,
                _ => return Some(Column::new(field.name(), Scalar::Jsonb)),
            };
            let scalar = ValueType::scalar_of(schema.columns().get(node.columns.start)?.self_type())?;
            Some(Column::new(field.name(), ColumnType { scalar, is_array }))
        };
        fields
            .iter()
            .zip(schema.root_schema().get_fields())
            .filter_map(column)
            .collect()
    }

    /// Writes the node's next value as JSON.
    pub(super) fn write(
        &self,
        leaves: &mut [ColumnCursor],
        limit: RecordLimit,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        let check = |bytes: usize| match bytes > limit.bytes() {
            true => Err(limit.exceeded("the row", "remove it")),
            false => Ok(()),
        };
        check(out.len())?;
        if self.skip_if_undefined(self.def_level, leaves)? {
            out.extend_from_slice(b"null");
            return Ok(());
        }
        match &self.form {
            NodeKind::Leaf(value_type, name, min_digits) => {
                let value = leaves[self.columns.start].next_value()?;
                if let RawValue::Bytes(bytes) = value {
                    check(out.len() + bytes.len())?;
                }
                let start = out.len();
                let written = value_type.write(value, out);
                trim_fraction(out, start, *min_digits);
                written.map_err(|what| format!("the value in column {name} {what}"))
            }
            NodeKind::Struct(fields) => {
                out.push(b'{');
                for field in fields {
                    if !(field.omit_if_null && field.node.skip_if_undefined(field.node.def_level, leaves)?) {
                        out.extend_from_slice(&field.name);
                        field.node.write(leaves, limit, out)?;
                        out.push(b',');
                    }
                }
                close_container(b'}', out);
                Ok(())
            }
            NodeKind::List(elements, rep_level) => {
                self.write_repeated(*b"[]", *rep_level, leaves, out, |leaves, out| {
                    elements.write(leaves, limit, out)
                })
            }
            NodeKind::Map(entry, rep_level) => self.write_repeated(*b"{}", *rep_level, leaves, out, |leaves, out| {
                let begin = out.len();
                entry[0].write(leaves, limit, out)?;
                // JSON object keys must be strings.
                if out[begin] != b'"' {
                    let key = out.split_off(begin);
                    push_text(&String::from_utf8_lossy(&key), out);
                }
                out.push(b':');
                entry[1].write(leaves, limit, out)
            }),
        }
    }

    fn write_repeated(
        &self,
        [open, end]: [u8; 2],
        rep_level: i16,
        leaves: &mut [ColumnCursor],
        out: &mut Vec<u8>,
        write_element: impl Fn(&mut [ColumnCursor], &mut Vec<u8>) -> Result<(), String>,
    ) -> Result<(), String> {
        out.push(open);
        let mut has_more = !self.skip_if_undefined(self.def_level + 1, leaves)?;
        while has_more {
            write_element(leaves, out)?;
            out.push(b',');
            has_more = leaves[self.columns.start].repetition_level() == rep_level;
        }
        close_container(end, out);
        Ok(())
    }

    /// If the next definition level is below `level`, skips that entry in all the node's columns and returns true.
    fn skip_if_undefined(&self, level: i16, leaves: &mut [ColumnCursor]) -> Result<bool, String> {
        let leaves = leaves
            .get_mut(self.columns.clone())
            .ok_or("the file is corrupt: a column is missing")?;
        let is_below = leaves[0].definition_level()? < level;
        if is_below {
            leaves.iter_mut().try_for_each(ColumnCursor::skip_null)?;
        }
        Ok(is_below)
    }
}

fn close_container(end: u8, out: &mut Vec<u8>) {
    out.pop_if(|last| *last == b',');
    out.push(end);
}
