//! Infers columns from values.
//!
//! Invariant: an existing column keeps its ID and type, because data files depend on them. A field that appears with another type gets
//! another column.

use std::str::FromStr;

use super::json::{self, Members};
use super::schema::{Kind, Schema, Struct};
use crate::Result;

/// Limits on inferred columns: in the whole table, and in one nested struct.
pub(super) const MAX_COLUMNS: usize = 1000;
const MAX_STRUCT_FIELDS: usize = 200;
/// Maximum nesting of structs and lists.
pub(super) const MAX_DEPTH: usize = 7;
/// The longest name of a field that gets a column.
const MAX_NAME_BYTES: usize = 128;
/// Names of the metadata columns that Iceberg readers add.
const RESERVED_COLUMN_NAMES: [&str; 10] = [
    "_file",
    "_pos",
    "_deleted",
    "_spec_id",
    "_partition",
    "_row_id",
    "_last_updated_sequence_number",
    "_change_type",
    "_change_ordinal",
    "_commit_snapshot_id",
];

/// A field with a user-declared type, such as `price=double`.
#[derive(Debug, Clone)]
pub struct Declared {
    field: String,
    kind: Kind,
}

impl FromStr for Declared {
    type Err = &'static str;

    fn from_str(text: &str) -> std::result::Result<Self, Self::Err> {
        let declared = text.rsplit_once('=').and_then(|(field, kind)| {
            let kind = Kind::from_name(kind).filter(|kind| !matches!(kind, Kind::Binary))?;
            let field = field.to_owned();
            is_valid_name(&field).then_some(Declared { field, kind })
        });
        declared.ok_or("expected FIELD=TYPE, where TYPE is boolean, int, long, double, string, timestamptz or json")
    }
}

impl Schema {
    /// Adds the declared columns that do not exist yet.
    pub(crate) fn add_declared_columns(&mut self, columns: &[Declared]) -> Result<()> {
        for Declared { field, kind } in columns {
            match self
                .root
                .columns_for(field)
                .first()
                .map(|index| &self.root.columns[*index])
            {
                Some(column) if column.kind.name() == kind.name() => {}
                Some(column) => {
                    bail!(
                        "field {field} already has a column of type {}, which cannot change to {}\n  omit --column, or use another location",
                        column.kind.name(),
                        kind.name()
                    );
                }
                None => {
                    self.last_id += 1;
                    add_column(&mut self.root, field, self.last_id, kind.clone());
                }
            }
        }
        Ok(())
    }

    /// Adds the columns that these objects need.
    pub(crate) fn infer<'j>(&mut self, objects: impl Iterator<Item = Members<'j>>) {
        let mut inference = Inference {
            last_fixed_id: self.last_id,
            last_id: self.last_id,
            leaves: self.root.columns.iter().map(|it| it.kind.leaf_count()).sum(),
        };
        objects.for_each(|members| inference.infer_fields(&mut self.root, &members, 0));
        self.last_id = inference.last_id;
    }
}

/// The state of one pass over new values.
#[derive(Clone, Copy)]
struct Inference {
    /// Columns with higher ids are not in any data file yet, so their types can still be widened.
    last_fixed_id: i32,
    last_id: i32,
    leaves: usize,
}

impl Inference {
    fn infer_fields(&mut self, fields: &mut Struct, members: &Members<'_>, depth: usize) {
        for (name, value) in members.iter().filter(|(_, value)| *value != "null") {
            if let Some(index) = fields.accepting_column(name, value) {
                self.infer_nested(&mut fields.columns[index].kind, value, depth);
                continue;
            }
            let widenable = fields
                .columns_for(name)
                .iter()
                .filter(|it| fields.columns[**it].id > self.last_fixed_id);
            let wider = { widenable }.find_map(|it| Some((*it, widen_to_fit(&fields.columns[*it].kind, value)?)));
            if let Some((index, kind)) = wider {
                fields.columns[index].kind = kind;
            } else if is_valid_name(name)
                && (depth == 0 || fields.columns.len() < MAX_STRUCT_FIELDS)
                && let Some(kind) = self.kind_of(value, depth)
            {
                add_column(fields, name, self.next_id(), kind);
            }
        }
    }

    /// Adds columns for new fields nested in a value of this type.
    fn infer_nested(&mut self, kind: &mut Kind, value: &str, depth: usize) {
        match kind {
            Kind::Struct(fields) => self.infer_fields(fields, &json::members(value).unwrap_or_default(), depth + 1),
            Kind::List(_, element) if matches!(**element, Kind::Struct(_) | Kind::List(..)) => {
                for value in json::elements(value).unwrap_or_default() {
                    self.infer_nested(element, value, depth + 1);
                }
            }
            _ => {}
        }
    }

    /// Infers the type of a new column. Consumes no field id if it returns `None`.
    fn kind_of(&mut self, value: &str, depth: usize) -> Option<Kind> {
        if self.leaves >= MAX_COLUMNS || depth > MAX_DEPTH {
            return None;
        }
        let mut trial = *self;
        let mut kind = match value.as_bytes().first()? {
            b'{' => Kind::Struct(Struct::default()),
            b'[' => {
                let elements = json::elements(value)?;
                let element = elements.iter().find_map(|it| trial.kind_of(it, depth + 1))?;
                let list = Kind::List(trial.next_id(), Box::new(element));
                if list.accepts(value) {
                    list
                } else {
                    widen_to_fit(&list, value)?
                }
            }
            _ => {
                trial.leaves += 1;
                let kinds = [Kind::Boolean, Kind::Long, Kind::Double, Kind::Text];
                kinds.into_iter().find(|kind| kind.accepts(value))?
            }
        };
        trial.infer_nested(&mut kind, value, depth);
        (kind.leaf_count() > 0).then(|| {
            *self = trial;
            kind
        })
    }

    fn next_id(&mut self) -> i32 {
        self.last_id += 1;
        self.last_id
    }
}

/// Widens `long` to `double`, also within lists, if the result accepts the value.
fn widen_to_fit(kind: &Kind, value: &str) -> Option<Kind> {
    fn wider_type(kind: &Kind) -> Option<Kind> {
        match kind {
            Kind::Long => Some(Kind::Double),
            Kind::List(id, element) => Some(Kind::List(*id, Box::new(wider_type(element)?))),
            _ => None,
        }
    }
    wider_type(kind).filter(|kind| kind.accepts(value))
}

pub(super) fn is_valid_name(field: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&field.len())
}

/// Names a column after its field, using only letters, digits and `_`, because readers would parse a dot as a path.
pub(super) fn add_column(fields: &mut Struct, field: &str, id: i32, kind: Kind) {
    let mut base = field.replace(|letter: char| !letter.is_alphanumeric(), "_");
    if !fields.columns_for(field).is_empty() {
        base = format!("{base}_{}", kind.name());
    }
    let (mut name, mut number) = (base.clone(), 1);
    while fields.has_name(&name) || RESERVED_COLUMN_NAMES.iter().any(|it| it.eq_ignore_ascii_case(&name)) {
        number += 1;
        name = format!("{base}_{number}");
    }
    fields.add(field, id, name, kind);
}
