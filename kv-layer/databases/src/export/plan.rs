//! Maps a row's key and fields to the target table's columns. Does no I/O except reading the spooled rows.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};

use files::columns::{self, DETAILS, EXPIRES, KEY, REST, VALUE};
use files::{Field, Row, Rows, quoted};
use model::columns::{ColumnType, Scalar, parse_decimal};
use model::{KeyFormat, Values};

use super::WriteOptions;
use crate::catalog::Table;
use crate::column_type::Kind;
use crate::declared::accepts;
use crate::value::number::{self, NormalizedDecimal};
use crate::value::{
    Cell, CellConversion, Loss, conversion_loss, decode_json_string, encode_json_string, respell, to_cell,
};
use crate::{Error, Result};

/// Maximum number of field warnings per write.
const MAX_FIELD_WARNINGS: usize = 20;

#[derive(Clone)]
pub(super) struct Plan {
    pub(super) table: Table,
    pub(super) key: Vec<usize>,
    /// Whether the export writes each column. A column for which no row has had a field is left untouched.
    pub(super) written: Vec<bool>,
    /// For each column, the type that `kv.columns` gives its field.
    pub(super) declared: Vec<Option<ColumnType>>,
    /// The types of those columns, if an export has created the table.
    pub(super) actual: Vec<Option<ColumnType>>,
    /// Whether the user has not chosen the key columns, so that a field which contradicts the key goes to `_rest`.
    has_declared_key: bool,
    /// Splits a composite key into its columns.
    key_format: KeyFormat,
    /// Column index by field name.
    by_name: HashMap<String, usize>,
    rest: Option<usize>,
    expires: Option<usize>,
    details: Option<usize>,
    /// The `_value` column, if the values are raw bytes.
    value: Option<usize>,
    allows_loss: bool,
}

/// A row's value for each column, or `None` if it has no such field.
pub(super) type Cells = Vec<Option<Cell>>;

impl Plan {
    pub(super) fn new(table: Table, options: &WriteOptions) -> Result<Self> {
        let key = table.key_columns(&options.keys)?;
        let key_format = vec!["string"; key.len()].join("/").parse();
        let key_format =
            key_format.map_err(|problem| Error::Wrong(format!("the table's key has too many columns: {problem}")))?;
        let value = match options.layout.values {
            Values::Json => None,
            Values::Bytes => Some(table.require_column(VALUE, "binary values")?),
        };
        let [rest, expires, details] = [REST, EXPIRES, DETAILS].map(|name| table.find_column(name));
        let before = options.before.as_ref().map(|position| &position.written_columns);
        let (mut by_name, mut written) = (HashMap::new(), Vec::new());
        for (at, column) in table.columns.iter().enumerate() {
            let is_ours = key.contains(&at) || [rest, expires, details, value].contains(&Some(at));
            written
                .push(is_ours || (!column.is_computed && before.is_some_and(|written| written.contains(&column.name))));
            if !columns::is_own(&column.name) {
                by_name.insert(column.name.clone(), at);
            }
        }
        let (fields, is_own) = (options.layout.columns(), table.is_created_by_export());
        let declared: Vec<_> = table
            .columns
            .iter()
            .map(|it| fields.type_of(&it.name).filter(|_| !columns::is_own(&it.name)))
            .collect();
        let actual = table
            .columns
            .iter()
            .zip(&declared)
            .map(|(it, ty)| ty.filter(|_| is_own).and_then(|_| it.column_type(table.dialect)));
        let key_names = key.iter().map(|at| &table.columns[*at].name);
        Ok(Plan {
            actual: actual.collect(),
            declared,
            has_declared_key: is_own && options.keys.is_empty() && key_names.eq(&fields.key),
            table,
            key,
            written,
            key_format,
            by_name,
            rest,
            expires,
            details,
            value,
            allows_loss: options.allows_loss,
        })
    }

    /// Writes all non-generated columns. For a table that was just created for these rows.
    pub(super) fn with_all_columns(mut self) -> Self {
        self.written = self.table.columns.iter().map(|it| !it.is_computed).collect();
        self
    }

    /// Also writes these columns from now on.
    pub(super) fn with_written_columns(mut self, names: &BTreeSet<String>) -> Self {
        let columns = self.written.iter_mut().zip(&self.table.columns);
        columns.for_each(|(written, column)| *written |= names.contains(&column.name));
        self
    }

