//! Infers the narrowest types that fit all rows. A field without a common type gets a JSON column.

use crate::columns;
use crate::json::{self, Named, Names, Number, Scanner, Text};

/// Objects and lists that lie deeper stay JSON.
const DEEPEST: usize = 8;
/// An inner object with more names is a map of data, and stays JSON.
const MAX_NAMES: usize = 200;

/// What the values at one place of the rows have been.
#[derive(Debug, Default)]
pub(super) struct Shape {
    pub(super) kind: Kind,
    pub(super) has_nulls: bool,
}

#[derive(Debug, Default)]
pub(super) enum Kind {
    /// Nothing but `null`.
    #[default]
    Nothing,
    Bool,
    Number(Numbers),
    Text,
    List(Box<Shape>),
    Object(Box<Fields>),
    Json,
}

/// What numbers have been.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Numbers {
    pub(super) has_whole: bool,
    pub(super) has_fractions: bool,
    pub(super) is_beyond_int: bool,
    is_beyond_decimal: bool,
    is_beyond_float: bool,
}

/// What objects have had.
#[derive(Debug, Default)]
pub(super) struct Fields {
    pub(super) names: Names,
    pub(super) fields: Vec<Field>,
    pub(super) objects: u64,
}

#[derive(Debug, Default)]
pub(super) struct Field {
    pub(super) shape: Shape,
    /// How many objects have had it, and which was the last.
    pub(super) objects: u64,
    last: u64,
}

/// The shape of all rows.
#[derive(Debug, Default)]
pub(super) struct Survey {
    pub(super) root: Fields,
    pub(super) findings: Findings,
}

/// Irregularities found during inference.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// A field of a row that has no column.
    pub(super) stray: bool,
    /// A row that has a name twice.
    pub(super) twins: bool,
    /// Set beforehand if fields with reserved names get columns, too.
    pub(super) allows_reserved: bool,
    /// How many fields there are, at all depths.
    fields: usize,
    room: Vec<u8>,
}

impl Survey {
    /// Widens the types for a row. Nothing where it is none: a part of it has been noted then.
    pub(super) fn note(&mut self, row: &[u8]) -> Option<()> {
        json::is_utf_8(row).then_some(())?;
        let mut scanner = Scanner::new(row);
        self.root.note(&mut scanner, 0, &mut self.findings)?;
        scanner.end()
    }
}

impl Fields {
    /// Says whether a struct can hold the object.
    fn note(&mut self, scanner: &mut Scanner<'_>, depth: usize, findings: &mut Findings) -> Option<bool> {
        self.objects += 1;
        let (is_row, mut fits, mut likely) = (depth == 0, true, 0);
        let mut has_more = scanner.open(b'{', b'}')?;
        while has_more {
            let number = match self.names.read(scanner, likely, is_row)? {
                Named::Known(number) => Some(number),
                Named::Other(name) => self.add(name, is_row, findings),
            };
            match number {
                Some(number) => {
                    let field = &mut self.fields[number];
                    let is_twin = field.last == self.objects;
                    (field.last, likely) = (self.objects, number + 1);
                    field.objects += u64::from(!is_twin);
                    field.shape.note(scanner, depth + 1, findings)?;
                    findings.twins |= is_twin && is_row;
                    fits &= !is_twin;
                }
                None => {
                    scanner.value()?;
                    findings.stray |= is_row;
                    fits = false;
                }
            }
            has_more = scanner.has_next(b'}')?;
        }
        Some(fits)
    }

    fn add(&mut self, name: Text<'_>, is_row: bool, findings: &mut Findings) -> Option<usize> {
        let name = name.to_str().filter(|name| columns::is_usable(name))?;
        let has_room = match is_row {
            true => findings.allows_reserved || !columns::is_own(&name),
            false => self.fields.len() < MAX_NAMES,
        };
        (has_room && findings.fields < columns::MAX).then(|| {
            findings.fields += 1;
            self.fields.push(Field::default());
            self.names.add(&name)
        })
    }
}

impl Shape {
    fn note(&mut self, scanner: &mut Scanner<'_>, depth: usize, findings: &mut Findings) -> Option<()> {
        let first = scanner.peek()?;
        if first == b'n' {
            self.has_nulls = true;
            return scanner.word(b"null");
        }
        if matches!(self.kind, Kind::Nothing) {
            self.kind = Kind::beginning_with(first, depth);
        }
        let fits = match (&mut self.kind, first) {
            (Kind::Text, b'"') => scanner.text()?.read(&mut findings.room).is_some(),
            (Kind::Number(numbers), b'-' | b'0'..=b'9') => numbers.note(&scanner.number()?),
            (Kind::Bool, b't' | b'f') => scanner.bool().map(|_| true)?,
            (Kind::Object(fields), b'{') => fields.note(scanner, depth, findings)?,
            (Kind::List(elements), b'[') => {
                let mut has_more = scanner.open(b'[', b']')?;
                while has_more {
                    elements.note(scanner, depth + 1, findings)?;
                    has_more = scanner.has_next(b']')?;
                }
                true
            }
            _ => scanner.value().map(|_| false)?,
        };
        if !fits {
            findings.fields -= self.kind.fields();
            self.kind = Kind::Json;
        }
        Some(())
    }
}

impl Kind {
    fn beginning_with(first: u8, depth: usize) -> Self {
        match first {
            b'{' | b'[' if depth >= DEEPEST => Kind::Json,
            b'{' => Kind::Object(Box::default()),
            b'[' => Kind::List(Box::default()),
            b'"' => Kind::Text,
            b't' | b'f' => Kind::Bool,
            _ => Kind::Number(Numbers::default()),
        }
    }

    /// How many fields lie in it, at all depths.
    fn fields(&self) -> usize {
        match self {
            Kind::List(elements) => elements.kind.fields(),
            Kind::Object(inner) => inner.fields.iter().map(|field| 1 + field.shape.kind.fields()).sum(),
            _ => 0,
        }
    }
}

impl Numbers {
    /// Says whether one type still holds them all.
    #[inline]
    fn note(&mut self, number: &Number<'_>) -> bool {
        self.has_whole |= number.is_whole();
        self.has_fractions |= !number.is_whole();
        if !number.fits_float() {
            self.is_beyond_float = true;
            self.is_beyond_int |= number.int().is_none();
            self.is_beyond_decimal |= number.int().is_none() && number.decimal().is_none();
        }
        !(self.is_beyond_decimal || self.has_fractions && self.is_beyond_float)
    }
}
