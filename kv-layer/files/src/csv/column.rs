//! Decides the type of a column from its cells and from the type that the table already has in that field.

use model::columns::{ColumnType, Scalar};

use super::cell::{Kind, TypeGuess, has_bare_exponent, is_formatted_amount, is_integer_time, may_have_thousands_point};
use super::decimal::{Decimal, has_decimal_comma};
use crate::error::quoted;
use crate::field_types::FieldType;
use crate::{At, Result};

/// A cell's position and its text, quoted for use in a message.
type ExampleCell = Option<(At, String)>;

/// What a column's cells look like.
#[derive(Debug, Clone, Default)]
pub(super) struct ColumnProfile {
    pub(super) guess: TypeGuess,
    /// The first cell that is not a number. The next two fields are the same for booleans, and for objects or lists.
    not_number: ExampleCell,
    not_bool: ExampleCell,
    not_nested: ExampleCell,
    /// Whether `not_number` looks like a formatted amount, such as `$ 5`.
    is_amount: bool,
    /// The first cell that is not a number in any notation.
    not_numeric: ExampleCell,
    /// The first number such as `1.200`.
    ambiguous_point: ExampleCell,
    /// Whether a cell such as `950` or `1.200` fits a column of whole numbers better than one of fractions.
    suggests_thousands: bool,
    /// The first number whose value depends on the notation: `1.200`, `1,200`, `1.234,5` or `1,234.5`.
    grouped: ExampleCell,
    /// Whether any cell is not a number with a decimal point, and whether any is not one with a decimal comma.
    rules_out_point: bool,
    rules_out_comma: bool,
    /// Whether a number such as `1.5` shows that points are decimal separators.
    has_decimal_point: bool,
    /// Whether a cell such as `1,5` shows that commas are decimal separators.
    pub(super) has_decimal_comma: bool,
    /// The first number such as `12E3`, which may really be a product code.
    bare_exponent: ExampleCell,
    /// Whether a number such as `0.5` or `1e-5` shows that the column holds numbers, not product codes.
    has_float: bool,
    declared: Option<ColumnType>,
    /// Whether a cell is not a value of the declared type as it is written.
    has_misfit: bool,
    has_integer_time: bool,
}

/// CSV conventions that apply to the whole file.
#[derive(Debug, Clone, Copy)]
pub(super) struct Dialect {
    pub(super) separator: u8,
    /// The decimal separator that the user has declared.
    pub(super) decimal: Option<Decimal>,
    /// Whether any column has a decimal comma.
    pub(super) has_decimal_commas: bool,
    /// Whether any numeric column has a decimal point.
    pub(super) has_decimal_points: bool,
    pub(super) is_export: bool,
}

impl Dialect {
    /// A hint for the user about the accepted number format.
    fn notation_hint(self) -> &'static str {
        match self.decimal {
            None => {
                "--decimal comma reads 1.234,5 as a number and --decimal point 1,234.5; leading zeros make a cell text"
            }
            Some(Decimal::Point) => {
                "with --decimal point, numbers are written as 1234.5 or 1,234.5, without leading zeros"
            }
            Some(Decimal::Comma) => {
                "with --decimal comma, numbers are written as 1234,5 or 1.234,5, without leading zeros"
            }
        }
    }
}

impl ColumnProfile {
    pub(super) fn new(declared: Option<ColumnType>) -> Self {
        ColumnProfile {
            declared,
            ..ColumnProfile::default()
        }
    }

