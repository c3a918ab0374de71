//! Maps a [`InferredType`] to columns, and splits rows into them.
//!
//! A Parquet null stands for both a missing field and a JSON `null`. The file's metadata records which one applies to
//! each field. If a field has both, the top-level field that contains the `null` is also written to `_rest`.

use std::ops::Range;

use parquet::errors::Result;
use parquet::schema::types::TypePtr;

use super::JsonFormatHints;
use super::declared::DeclaredLeaf;
use super::infer::{Fields, InferredType, Kind, has_extra_digits};
use crate::json::{self, FieldName, FieldNameTable, ObjectBuilder, Scanner};
use crate::parquet_types::{self, Encoded};
use crate::parquet_writer::{ColumnBuffer, ColumnType, list_node, struct_node};

/// Maps an object's fields to columns.
#[derive(Debug)]
pub(super) struct StructShredder {
    names: FieldNameTable,
    fields: Vec<Node>,
    /// The number of objects shredded, and for each field the ordinal of the last object that had it.
    objects: u64,
    last: Vec<u64>,
}

/// Maps one field or list element to its columns.
#[derive(Debug)]
struct Node {
    form: NodeKind,
    columns: Range<usize>,
    /// The definition level that is written if the value is null.
    null_level: i16,
    /// Whether a `null` is imported as `null`, rather than as a missing field.
    keeps_null: bool,
}

#[derive(Debug)]
enum NodeKind {
    Leaf(ColumnType),
    Declared(DeclaredLeaf),
    /// The element, and the repetition level of all elements but the first.
    List(Box<Node>, i16),
    Struct(StructShredder),
}

/// The column buffers of a row group. Planning creates them, and shredding fills them.
#[derive(Debug, Default)]
pub(super) struct RowGroup {
    pub(super) columns: Vec<ColumnBuffer>,
    pub(super) hints: JsonFormatHints,
    /// Whether a value would not round-trip: in any row during planning, and in the current field during shredding.
    pub(super) needs_rest: bool,
    /// Whether any float column has values with digits that only `_rest` can keep.
    has_extra_digits: bool,
    /// Number of null entries in all columns.
    pub(super) nulls: usize,
    pub(super) rest: ObjectBuilder,
    scratch: Vec<u8>,
}

/// The path and levels of a node.
#[derive(Debug, Clone, Default)]
pub(super) struct Nesting {
    path: Vec<String>,
    definition: i16,
    repetition: i16,
}

impl StructShredder {
    /// Adds columns for the fields to `group`, and returns their Parquet schema.
    pub(super) fn plan(shape: &Fields, nesting: &Nesting, group: &mut RowGroup) -> Result<(Self, Vec<TypePtr>)> {
        let (mut fields, mut schema) = (Vec::new(), Vec::new());
        for (number, field) in shape.fields.iter().enumerate() {
            let (name, mut nesting) = (shape.names.get(number), nesting.clone());
            nesting.path.push(name.to_owned());
            let keeps_null = field.objects == shape.objects;
            if !keeps_null {
                group.hints.absent.insert(nesting.path.clone());
                group.needs_rest |= field.shape.has_nulls;
            }
            let (node, of_node) = Node::plan(&field.shape, name, keeps_null, nesting, group)?;
            fields.push(node);
            schema.push(of_node);
        }
        let planned = StructShredder {
            names: shape.names.clone(),
            objects: 0,
            last: vec![0; fields.len()],
            fields,
        };
        Ok((planned, schema))
    }

    /// Shreds an object that type inference has seen. For a top-level row, also fills `group.rest`.
    pub(super) fn shred(
        &mut self,
        scanner: &mut Scanner<'_>,
        is_row: bool,
        repetition: i16,
        group: &mut RowGroup,
    ) -> Option<()> {
        self.objects += 1;
        let (mut likely, mut count) = (0, 0);
        let mut has_more = scanner.open(b'{', b'}')?;
        while has_more {
            match self.names.read(scanner, likely, is_row)? {
                FieldName::Known(number) => {
                    let begin = scanner.clone();
                    self.fields[number].shred(scanner, repetition, group)?;
                    (self.last[number], likely, count) = (self.objects, number + 1, count + 1);
                    if is_row && std::mem::take(&mut group.needs_rest) {
                        let value = scanner.since(&begin).trim_ascii();
                        group.rest.begin_field(self.names.get(number)).extend_from_slice(value);
                    }
                }
                FieldName::Other(name) => group.rest.push(name, scanner.value()?),
            }
            has_more = scanner.has_next(b'}')?;
        }
        if count < self.fields.len() {
            let missing = self
                .fields
                .iter()
                .zip(&self.last)
                .filter(|(_, last)| **last != self.objects);
            missing.for_each(|(field, _)| field.push_null(field.null_level, repetition, group));
        }
        Some(())
    }
}

