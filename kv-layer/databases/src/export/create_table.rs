//! Builds the CREATE TABLE statement for an export: one column per field, with a type that holds all its values.

use std::collections::{HashMap, HashSet};

use files::columns::{self, EXPIRES, KEY, REST, VALUE};
use files::{Field, Rows, quoted};
use model::Values;

use super::WriteOptions;
use crate::column_type::Kind;
use crate::dialect::Dialect;
use crate::value::number::{self, Digits};
use crate::value::{Loss, in_mysql_json, text_of, time};
use crate::{Result, TableAddress};

/// The type for JSON with numbers that MySQL's JSON type would round. The catalog finds it by its comment.
const MYSQL_EXACT_JSON: &str = "LONGTEXT COMMENT 'JSON'";

/// The common type of the values of a field.
#[derive(Debug, Clone, Copy)]
enum InferredType {
    Nothing,
    Numbers(Numbers),
    Other(Kind),
}

#[derive(Debug, Clone, Copy)]
struct Numbers {
    are_whole: bool,
    are_floats: bool,
    /// The most digits before and behind the point.
    whole: u32,
    scale: u32,
}

/// The fields that get columns, in the order in which they came.
struct Survey {
    dialect: Dialect,
    fields: Vec<(String, InferredType)>,
    places: HashMap<String, usize>,
    identities: HashSet<String>,
    /// The places of fields that need [`MYSQL_EXACT_JSON`] instead of JSON.
    long_numbers: HashSet<usize>,
}

/// The statement that makes it.
pub(super) fn creation(rows: &mut Rows, target: &TableAddress, writing: &WriteOptions) -> Result<String> {
    let dialect = target.address.dialect();
    let mut survey = Survey {
        dialect,
        fields: Vec::new(),
        places: HashMap::new(),
        identities: HashSet::new(),
        long_numbers: HashSet::new(),
    };
    for name in &writing.keys {
        if survey.add(name).is_none() {
            let name = quoted(name);
            bail!("cannot create a column named {name}: choose another with --key");
        }
    }
    let (is_json, mut are_texts) = (writing.layout.values == Values::Json, true);
    rows.each(|row| {
        are_texts &= str::from_utf8(row.key).is_ok_and(|key| !key.contains('\0'));
        let fields = is_json.then(|| Field::all(row.value)).flatten();
        fields.iter().flatten().for_each(|field| survey.note(field));
        Ok(())
    })?;

    let format = writing.layout.keys.to_string();
    let parts: Vec<_> = format
        .split('/')
        .map(|it| matches!(it, "int" | "integer" | "long"))
        .collect();
    let (named, fields) = survey.fields.split_at(writing.keys.len());
    let own = [(KEY.to_owned(), InferredType::Nothing)];
    let key = if named.is_empty() { &own[..] } else { named };
    let mut columns = Vec::new();
    for (at, (name, inferred)) in key.iter().enumerate() {
        let kind = match inferred.kind() {
            Kind::Whole => Kind::Whole,
            _ if parts.len() == key.len() && parts[at] => Kind::Whole,
            _ if named.is_empty() && !are_texts => Kind::Bytes,
            _ => Kind::Text,
        };
        columns.push((
            name.as_str(),
            format!("{} NOT NULL", dialect.type_of_key(kind, key.len())),
        ));
    }
    for (at, (name, inferred)) in (named.len()..).zip(fields) {
        let declared = match dialect.type_of(inferred.kind()) {
            json if json == "JSON" && survey.long_numbers.contains(&at) => MYSQL_EXACT_JSON.to_owned(),
            other => other,
        };
        columns.push((name.as_str(), declared));
    }
    columns.push(match (is_json, dialect) {
        (false, _) => (VALUE, dialect.type_of(Kind::Bytes)),
        // These take whatever a row has, which JSONB and MySQL's JSON do not.
        (true, Dialect::Postgres) => (REST, "JSON".to_owned()),
        (true, _) => (REST, dialect.type_of(Kind::Text)),
    });
    columns.push((EXPIRES, dialect.type_of(Kind::Whole)));

    let columns = columns
        .iter()
        .map(|(name, rest)| format!("{} {rest}", dialect.quote(name)));
    let key: Vec<_> = key.iter().map(|(name, _)| dialect.quote(name)).collect();
    Ok(format!(
        "CREATE TABLE IF NOT EXISTS {} ({}, PRIMARY KEY ({})){}",
        target.sql(),
        columns.collect::<Vec<_>>().join(", "),
        key.join(", "),
        dialect.table_options()
    ))
}

