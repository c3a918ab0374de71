//! Declared columns: the types of a topic's top-level fields, and the fields of its key. Rows stay JSON; a declaration
//! says how to read them.

mod audit;
mod column_type;
mod datum;
mod edit;
mod suggest;
mod time;

#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::fmt;
use std::str::FromStr;

pub use audit::Audit;
pub use bigdecimal::{self, BigDecimal};
pub use column_type::{ColumnType, Scalar};
pub use datum::{Datum, parse_decimal};
pub use suggest::Suggestion;
pub use time::parse_iso_date;

use crate::condition::Lexer;
use crate::{Error, FieldPath, Result, json};

/// The topic setting that holds a declaration.
pub const SETTING: &str = "kv.columns";
/// The same limit as in PostgreSQL.
pub const MAX_COLUMNS: usize = 1_600;

/// A declaration, such as `id bigint, total numeric(12,2) not null, primary key (id)`. The empty text declares nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Columns {
    /// The columns, in the order in which they are shown.
    pub columns: Vec<Column>,
    /// The columns that form the record key, in key order.
    pub key: Vec<String>,
    /// Whether the list is written `strict (…)`: it then describes the whole table, so `select *` returns no other field.
    pub is_strict: bool,
    /// Whether the list is written `lenient (…)`: a table then accepts rows that do not fit. `is_strict` overrides it.
    pub is_lenient: bool,
}

/// A top-level field and its type.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Column {
    /// The field's name, which is case-sensitive.
    pub name: String,
    /// The field's type.
    pub ty: ColumnType,
    /// Whether the column is `not null`.
    pub is_required: bool,
}

impl Column {
    /// A nullable column.
    pub fn new(name: impl Into<String>, ty: impl Into<ColumnType>) -> Self {
        Column {
            name: name.into(),
            ty: ty.into(),
            is_required: false,
        }
    }
}

impl Columns {
    /// Whether nothing is declared.
    pub fn is_empty(&self) -> bool {
        self.columns.is_empty()
    }

    /// Whether a table rejects the rows that do not fit.
    pub fn is_enforced(&self) -> bool {
        self.is_strict || !self.is_lenient
    }

    /// The column with this name.
    pub fn get(&self, name: &str) -> Option<&Column> {
        self.columns.iter().find(|column| column.name == name)
    }

    /// The type of the column with this name.
    pub fn type_of(&self, name: &str) -> Option<ColumnType> {
        self.get(name).map(|column| column.ty)
    }

    /// A declaration that fits the rows of both. It keeps this one's order and strictness, and has a key only if
    /// `newer` does not name another.
    #[must_use]
    pub fn merge(&self, newer: &Columns) -> Columns {
        if self.is_empty() || newer.is_empty() {
            return if self.is_empty() { newer } else { self }.clone();
        }
        let mut merged = self.clone();
        for column in &mut merged.columns {
            let other = newer.get(&column.name);
            column.is_required &= other.is_some_and(|other| other.is_required);
            column.ty = other.map_or(column.ty, |other| column.ty.widen(other.ty));
        }
        let added = newer.columns.iter().filter(|column| self.get(&column.name).is_none());
        let added = added.take(MAX_COLUMNS.saturating_sub(self.columns.len()));
        merged
            .columns
            .extend(added.map(|column| Column::new(&column.name, column.ty)));
        if !newer.key.is_empty() && newer.key != self.key {
            merged.key.clear();
        }
        merged
    }

    /// Checks a row's types and `not null` columns. The error names the column, but does not quote the value.
    pub fn check_row(&self, row: &[u8]) -> Result<()> {
        let Some(fields) = str::from_utf8(row).ok().and_then(json::named_fields) else {
            bail!("the row is not a JSON object");
        };
        let fields: std::collections::HashMap<_, _, foldhash::fast::RandomState> = fields.into_iter().collect();
        for Column { name, ty, is_required } in &self.columns {
            match ty.read(fields.get(name.as_str()).unwrap_or(&"null")) {
                None => bail!("the value of column {} is not a valid {ty}", quoted(name)),
                Some(Datum::Null) if *is_required => bail!("column {} must not be null or missing", quoted(name)),
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Parses one column, or the `primary key (…)` clause.
    fn parse_item(&mut self, lexer: &mut Lexer<'_>) -> Result<()> {
        if lexer.consume_phrase("primary key") {
            lexer.expect_symbol("(", "(")?;
            let mut key = vec![lexer.parse_name()?];
            while lexer.consume_symbol(",") {
                key.push(lexer.parse_name()?);
            }
            lexer.expect_symbol(")", "a comma or )")?;
            return self.set_key(key);
        }
        let mut column = Column::new(lexer.parse_name()?, ColumnType::parse_next(lexer)?);
        loop {
            if lexer.consume_phrase("not null") {
                column.is_required = true;
            } else if lexer.consume_phrase("primary key") {
                self.set_key(vec![column.name.clone()])?;
            } else if !lexer.consume_keyword("null") {
                self.columns.push(column);
                return Ok(());
            }
        }
    }

    fn set_key(&mut self, key: Vec<String>) -> Result<()> {
        if !self.key.is_empty() {
            bail!("there can be only one primary key: for several columns, write primary key (a, b)");
        }
        self.key = key;
        Ok(())
    }

    fn validate(&self) -> Result<()> {
        if self.columns.len() > MAX_COLUMNS {
            bail!(
                "{} columns are declared; the limit is {MAX_COLUMNS}",
                self.columns.len()
            );
        }
        let mut names = HashSet::new();
        if let Some(column) = self.columns.iter().find(|column| !names.insert(&column.name)) {
            bail!("column {} is declared twice", quoted(&column.name));
        }
        match self.key.iter().find(|name| !names.remove(name)) {
            Some(name) if self.get(name).is_some() => bail!("the primary key names {} twice", quoted(name)),
            Some(name) => bail!("the primary key names {}, which is not a declared column", quoted(name)),
            None => Ok(()),
        }
    }
}

fn quoted(name: &str) -> String {
    FieldPath::named(name).to_string()
}

impl FromStr for Columns {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let (mut lexer, mut columns) = (Lexer::new(text, "list of columns")?, Columns::default());
        if lexer.at_end() {
            return Ok(columns);
        }
        columns.is_strict = lexer.consume_phrase("strict (");
        columns.is_lenient = !columns.is_strict && lexer.consume_phrase("lenient (");
        let is_enclosed = columns.is_strict || columns.is_lenient || lexer.consume_symbol("(");
        columns.parse_item(&mut lexer)?;
        while lexer.consume_symbol(",") {
            columns.parse_item(&mut lexer)?;
        }
        if is_enclosed {
            lexer.expect_symbol(")", "a comma or )")?;
        }
        lexer.expect_end("a comma, not null or primary key")?;
        columns.validate().map(|()| columns)
    }
}

impl fmt::Display for Column {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let constraint = if self.is_required { " not null" } else { "" };
        write!(f, "{} {}{constraint}", quoted(&self.name), self.ty)
    }
}

impl fmt::Display for Columns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut items: Vec<_> = self.columns.iter().map(Column::to_string).collect();
        if !self.key.is_empty() {
            let names: Vec<_> = self.key.iter().map(|name| quoted(name)).collect();
            items.push(format!("primary key ({})", names.join(", ")));
        }
        if (self.is_strict || self.is_lenient) && !items.is_empty() {
            let mode = if self.is_strict { "strict" } else { "lenient" };
            return write!(f, "{mode} ({})", items.join(", "));
        }
        f.write_str(&items.join(", "))
    }
}