impl Node {
    fn plan(
        shape: &InferredType,
        name: &str,
        keeps_null: bool,
        mut nesting: Nesting,
        group: &mut RowGroup,
    ) -> Result<(Self, TypePtr)> {
        let (first, null_level) = (group.columns.len(), nesting.definition);
        let (form, schema) = match &shape.kind {
            Kind::List(elements) => {
                (nesting.definition, nesting.repetition) = (null_level + 2, nesting.repetition + 1);
                let repetition = nesting.repetition;
                let (elements, schema) = Node::plan(elements, "element", true, nesting, group)?;
                (
                    NodeKind::List(Box::new(elements), repetition),
                    list_node(name, None, schema)?,
                )
            }
            // Parquet has no struct without fields.
            Kind::Object(fields) if !fields.fields.is_empty() => {
                nesting.definition += 1;
                let (fields, schema) = StructShredder::plan(fields, &nesting, group)?;
                (NodeKind::Struct(fields), struct_node(name, None, schema)?)
            }
            Kind::Declared(leaf) => {
                group.columns.push(ColumnBuffer::new(nesting.repetition > 0));
                group.hints.digits.extend(nesting.path.pop().zip(leaf.min_digits));
                group.needs_rest |= !leaf.is_verbatim;
                (NodeKind::Declared(*leaf), parquet_types::node(leaf.scalar, name, None)?)
            }
            kind => {
                let leaf = match kind {
                    Kind::Unknown | Kind::Text => ColumnType::String,
                    Kind::Bool => ColumnType::Bool,
                    Kind::Number(numbers) if numbers.has_fractions => ColumnType::Double,
                    Kind::Number(numbers) if numbers.exceeds_int => ColumnType::Decimal,
                    Kind::Number(_) => ColumnType::Int64,
                    _ => ColumnType::Json,
                };
                group.columns.push(ColumnBuffer::new(nesting.repetition > 0));
                if matches!(kind, Kind::Number(numbers) if numbers.has_extra_digits) {
                    (group.has_extra_digits, group.needs_rest) = (true, true);
                }
                if matches!(kind, Kind::Number(numbers) if numbers.has_fractions && numbers.has_integers) {
                    group.hints.whole.insert(nesting.path);
                }
                (NodeKind::Leaf(leaf), leaf.node(name, None)?)
            }
        };
        let node = Node {
            form,
            columns: first..group.columns.len(),
            null_level,
            keeps_null,
        };
        Ok((node, schema))
    }

    #[inline]
    fn shred(&mut self, scanner: &mut Scanner<'_>, repetition: i16, group: &mut RowGroup) -> Option<()> {
        if scanner.peek()? == b'n' {
            group.needs_rest |= !self.keeps_null;
            self.push_null(self.null_level, repetition, group);
            return scanner.word(b"null");
        }
        match &mut self.form {
            NodeKind::Leaf(leaf) => {
                let column = group.columns[self.columns.start].level(self.null_level + 1, repetition);
                match leaf {
                    ColumnType::String => column.push_bytes(scanner.text()?.read(&mut group.scratch)?),
                    ColumnType::Int64 => column.ints.push(scanner.number()?.int()?),
                    ColumnType::Double => {
                        let number = scanner.number()?;
                        column.floats.push(number.float()?);
                        group.needs_rest |= group.has_extra_digits && has_extra_digits(&number);
                    }
                    ColumnType::Bool => column.ints.push(scanner.bool()?.into()),
                    ColumnType::Decimal => column.push_bytes(&scanner.number()?.decimal()?.to_be_bytes()),
                    // Must be JSON, the only other type that `plan` assigns.
                    _ => column.push_bytes(scanner.value()?),
                }
            }
            NodeKind::Declared(leaf) => {
                let json = str::from_utf8(scanner.value()?).ok()?;
                let value = parquet_types::encode(leaf.scalar, json)?;
                group.needs_rest |= !leaf.is_verbatim && !leaf.reads_back(&value, json, &mut group.scratch);
                let column = group.columns[self.columns.start].level(self.null_level + 1, repetition);
                match value {
                    Encoded::Int(int) => column.ints.push(int),
                    Encoded::Float(float) => column.floats.push(float),
                    Encoded::Bytes(bytes) => column.push_bytes(&bytes),
                }
            }
            NodeKind::Struct(fields) => fields.shred(scanner, false, repetition, group)?,
            NodeKind::List(elements, rep_level) => {
                let (mut has_more, mut next) = (scanner.open(b'[', b']')?, repetition);
                if !has_more {
                    elements.push_null(self.null_level + 1, repetition, group);
                }
                while has_more {
                    elements.shred(scanner, next, group)?;
                    (has_more, next) = (scanner.has_next(b']')?, *rep_level);
                }
            }
        }
        Some(())
    }

    /// Appends a null entry to each of the node's columns.
    fn push_null(&self, definition: i16, repetition: i16, group: &mut RowGroup) {
        group.nulls += self.columns.len();
        for column in &mut group.columns[self.columns.clone()] {
            column.level(definition, repetition);
        }
    }
}

/// Removes duplicate fields from a row. The last occurrence wins.
pub(super) fn dedup_fields<'o>(row: &[u8], out: &'o mut ObjectBuilder) -> Option<&'o [u8]> {
    let mut fields = Vec::new();
    json::each_field(row, |name, value| fields.push((name, value)))?;
    let mut names = std::collections::HashSet::new();
    fields.reverse();
    fields.retain(|(name, _)| name.to_str().is_none_or(|name| names.insert(name)));
    out.clear();
    fields.iter().rev().for_each(|(name, value)| out.push(*name, value));
    Some(out.close())
}