impl Survey {
    fn note(&mut self, field: &Field<'_>) {
        let Some(name) = field.name() else { return };
        if let Some(at) = self.places.get(&*name).copied().or_else(|| self.add(&name)) {
            let inferred = &mut self.fields[at].1;
            *inferred = inferred.and(InferredType::of(field.value));
            if self.dialect == Dialect::MySql && in_mysql_json(field.value) != Loss::None {
                self.long_numbers.insert(at);
            }
        }
    }

    /// Gives a name a column, if it can have one.
    fn add(&mut self, name: &str) -> Option<usize> {
        let at = Some(self.fields.len()).filter(|count| *count < self.dialect.most_columns())?;
        let identity = self.dialect.column_identity(name).filter(|it| !columns::is_own(it))?;
        self.identities.insert(identity).then_some(())?;
        self.places.insert(name.to_owned(), at);
        self.fields.push((name.to_owned(), InferredType::Nothing));
        Some(at)
    }
}

impl InferredType {
    fn of(json: &str) -> Self {
        match (json, Digits::of(json)) {
            ("null", _) => InferredType::Nothing,
            ("true" | "false", _) => InferredType::Other(Kind::Bool),
            (_, Some(digits)) => InferredType::Numbers(Numbers {
                are_whole: number::whole(json).is_some(),
                are_floats: json.parse().is_ok_and(|float| digits.is(float)),
                whole: digits.whole(),
                scale: digits.scale(),
            }),
            _ if json.starts_with('"') => {
                let time = text_of(json).and_then(|text| time::kind_of(&text));
                InferredType::Other(time.unwrap_or(Kind::Text))
            }
            _ => InferredType::Other(Kind::Json),
        }
    }

    fn and(self, other: Self) -> Self {
        let is_text = |kind| matches!(kind, Kind::Text | Kind::Date | Kind::Instant(_) | Kind::Local(_));
        match (self, other) {
            (InferredType::Nothing, inferred) | (inferred, InferredType::Nothing) => inferred,
            (InferredType::Numbers(one), InferredType::Numbers(other)) => InferredType::Numbers(Numbers {
                are_whole: one.are_whole && other.are_whole,
                are_floats: one.are_floats && other.are_floats,
                whole: one.whole.max(other.whole),
                scale: one.scale.max(other.scale),
            }),
            (InferredType::Other(one), InferredType::Other(other)) => InferredType::Other(match (one, other) {
                (Kind::Instant(one), Kind::Instant(other)) => Kind::Instant(one.max(other)),
                (Kind::Local(one), Kind::Local(other)) => Kind::Local(one.max(other)),
                _ if one == other => one,
                _ if is_text(one) && is_text(other) => Kind::Text,
                _ => Kind::Json,
            }),
            _ => InferredType::Other(Kind::Json),
        }
    }

    fn kind(self) -> Kind {
        match self {
            InferredType::Nothing => Kind::Text,
            InferredType::Numbers(numbers) if numbers.are_whole => Kind::Whole,
            InferredType::Numbers(numbers) if numbers.are_floats => Kind::Float,
            InferredType::Numbers(Numbers { whole, scale, .. }) => Kind::Decimal { whole, scale },
            InferredType::Other(kind) => kind,
        }
    }
}