    /// The columns that a write changes in an existing row.
    pub(super) fn updated_columns(&self) -> impl Iterator<Item = usize> {
        (0..self.written.len())
            .filter(|at| self.written[*at] && !self.key.contains(at) && !self.table.columns[*at].is_immutable)
    }

    /// Validates all rows, and determines which columns they have values for.
    pub(super) fn validate_rows(mut self, rows: &mut Rows) -> Result<Self> {
        let mut written = self.written.clone();
        // Only these types have several representations of one value: 1.0 and 1.00, or the same instant in two time
        // zones.
        let has_spellings =
            |at: &usize| !matches!(self.table.columns[*at].kind, Kind::Text | Kind::Integer | Kind::Bytes);
        let (has_spellings, hasher, mut keys) =
            (self.key.iter().any(has_spellings), RandomState::new(), HashSet::new());
        rows.each(|row| {
            let Some(cells) = self.row_to_cells(row, &mut BTreeSet::new())? else { return Ok(()) };
            if has_spellings && !keys.insert(hasher.hash_one(self.normalized_key(&cells))) {
                return Err(files::Error::File(format!(
                    "row {}: its key equals another row's key in this column type, so only one would be kept: delete one, or use \
                     a text column for the key",
                    quoted(row.key)
                )));
            }
            written.iter_mut().zip(cells).for_each(|(written, cell)| *written |= cell.is_some());
            Ok(())
        })?;
        self.written = written;
        Ok(self)
    }

    /// Normalizes a row's key, so that keys which the database considers equal compare equal.
    fn normalized_key(&self, cells: &Cells) -> Vec<String> {
        let part = |at: &usize| {
            let kind = self.table.columns[*at].kind;
            let text = match &cells[*at] {
                Some(Cell::Text(text)) => text.clone(),
                Some(Cell::Int(number)) => number.to_string(),
                other => format!("{other:?}"),
            };
            match NormalizedDecimal::parse(&text).filter(|_| kind.is_number() || kind == Kind::Any) {
                Some(digits) => format!("{} {digits:?}", text.starts_with('-')),
                None => text,
            }
        };
        self.key.iter().map(part).collect()
    }

    pub(super) fn key_names(&self) -> Vec<&str> {
        self.key
            .iter()
            .map(|at| self.table.columns[*at].name.as_str())
            .collect()
    }

    pub(super) fn written_names(&self) -> BTreeSet<String> {
        let columns = self.table.columns.iter().zip(&self.written);
        columns
            .filter(|(_, written)| **written)
            .map(|(it, _)| it.name.clone())
            .collect()
    }

    /// Whether values are JSON objects.
    pub(super) fn has_json_values(&self) -> bool {
        self.value.is_none()
    }

    pub(super) fn is_upsertable(&self, row: Row<'_>) -> bool {
        !row.is_deletion() && (self.value.is_some() || Field::all(row.value).is_some())
    }

    /// Converts a row to cells. Returns `None` for a tombstone or a value that is not a JSON object.
    pub(super) fn row_to_cells(&self, row: Row<'_>, notes: &mut BTreeSet<String>) -> files::Result<Option<Cells>> {
        let fields = match self.value {
            _ if row.is_deletion() => None,
            Some(_) => Some(Vec::new()),
            None => Field::all(row.value),
        };
        let Some(fields) = fields else { return Ok(None) };
        let row_error = |problem| files::Error::File(format!("row {}: {problem}", quoted(row.key)));
        let key = self.key_cells(row.key).map_err(row_error)?;
        let mut cells = self.field_cells(&fields, &key, notes).map_err(row_error)?;
        for (at, cell) in self.key.iter().zip(key) {
            cells[*at] = Some(cell);
        }
        if let Some(at) = self.value {
            let cell = self.bytes_cell(row.value, at);
            cells[at] = Some(cell.ok_or_else(|| row_error(self.type_mismatch_message(row.value, at)))?);
        }
        if let (Some(at), Some(end)) = (self.expires, row.expires) {
            let end = end.to_string();
            let cell = self.convert_for_column(&end, at).cell();
            cells[at] = Some(cell.ok_or_else(|| row_error(self.type_mismatch_message(end.as_bytes(), at)))?);
        }
        if let Some(at) = self.details.filter(|_| !row.details.is_empty()) {
            cells[at] = Some(Cell::Text(String::from_utf8_lossy(row.details).into_owned()));
        }
        Ok(Some(cells))
    }