    pub(super) fn observe(&mut self, at: At, cell: &str, decimal: Option<Decimal>) {
        let declared = decimal.and_then(|decimal| decimal.to_json(cell.trim_ascii()));
        let (mut alone, trimmed) = (
            TypeGuess::default(),
            declared.as_deref().unwrap_or(cell.trim_ascii()).as_bytes(),
        );
        let Some(mut is_number) = alone.observe(trimmed) else {
            return;
        };
        let is_misfit = |ty: ColumnType| ty.is_array || ty.scalar.read_text(cell.trim_ascii()).is_none();
        self.has_misfit = self.has_misfit || self.declared.is_some_and(is_misfit);
        self.has_integer_time |= self.has_misfit
            && self
                .declared
                .is_some_and(|ty| is_integer_time(ty.scalar, cell.trim_ascii()));
        // A number that contradicts the declared decimal separator is text, such as `1.5` with `--decimal comma`.
        if decimal.is_some() && declared.is_none() && alone.has_numbers() {
            (alone, is_number) = (TypeGuess::text(), false);
        }
        self.has_decimal_comma = self.has_decimal_comma || !is_number && has_decimal_comma(cell);
        self.guess.merge(alone);
        let kind = alone.kind(b',');
        let keep = |example: &mut ExampleCell, is_example: bool| {
            if is_example && example.is_none() {
                *example = Some((at, quoted(cell)));
            }
        };
        if !is_number && self.not_number.is_none() {
            self.is_amount = is_formatted_amount(cell);
        }
        keep(&mut self.not_number, !is_number);
        keep(&mut self.not_numeric, !alone.has_numbers());
        keep(&mut self.not_bool, kind != Kind::Bool);
        keep(&mut self.not_nested, kind != Kind::Nested);
        if is_number {
            let is_ambiguous = decimal.is_none() && may_have_thousands_point(trimmed);
            let is_bare = has_bare_exponent(trimmed);
            keep(&mut self.ambiguous_point, is_ambiguous);
            keep(&mut self.bare_exponent, is_bare);
            self.has_decimal_point |= !is_ambiguous && trimmed.contains(&b'.');
            self.has_float |= !is_bare && trimmed.iter().any(|byte| matches!(byte, b'.' | b'e' | b'E'));
            let has_point = trimmed.contains(&b'.');
            self.suggests_thousands |= !has_point || trimmed.ends_with(b"0");
            self.rules_out_comma |= has_point && !is_ambiguous;
            keep(&mut self.grouped, is_ambiguous);
        } else if decimal.is_none() && !(self.rules_out_point && self.rules_out_comma) {
            let [point, comma] = [Decimal::Point, Decimal::Comma].map(|it| it.to_json(cell.trim_ascii()).is_some());
            self.rules_out_point |= !point;
            self.rules_out_comma |= !comma;
            keep(
                &mut self.grouped,
                (point && comma) || (cell.contains('.') && cell.contains(',')),
            );
        }
    }

    pub(super) fn shows_decimal_points(&self) -> bool {
        self.has_decimal_point && self.not_number.is_none()
    }

    /// Fails if the column holds numbers, but the file does not show which notation they have.
    fn check_notation(&self, name: &str, kind: Kind, dialect: Dialect) -> Result<()> {
        // Where commas separate the cells, points are decimal unless something suggests otherwise.
        let has_usual_points = dialect.separator == b','
            && !dialect.has_decimal_commas
            && (dialect.has_decimal_points || !self.suggests_thousands);
        let example = match kind {
            _ if dialect.decimal.is_some() || (dialect.is_export && dialect.separator == b',') => &None,
            Kind::Number | Kind::Declared(_) if !self.has_decimal_point && !has_usual_points => &self.ambiguous_point,
            Kind::Text if !(self.rules_out_point && self.rules_out_comma) => &self.grouped,
            _ => &None,
        };
        let Some((at, cell)) = example else { return Ok(()) };
        let name = quoted(name);
        Err(at.error(format!(
            "column {name} contains {cell}, whose value depends on the decimal separator: add --decimal comma for numbers such as \
             1.234,5, --decimal point for 1,234.5, or --text {name} to keep the cells as text"
        )))
    }

