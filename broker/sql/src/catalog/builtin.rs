//! PostgreSQL's catalog tables and their fixed rows, read from `builtin.txt`. `builtin.sql` describes and writes that file.

use std::collections::HashMap;
use std::sync::LazyLock;

use model::columns::ColumnType;
use values::{Type, Value};

const BUILTIN_TXT: &str = include_str!("builtin.txt");
const KEYWORDS_PREFIX: &str = "keywords ";

pub(super) static TABLE_DEFS: LazyLock<Vec<TableDef>> = LazyLock::new(|| {
    let mut layouts = Vec::<TableDef>::new();
    for line in BUILTIN_TXT.lines().filter(|line| !line.starts_with(KEYWORDS_PREFIX)) {
        match (line.strip_prefix('|'), layouts.last_mut()) {
            (Some(cells), Some(layout)) => layout.rows.push(layout.parse_row(cells)),
            _ => layouts.push(TableDef::parse(line).expect("a table in builtin.txt")),
        }
    }
    layouts
});

/// The rows of `pg_type`, by OID.
pub(super) static PG_TYPE_ROWS: LazyLock<HashMap<i64, &Row>> =
    LazyLock::new(|| builtin_rows("pg_type").iter().map(|row| (row.oid(), row)).collect());

/// The definition and fixed rows of a catalog table.
pub(super) struct TableDef {
    pub(super) schema: &'static str,
    pub(super) name: &'static str,
    pub(super) oid: i64,
    pub(super) is_view: bool,
    pub(super) columns: Vec<Attribute>,
    pub(super) rows: Vec<Row>,
}

/// A column of a catalog table or a topic.
#[derive(Clone)]
pub(super) struct Attribute {
    pub(super) name: String,
    pub(super) of: Type,
    pub(super) declared: Option<ColumnType>,
    pub(super) is_not_null: bool,
}

/// Values by column name. The other columns have their [`Attribute::default`].
#[derive(Clone)]
pub(super) struct Row(pub(super) Vec<(&'static str, Value)>);

macro_rules! row {
    ($($name:ident: $value:expr),* $(,)?) => {
        $crate::catalog::builtin::Row(vec![$((stringify!($name), values::Value::from($value))),*])
    };
}
pub(super) use row;

pub(super) fn builtin_rows(table: &str) -> &'static [Row] {
    let layout = TABLE_DEFS.iter().find(|layout| layout.name == table);
    &layout.expect("a table in builtin.txt").rows
}

/// Each keyword, its category, and whether it can be a column label without `AS`.
pub(super) fn keywords() -> impl Iterator<Item = (&'static str, &'static str, bool)> {
    let entries = BUILTIN_TXT
        .lines()
        .filter_map(|line| line.strip_prefix(KEYWORDS_PREFIX));
    let entries = entries.flat_map(|line| line.split(' ').filter_map(|entry| entry.split_once(':')));
    entries.map(|(word, code)| (word, code.trim_end_matches('!'), !code.ends_with('!')))
}

impl TableDef {
    fn parse(line: &'static str) -> Option<Self> {
        let column = |word: &str| {
            let (name, of) = word.split_once(':')?;
            Some(Attribute {
                name: name.to_owned(),
                of: Type::all().find(|it| it.short_name() == of.trim_end_matches('!'))?,
                declared: None,
                is_not_null: of.ends_with('!'),
            })
        };
        let mut words = line.split(' ');
        Some(TableDef {
            schema: words.next()?,
            name: words.next()?,
            oid: words.next()?.parse().ok()?,
            is_view: words.next()? == "v",
            columns: words.map(column).collect::<Option<_>>()?,
            rows: Vec::new(),
        })
    }

    fn parse_row(&self, cells: &'static str) -> Row {
        let parse = |cell: &'static str| {
            let (name, text) = cell.split_once('=')?;
            let value = match self.columns.iter().find(|column| column.name == name)?.of {
                Type::Bool => Value::Bool(text.parse().ok()?),
                Type::Float4 => Value::Float(text.parse().ok()?),
                of if of.category() == 'N' => Value::Int(text.parse().ok()?),
                of => of.element().is_none().then_some(text)?.into(),
            };
            Some((name, value))
        };
        Row(cells
            .split('|')
            .map(|cell| parse(cell).expect("a value in builtin.txt"))
            .collect())
    }
}

impl Attribute {
    /// NULL if the column allows it, else zero, false or empty.
    pub(super) fn default(&self) -> Value {
        match self.of {
            _ if !self.is_not_null => Value::Null,
            Type::Bool => false.into(),
            Type::Float4 => 0.0.into(),
            Type::Array(_) => Value::Array(Vec::new()),
            of if of.category() == 'N' => 0.into(),
            _ => "".into(),
        }
    }
}

impl Row {
    pub(super) fn get(&self, column: &str) -> Option<&Value> {
        self.0.iter().find(|(name, _)| *name == column).map(|(_, value)| value)
    }

    pub(super) fn oid(&self) -> i64 {
        self.get("oid").map_or(0, Value::int)
    }

    pub(super) fn text(&self, column: &str) -> &str {
        self.get(column).map_or("", Value::text)
    }
}