    /// Converts a key to cells. Does not use the value's fields, because a tombstone has none.
    pub(super) fn key_cells(&self, key: &[u8]) -> Result<Vec<Cell>, String> {
        let split = || self.key_format.split(key).ok();
        let parts = match self.key[..] {
            [at] if self.table.columns[at].name == KEY && self.table.columns[at].kind == Kind::Bytes => {
                return Ok(vec![Cell::Bytes(key.to_vec())]);
            }
            [_] => str::from_utf8(key).ok().map(|key| vec![key.to_owned()]),
            _ => split(),
        };
        let parts = parts.ok_or_else(|| {
            let names = files::listed(self.key_names());
            format!("its key is not a string with one part for each of {names}, joined by /: choose other columns with --key")
        })?;
        let cell = |(part, at): (&String, &usize)| {
            let kind = self.table.columns[*at].kind;
            let is_number = match kind {
                Kind::Any => number::parse_int(part).is_some(),
                _ => kind.is_number() && NormalizedDecimal::parse(part).is_some(),
            };
            match self.convert_with_loss(
                &if is_number {
                    part.clone()
                } else {
                    encode_json_string(part)
                },
                *at,
            ) {
                (CellConversion::Exact(cell), _) => Ok(cell),
                // Accept only lossless conversions, or two keys could collide.
                (CellConversion::Near(cell), Loss::None)
                    if matches!(kind, Kind::TimestampTz(_) | Kind::Timestamp(_) | Kind::Uuid) =>
                {
                    Ok(cell)
                }
                _ => Err(self.type_mismatch_message(part.as_bytes(), *at)),
            }
        };
        parts.iter().zip(&self.key).map(cell).collect()
    }

