//! Maps a [`Shape`] to columns, and splits rows into them.
//!
//! A column has no value both where a field is missing and where it is `null`. Which of them that means is said once for each field;
//! where rows have both, the outermost field with such a `null` in it also goes to the rest.

use std::ops::Range;

use parquet::errors::Result;
use parquet::schema::types::TypePtr;

use super::Spelling;
use super::infer::{Fields, Kind, Shape};
use crate::json::{self, Named, Names, Object, Scanner};
use crate::parquet_writer::{ColumnBuffer, ColumnType, list_node, struct_node};

/// Where the values of objects go.
#[derive(Debug)]
pub(super) struct Struct {
    names: Names,
    fields: Vec<Node>,
    /// How many objects it has taken, and for each field the last that had it.
    objects: u64,
    last: Vec<u64>,
}

/// Where the values at one place of the rows go.
#[derive(Debug)]
struct Node {
    form: Form,
    columns: Range<usize>,
    /// The level of definition where it has no value.
    outside: i16,
    /// Whether `null` comes back as that.
    keeps_null: bool,
}

#[derive(Debug)]
enum Form {
    Leaf(ColumnType),
    /// With the level of repetition of all elements but the first.
    List(Box<Node>, i16),
    Struct(Struct),
}

/// What nodes are planned with, and then fill.
#[derive(Debug, Default)]
pub(super) struct Group {
    pub(super) columns: Vec<ColumnBuffer>,
    pub(super) spelling: Spelling,
    /// A `null` would not come back: in any row while it is planned, and in the field at hand then.
    pub(super) loses_null: bool,
    /// How many levels without a value it has.
    pub(super) blanks: usize,
    pub(super) rest: Object,
    room: Vec<u8>,
}

/// The path and levels of a node.
#[derive(Debug, Clone, Default)]
pub(super) struct Nesting {
    path: Vec<String>,
    definition: i16,
    lists: i16,
}

impl Struct {
    /// Adds the columns of some fields to a group, and gives their schema.
    pub(super) fn plan(shape: &Fields, within: &Nesting, group: &mut Group) -> Result<(Self, Vec<TypePtr>)> {
        let (mut fields, mut schema) = (Vec::new(), Vec::new());
        for (number, field) in shape.fields.iter().enumerate() {
            let (name, mut within) = (shape.names.get(number), within.clone());
            within.path.push(name.to_owned());
            let keeps_null = field.objects == shape.objects;
            if !keeps_null {
                group.spelling.absent.insert(within.path.clone());
                group.loses_null |= field.shape.has_nulls;
            }
            let (node, of_node) = Node::plan(&field.shape, name, keeps_null, within, group)?;
            fields.push(node);
            schema.push(of_node);
        }
        let planned = Struct {
            names: shape.names.clone(),
            objects: 0,
            last: vec![0; fields.len()],
            fields,
        };
        Ok((planned, schema))
    }

    /// Takes apart an object that its shape has noted. Of a row it also fills the group's rest.
    pub(super) fn take(
        &mut self,
        scanner: &mut Scanner<'_>,
        is_row: bool,
        repetition: i16,
        group: &mut Group,
    ) -> Option<()> {
        self.objects += 1;
        let (mut likely, mut count) = (0, 0);
        let mut has_more = scanner.open(b'{', b'}')?;
        while has_more {
            match self.names.read(scanner, likely, is_row)? {
                Named::Known(number) => {
                    let begin = scanner.clone();
                    self.fields[number].take(scanner, repetition, group)?;
                    (self.last[number], likely, count) = (self.objects, number + 1, count + 1);
                    if is_row && std::mem::take(&mut group.loses_null) {
                        let value = scanner.since(&begin).trim_ascii();
                        group.rest.named(self.names.get(number)).extend_from_slice(value);
                    }
                }
                Named::Other(name) => group.rest.push(name, scanner.value()?),
            }
            has_more = scanner.has_next(b'}')?;
        }
        if count < self.fields.len() {
            let missing = self
                .fields
                .iter()
                .zip(&self.last)
                .filter(|(_, last)| **last != self.objects);
            missing.for_each(|(field, _)| field.blank(field.outside, repetition, group));
        }
        Some(())
    }
}

