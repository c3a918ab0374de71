//! Infers the narrowest types that fit all rows. A field without a common type gets a JSON column.

use model::columns::parse_decimal;

use super::declared::DeclaredLeaf;
use crate::columns;
use crate::json::{self, FieldName, FieldNameTable, Number, Scanner};

/// Objects and lists nested more deeply are stored as JSON.
const MAX_DEPTH: usize = 8;
/// A nested object with more distinct names is treated as a map, and stored as JSON.
const MAX_STRUCT_FIELDS: usize = 200;

/// The inferred type of one field across all rows.
#[derive(Debug, Default)]
pub(super) struct InferredType {
    pub(super) kind: Kind,
    pub(super) has_nulls: bool,
}

#[derive(Debug, Default)]
pub(super) enum Kind {
    /// Only `null` was seen.
    #[default]
    Unknown,
    Bool,
    Number(NumberProfile),
    Text,
    List(Box<InferredType>),
    Object(Box<Fields>),
    Json,
    /// Set after inference.
    Declared(DeclaredLeaf),
}

/// The kinds and magnitudes of the numbers seen in a field.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct NumberProfile {
    pub(super) has_integers: bool,
    pub(super) has_fractions: bool,
    pub(super) exceeds_int: bool,
    exceeds_decimal: bool,
    exceeds_float: bool,
    /// See [`has_extra_digits`].
    pub(super) has_extra_digits: bool,
}

/// The fields seen in the objects at one path.
#[derive(Debug, Default)]
pub(super) struct Fields {
    pub(super) names: FieldNameTable,
    pub(super) fields: Vec<Field>,
    pub(super) objects: u64,
}

#[derive(Debug, Default)]
pub(super) struct Field {
    pub(super) shape: InferredType,
    /// The number of objects that had this field, and the ordinal of the last one.
    pub(super) objects: u64,
    last: u64,
}

#[derive(Debug, Default)]
pub(super) struct InferredSchema {
    pub(super) root: Fields,
    pub(super) findings: InferenceFindings,
}

/// Irregularities found during inference.
#[derive(Debug, Default)]
pub(super) struct InferenceFindings {
    /// Some top-level field has no column.
    pub(super) has_unmapped: bool,
    /// Some row has a duplicate field name.
    pub(super) has_duplicates: bool,
    /// Whether fields with reserved names get columns too. The caller sets this before inference.
    pub(super) allows_reserved: bool,
    /// Total number of fields at all depths.
    fields: usize,
    scratch: Vec<u8>,
}

impl InferredSchema {
    /// The number of a top-level field, which is added if no row has it. `None` if it cannot have a column.
    pub(super) fn field_number(&mut self, name: &str) -> Option<usize> {
        let name = Some(name).filter(|name| !columns::is_own(name))?;
        self.root
            .names
            .number(name)
            .or_else(|| self.root.add(name, true, &mut self.findings))
    }

    /// Widens the types to fit a row. Returns `None` if the row is invalid, in which case the types may be partly
    /// updated.
    pub(super) fn observe(&mut self, row: &[u8]) -> Option<()> {
        json::is_utf_8(row).then_some(())?;
        let mut scanner = Scanner::new(row);
        self.root.observe(&mut scanner, 0, &mut self.findings)?;
        scanner.end()
    }
}

impl Fields {
    /// Widens the field types to fit an object. Returns whether a struct can represent it.
    fn observe(&mut self, scanner: &mut Scanner<'_>, depth: usize, findings: &mut InferenceFindings) -> Option<bool> {
        self.objects += 1;
        let (is_row, mut fits, mut likely) = (depth == 0, true, 0);
        let mut has_more = scanner.open(b'{', b'}')?;
        while has_more {
            let number = match self.names.read(scanner, likely, is_row)? {
                FieldName::Known(number) => Some(number),
                FieldName::Other(name) => name.to_str().and_then(|name| self.add(&name, is_row, findings)),
            };
            match number {
                Some(number) => {
                    let field = &mut self.fields[number];
                    let is_duplicate = field.last == self.objects;
                    (field.last, likely) = (self.objects, number + 1);
                    field.objects += u64::from(!is_duplicate);
                    field.shape.observe(scanner, depth + 1, findings)?;
                    findings.has_duplicates |= is_duplicate && is_row;
                    fits &= !is_duplicate;
                }
                None => {
                    scanner.value()?;
                    findings.has_unmapped |= is_row;
                    fits = false;
                }
            }
            has_more = scanner.has_next(b'}')?;
        }
        Some(fits)
    }