    /// Decides the column's type. `in_table` is the type of the same field in the existing table.
    pub(super) fn resolve_type(
        &self,
        name: &str,
        dialect: Dialect,
        in_table: Option<FieldType>,
        notes: &mut Vec<String>,
    ) -> Result<Kind> {
        let may_separate_thousands = dialect.decimal.is_some() || dialect.has_decimal_commas;
        let in_table = match (self.declared.filter(|ty| !ty.is_array).map(|ty| ty.scalar), in_table) {
            (None, _) => in_table,
            (Some(scalar @ (Scalar::Boolean | Scalar::Json | Scalar::Jsonb)), _) if !self.has_misfit => {
                return Ok(Kind::Declared(scalar));
            }
            (Some(Scalar::Boolean), _) => in_table.or(Some(FieldType::Bool)),
            (Some(Scalar::Json | Scalar::Jsonb), _) => in_table,
            (Some(scalar), _) if scalar.is_number() => {
                match self.has_misfit || self.not_number.is_none() || may_separate_thousands {
                    true => in_table.or(Some(FieldType::Number)),
                    false => {
                        let kind = Kind::Declared(scalar);
                        return self.check_notation(name, kind, dialect).map(|()| kind);
                    }
                }
            }
            // The table's rows have times as numbers, and so have the cells.
            (Some(_), Some(FieldType::Number)) if self.has_misfit && self.not_number.is_none() => in_table,
            (Some(scalar), _) if self.has_integer_time => return Ok(Kind::Time(scalar)),
            (Some(_), _) => return Ok(Kind::Text),
        };
        let (kind, reason) = self.infer_type(dialect, in_table == Some(FieldType::Number));
        let (notation, name) = (self.check_notation(name, kind, dialect), quoted(name));
        let mismatch = match (in_table, kind) {
            (Some(FieldType::Text), Kind::Text) => return Ok(Kind::Text),
            (Some(FieldType::Text), _) => {
                notes.push(format!("column {name} was read as text, to match the table's rows"));
                return Ok(Kind::Text);
            }
            (None | Some(FieldType::Mixed), _) | (Some(FieldType::Number), Kind::Number | Kind::CommaNumber) => None,
            (Some(FieldType::Number), _) => [&self.not_numeric, &self.not_number, &self.ambiguous_point]
                .into_iter()
                .find_map(Option::as_ref),
            (Some(FieldType::Bool), _) => self.not_bool.as_ref(),
            (Some(FieldType::Nested), _) => self.not_nested.as_ref(),
        };
        if let (Some((at, cell)), Some(expected)) = (mismatch, in_table) {
            let hint = match expected {
                FieldType::Number => format!(" ({})", dialect.notation_hint()),
                _ => String::new(),
            };
            return Err(at.error(format!(
                "column {name} contains {cell}, but the table has {expected} in that field: correct the cell{hint}, or import \
                 the column with --text {name}"
            )));
        }
        notation?;
        notes.extend(reason.map(|reason| format!("column {name} was read as text, {reason}")));
        if kind == Kind::CommaNumber {
            notes.push(format!("commas in column {name} were read as decimal points"));
        }
        if in_table == Some(FieldType::Mixed) && kind != Kind::Text && !dialect.is_export {
            notes.push(format!(
                "the table has {} in field {name}, so the type was inferred from the cells; --text {name} reads them as text",
                FieldType::Mixed
            ));
        }
        Ok(kind)
    }

    /// Returns the type that all cells fit. If that is text although cells look like numbers, also returns the reason.
    fn infer_type(&self, dialect: Dialect, expects_numbers: bool) -> (Kind, Option<String>) {
        let kind = self.guess.kind(dialect.separator);
        let reason = match (kind, &self.bare_exponent, &self.not_number) {
            (Kind::Number, Some((at, cell)), _) if !(self.has_float || expects_numbers || dialect.is_export) => {
                format!("since {cell} ({at}) may be a code; write an exponent with its sign, as in 1e+5")
            }
            (Kind::Text, .., Some((at, cell)))
                if (self.guess.has_numbers() || self.is_amount) && !dialect.is_export =>
            {
                format!(
                    "including its numbers, since {at} contains {cell}; {}",
                    dialect.notation_hint()
                )
            }
            _ => return (kind, None),
        };
        (Kind::Text, Some(reason))
    }
}