impl Node {
    fn plan(
        shape: &Shape,
        name: &str,
        keeps_null: bool,
        mut within: Nesting,
        group: &mut Group,
    ) -> Result<(Self, TypePtr)> {
        let (first, outside) = (group.columns.len(), within.definition);
        let (form, schema) = match &shape.kind {
            Kind::List(elements) => {
                (within.definition, within.lists) = (outside + 2, within.lists + 1);
                let repetition = within.lists;
                let (elements, schema) = Node::plan(elements, "element", true, within, group)?;
                (
                    Form::List(Box::new(elements), repetition),
                    list_node(name, None, schema)?,
                )
            }
            // Parquet has no struct without fields.
            Kind::Object(fields) if !fields.fields.is_empty() => {
                within.definition += 1;
                let (fields, schema) = Struct::plan(fields, &within, group)?;
                (Form::Struct(fields), struct_node(name, None, schema)?)
            }
            kind => {
                let leaf = match kind {
                    Kind::Nothing | Kind::Text => ColumnType::String,
                    Kind::Bool => ColumnType::Bool,
                    Kind::Number(numbers) if numbers.has_fractions => ColumnType::Double,
                    Kind::Number(numbers) if numbers.is_beyond_int => ColumnType::Decimal,
                    Kind::Number(_) => ColumnType::Int64,
                    Kind::Json | Kind::Object(_) | Kind::List(_) => ColumnType::Json,
                };
                group.columns.push(ColumnBuffer::new(within.lists > 0));
                if matches!(kind, Kind::Number(numbers) if numbers.has_fractions && numbers.has_whole) {
                    group.spelling.whole.insert(within.path);
                }
                (Form::Leaf(leaf), leaf.node(name, None)?)
            }
        };
        let node = Node {
            form,
            columns: first..group.columns.len(),
            outside,
            keeps_null,
        };
        Ok((node, schema))
    }

    #[inline]
    fn take(&mut self, scanner: &mut Scanner<'_>, repetition: i16, group: &mut Group) -> Option<()> {
        if scanner.peek()? == b'n' {
            group.loses_null |= !self.keeps_null;
            self.blank(self.outside, repetition, group);
            return scanner.word(b"null");
        }
        match &mut self.form {
            Form::Leaf(leaf) => {
                let column = group.columns[self.columns.start].level(self.outside + 1, repetition);
                match leaf {
                    ColumnType::String => column.push_bytes(scanner.text()?.read(&mut group.room)?),
                    ColumnType::Int64 => column.ints.push(scanner.number()?.int()?),
                    ColumnType::Double => column.floats.push(scanner.number()?.float()?),
                    ColumnType::Bool => column.ints.push(scanner.bool()?.into()),
                    ColumnType::Decimal => column.push_bytes(&scanner.number()?.decimal()?.to_be_bytes()),
                    // JSON: fields are planned with no other type.
                    _ => column.push_bytes(scanner.value()?),
                }
            }
            Form::Struct(fields) => fields.take(scanner, false, repetition, group)?,
            Form::List(elements, further) => {
                let (mut has_more, mut next) = (scanner.open(b'[', b']')?, repetition);
                if !has_more {
                    elements.blank(self.outside + 1, repetition, group);
                }
                while has_more {
                    elements.take(scanner, next, group)?;
                    (has_more, next) = (scanner.has_next(b']')?, *further);
                }
            }
        }
        Some(())
    }

    /// None of its columns has a value.
    fn blank(&self, definition: i16, repetition: i16, group: &mut Group) {
        group.blanks += self.columns.len();
        for column in &mut group.columns[self.columns.clone()] {
            column.level(definition, repetition);
        }
    }
}

/// A row with the last of the fields that have one name, which is the one that counts.
pub(super) fn without_twins<'o>(row: &[u8], out: &'o mut Object) -> Option<&'o [u8]> {
    let mut fields = Vec::new();
    json::each_field(row, |name, value| fields.push((name, value)))?;
    let mut names = std::collections::HashSet::new();
    fields.reverse();
    fields.retain(|(name, _)| name.to_str().is_none_or(|name| names.insert(name)));
    out.clear();
    fields.iter().rev().for_each(|(name, value)| out.push(*name, value));
    Some(out.close())
}