    fn add(&mut self, name: &str, is_row: bool, findings: &mut InferenceFindings) -> Option<usize> {
        let is_allowed = match is_row {
            true => findings.allows_reserved || !columns::is_own(name),
            false => self.fields.len() < MAX_STRUCT_FIELDS,
        };
        (is_allowed && columns::is_valid_name(name) && findings.fields < columns::MAX_FIELD_COLUMNS).then(|| {
            findings.fields += 1;
            self.fields.push(Field::default());
            self.names.add(name)
        })
    }
}

impl InferredType {
    fn observe(&mut self, scanner: &mut Scanner<'_>, depth: usize, findings: &mut InferenceFindings) -> Option<()> {
        let first = scanner.peek()?;
        if first == b'n' {
            self.has_nulls = true;
            return scanner.word(b"null");
        }
        if matches!(self.kind, Kind::Unknown) {
            self.kind = Kind::from_first_byte(first, depth);
        }
        let fits = match (&mut self.kind, first) {
            (Kind::Text, b'"') => scanner.text()?.read(&mut findings.scratch).is_some(),
            (Kind::Number(numbers), b'-' | b'0'..=b'9') => numbers.observe(&scanner.number()?),
            (Kind::Bool, b't' | b'f') => scanner.bool().map(|_| true)?,
            (Kind::Object(fields), b'{') => fields.observe(scanner, depth, findings)?,
            (Kind::List(elements), b'[') => {
                let mut has_more = scanner.open(b'[', b']')?;
                while has_more {
                    elements.observe(scanner, depth + 1, findings)?;
                    has_more = scanner.has_next(b']')?;
                }
                true
            }
            _ => scanner.value().map(|_| false)?,
        };
        if !fits {
            findings.fields -= self.kind.field_count();
            self.kind = Kind::Json;
        }
        Some(())
    }
}

impl Kind {
    fn from_first_byte(first: u8, depth: usize) -> Self {
        match first {
            b'{' | b'[' if depth >= MAX_DEPTH => Kind::Json,
            b'{' => Kind::Object(Box::default()),
            b'[' => Kind::List(Box::default()),
            b'"' => Kind::Text,
            b't' | b'f' => Kind::Bool,
            _ => Kind::Number(NumberProfile::default()),
        }
    }

    /// Counts the nested fields at all depths.
    fn field_count(&self) -> usize {
        match self {
            Kind::List(elements) => elements.kind.field_count(),
            Kind::Object(inner) => inner
                .fields
                .iter()
                .map(|field| 1 + field.shape.kind.field_count())
                .sum(),
            _ => 0,
        }
    }
}

impl NumberProfile {
    /// Returns whether a single column type can still represent all numbers seen.
    #[inline]
    fn observe(&mut self, number: &Number<'_>) -> bool {
        self.has_integers |= number.is_whole();
        self.has_fractions |= !number.is_whole();
        self.has_extra_digits = self.has_extra_digits || has_extra_digits(number);
        if !number.fits_float() {
            self.exceeds_float = true;
            self.exceeds_int |= number.int().is_none();
            self.exceeds_decimal |= number.int().is_none() && number.decimal().is_none();
        }
        !(self.exceeds_decimal || self.has_fractions && self.exceeds_float)
    }
}

/// Whether a fraction has digits that the shortest form of its float lacks, as `0.10000000000000001` has.
#[inline]
pub(super) fn has_extra_digits(number: &Number<'_>) -> bool {
    let differs = |float: f64| {
        let (shortest, text) = (format!("{float:?}"), String::from_utf8_lossy(number.text));
        shortest != text && parse_decimal(&shortest) != parse_decimal(&text)
    };
    number.text.len() > model::json::PRESERVED_DIGITS + 1 && !number.is_whole() && number.float().is_some_and(differs)
}