    fn field_cells(&self, fields: &[Field<'_>], key: &[Cell], notes: &mut BTreeSet<String>) -> Result<Cells, String> {
        let (mut cells, mut rest) = (vec![None; self.written.len()], Vec::new());
        let mut note = |name: &str, what: &str| {
            if notes.len() < MAX_FIELD_WARNINGS {
                notes.insert(format!("field {} {what}", quoted(name)));
            } else if notes.len() == MAX_FIELD_WARNINGS {
                notes.insert("further notices about fields are omitted".to_owned());
            }
        };
        // Without `_rest`, what the columns do not hold is lost.
        let is_strict = self.rest.is_none() && !self.allows_loss;
        for field in fields {
            let name = field.name().unwrap_or_default();
            let Some(at) = self.column_index(&name) else {
                match self.rest {
                    Some(_) => note(&name, "has no column, and is stored in _rest"),
                    None if field.value == "null" => {}
                    None if is_strict => return Err(loss_error(&name, "has no column: add one")),
                    None => note(&name, "has no column, and is omitted"),
                }
                rest.push(*field);
                continue;
            };
            if self.table.columns[at].is_computed {
                continue;
            }
            let (fit, loss) = self.convert_with_loss(field.value, at);
            match (loss, self.rest) {
                (Loss::Precision, Some(_)) => note(
                    &name,
                    "has values that its column may round or truncate; _rest keeps the exact values",
                ),
                (Loss::Precision, None) if is_strict => {
                    let (value, declared) = (quoted(field.value), &self.table.columns[at].declared);
                    let problem = format!(
                        "contains {value}, which type {declared} may round or truncate: change the column type"
                    );
                    return Err(loss_error(&name, &problem));
                }
                (Loss::Precision, None) => note(&name, "has values that its column may round or truncate"),
                _ => {}
            }
            if cells[at].is_some() {
                if is_strict {
                    return Err(loss_error(&name, "has the same column as another field: rename one"));
                }
                note(&name, "has the same column as another field, and overwrites it");
            }
            let is_exact = matches!(fit, CellConversion::Exact(_));
            if !is_exact {
                rest.push(*field);
            }
            cells[at] = match (fit.cell(), self.key.iter().position(|it| *it == at)) {
                (cell, Some(part)) if matches_key(field.value, cell.as_ref(), &key[part]) => cell,
                (cell, Some(_)) if self.has_declared_key => {
                    note(
                        &name,
                        "has values that differ from the row's key; they are stored in _rest",
                    );
                    rest.extend(is_exact.then_some(*field));
                    cell
                }
                (_, Some(_)) => {
                    let (name, value) = (quoted(&*name), quoted(field.value));
                    return Err(format!(
                        "field {name} contains {value}, which differs from the row's key: choose other columns with --key"
                    ));
                }
                (None, None) if self.rest.is_none() => {
                    return Err(self.type_mismatch_message(field.value.as_bytes(), at));
                }
                (None, None) => {
                    note(
                        &name,
                        "has values that its column does not accept; they are stored in _rest",
                    );
                    Some(Cell::Null)
                }
                (cell, _) => cell,
            };
        }
        if let Some(at) = self.rest.filter(|_| !rest.is_empty()) {
            cells[at] = Some(Cell::Text(Field::object(&rest)));
        }
        Ok(cells)
    }

    /// Returns a field's column. In a table without `_rest`, which need not round-trip, `createdAt` also matches the
    /// case-folded column `createdat`.
    pub(super) fn column_index(&self, name: &str) -> Option<usize> {
        let folded = || self.by_name.get(&name.to_lowercase()).filter(|_| self.rest.is_none());
        self.by_name.get(name).or_else(folded).copied()
    }

    fn bytes_cell(&self, bytes: &[u8], at: usize) -> Option<Cell> {
        match self.table.columns[at].kind {
            Kind::Bytes | Kind::Any => Some(Cell::Bytes(bytes.to_vec())),
            _ => self
                .convert_for_column(&encode_json_string(str::from_utf8(bytes).ok()?), at)
                .cell(),
        }
    }

    fn convert_for_column(&self, json: &str, at: usize) -> CellConversion {
        self.convert_with_loss(json, at).0
    }

    pub(super) fn convert_with_loss(&self, json: &str, at: usize) -> (CellConversion, Loss) {
        let (column, dialect) = (&self.table.columns[at], self.table.dialect);
        let respelled = self.declared[at].and_then(|ty| respell(json, ty, column.kind, dialect));
        let json = respelled.as_deref().unwrap_or(json);
        let fit = match to_cell(json, column.kind, dialect) {
            // Keys are converted before their columns are widened.
            _ if !self.key.contains(&at) && self.exceeds_column(json, at) => CellConversion::No,
            CellConversion::Exact(cell) if respelled.is_some() => CellConversion::Near(cell),
            fit => fit,
        };
        let loss = match &fit {
            CellConversion::Exact(cell) | CellConversion::Near(cell) => conversion_loss(json, cell, column, dialect),
            CellConversion::No => Loss::None,
        };
        match (fit, loss) {
            (_, Loss::Value) => (CellConversion::No, loss),
            (CellConversion::Exact(cell), Loss::Precision) => (CellConversion::Near(cell), loss),
            unchanged => unchanged,
        }
    }

    /// Whether the database would reject a value for a reason that the column's [`Kind`] does not show.
    pub(super) fn exceeds_column(&self, json: &str, at: usize) -> bool {
        use Scalar::{Char, Integer, Interval, Opaque, Real, SmallInt, Time, Varchar};
        let is_limited = |ty: &ColumnType| {
            ty.is_array
                || matches!(
                    ty.scalar,
                    SmallInt | Integer | Real | Varchar(_) | Char(_) | Time(_) | Interval | Opaque(_)
                )
        };
        self.actual[at].filter(is_limited).is_some_and(|ty| !accepts(ty, json))
    }

    fn type_mismatch_message(&self, value: &[u8], at: usize) -> String {
        let column = &self.table.columns[at];
        let (value, name, wants) = (
            quoted(value),
            quoted(&column.name),
            column.kind.describe_accepted_values(),
        );
        let declared = &column.declared;
        format!(
            "cannot store {value} in column {name}, which accepts {wants} if type {declared} stores it unchanged: change the \
             row, or the column type"
        )
    }
}

fn loss_error(field: &str, problem: &str) -> String {
    format!(
        "field {} {problem}, or accept the loss with --allow-loss",
        quoted(field)
    )
}

/// Whether a field's value agrees with the key part for the same column.
fn matches_key(json: &str, cell: Option<&Cell>, of_key: &Cell) -> bool {
    let as_number = || {
        decode_json_string(json)
            .and_then(|text| number::parse_int(&text))
            .map(Cell::Int)
    };
    let is_equal_number = || parse_decimal(json).is_some_and(|it| Some(it) == parse_decimal(of_key.text()));
    json == "null" || cell == Some(of_key) || as_number().as_ref() == Some(of_key) || is_equal_number()
}
