//! Joins. The related rows are fetched in batches.

use std::collections::{BTreeSet, HashMap};

use model::{Column, Condition, Error, FieldPath, Find, Matcher, Page, RawFields, Result, Test, Value};

use super::key::KeyText;
use super::query::Source;
use super::row_decoding::Typed;
use super::selection::{Plain, Selection};
use super::{Answers, Collection, Field, Query, Row, stored};
use crate::CollectionIn;

/// One search names so many keys at most, and about so many bytes of them.
const KEYS_AT_ONCE: usize = 2_000;
const BYTES_AT_ONCE: usize = 128 << 10;

/// A query for all rows.
impl<T: Row> From<&Collection<T>> for Query<T> {
    fn from(rows: &Collection<T>) -> Self {
        rows.all()
    }
}

/// A query for all rows, as the transaction sees them.
impl<T: Row> From<&CollectionIn<T>> for Query<T> {
    fn from(rows: &CollectionIn<T>) -> Self {
        rows.all()
    }
}

impl<T: Row> Query<T> {
    /// One-to-many join: pairs each row with the rows of `others` whose `field` holds its key, as in
    /// `users.all().with_many(&orders, |o| o.user)`. Index that field. If `others` is a query, its condition, order and limit apply per
    /// row.
    pub fn with_many<C: Row, V: Plain + ?Sized>(
        self,
        others: impl Into<Query<C>>,
        field: impl FnOnce(&C::Handles<C>) -> Field<C, V>,
    ) -> Answers<(T, Vec<C>)> {
        let (others, column) = (others.into(), field(&C::handles(&[])).column());
        let (first, second) = (self.clone(), others.naming(&column, vec![Value::from("…")]));
        Answers {
            explain: Box::pin(async move {
                let (first, second) = (first.explain().await?, second.explain().await?);
                Ok(format!(
                    "{first}\nthen one search for each {KEYS_AT_ONCE} rows:\n{second}"
                ))
            }),
            run: Box::new(move |is_page| {
                Box::pin(async move {
                    let page = self.rows(is_page).await?;
                    let many = others.of_each(&column, &keys(&page.rows)?).await?;
                    Ok(Page::new(page.rows.into_iter().zip(many).collect(), page.next))
                })
            }),
        }
    }

    /// Many-to-one join: pairs each row with the row of `others` whose key it holds, if any, as in
    /// `orders.all().with_one(&users, |o| o.user)`. For a composite key, return a tuple of fields. If `others` is a query, a row that does
    /// not match it gives `None`.
    pub fn with_one<C: Row, S: Selection<T>>(
        self,
        others: impl Into<Query<C>>,
        fields: impl FnOnce(&T::Handles<T>) -> S,
    ) -> Answers<(T, Option<C>)> {
        let (others, columns) = (others.into(), fields(&T::handles(&[])).chosen().columns);
        let (first, named) = (self.clone(), Column::text(&columns));
        Answers {
            explain: Box::pin(async move {
                let first = first.explain().await?;
                Ok(format!(
                    "{first}\nthen reads the rows of {} whose keys stand in {named}, many at once",
                    C::TOPIC
                ))
            }),
            run: Box::new(move |is_page| {
                Box::pin(async move {
                    if columns.len() != C::KEY.len() {
                        let reason = format!(
                            "with_one needs as many fields as the key of {} has: {}",
                            C::TOPIC,
                            C::KEY.len()
                        );
                        return Err(Error::invalid(reason));
                    }
                    let page = self.rows(is_page).await?;
                    let keys = page.rows.iter().map(|row| key_in(row, &columns));
                    let keys = keys.collect::<Result<Vec<_>>>()?;
                    let ones = others.of_keys(keys).await?;
                    Ok(Page::new(page.rows.into_iter().zip(ones).collect(), page.next))
                })
            }),
        }
    }

    /// Those of its rows that have one of these values at a field, however many they are.
    fn naming(&self, column: &Column, mut values: Vec<Value>) -> Self {
        if values.contains(&column.missing) {
            values.push(Value::Null);
        }
        self.clone().with(|find| {
            let named = Condition::test(column.field.clone(), Test::OneOf(values));
            find.condition = find.condition.clone() & named;
            find.limit = None;
        })
    }

    /// For each value the rows that have it at a field.
    async fn of_each(self, column: &Column, values: &[Value]) -> Result<Vec<Vec<T>>> {
        let most = self.find.clone()?.limit.unwrap_or(usize::MAX);
        let texts: Vec<_> = values.iter().map(json).collect();
        let mut found: HashMap<&str, Vec<T>> = texts.iter().map(|text| (text.as_str(), Vec::new())).collect();
        let (mut begin, mut bytes) = (0, 0);
        for (last, text) in texts.iter().enumerate() {
            bytes += text.len();
            if last + 1 < texts.len() && last + 1 - begin < KEYS_AT_ONCE && bytes < BYTES_AT_ONCE {
                continue;
            }
            let page = self.naming(column, values[begin..=last].to_vec()).rows(true).await?;
            for row in page.rows {
                let value = value_at(&stored::json(&row)?, &column.field)?;
                let value = json(value.as_ref().unwrap_or(&column.missing));
                if let Some(rows) = found.get_mut(value.as_str()).filter(|rows| rows.len() < most) {
                    rows.push(row);
                }
            }
            (begin, bytes) = (last + 1, 0);
        }
        let rows = texts.iter().map(|text| found.remove(text.as_str()).unwrap_or_default());
        Ok(rows.collect())
    }

    /// For each key its row, if that is one of the query's. Each is fetched once.
    async fn of_keys(self, keys: Vec<Option<Vec<u8>>>) -> Result<Vec<Option<T>>> {
        let find = self.find?;
        let wanted = keys.iter().flatten().filter(|key| key.starts_with(&find.prefix));
        let wanted: Vec<_> = wanted.cloned().collect::<BTreeSet<_>>().into_iter().collect();
        let values = match &self.of {
            Source::Table(table) => {
                let rows = table.get_many(&wanted).await?;
                rows.into_iter().map(|row| row.map(|row| row.value)).collect()
            }
            Source::In(within) => within.get_many(&wanted).await?,
        };
        let matcher = Matcher::new(&find.condition, Typed::<T>::converted(&find.condition));
        let row = |key: &Option<Vec<u8>>| {
            let place = key.as_ref().and_then(|key| wanted.binary_search(key).ok());
            match place.and_then(|place| Some((&wanted[place], values[place].as_ref()?))) {
                Some((key, value)) => read_if(&find, &matcher, key, value),
                None => Ok(None),
            }
        };
        keys.iter().map(row).collect()
    }
}

fn read_if<T: Row>(find: &Find, matcher: &Matcher<Typed<T>>, key: &[u8], value: &[u8]) -> Result<Option<T>> {
    let found = matcher.look(key, value);
    match found.and_then(|value| value.map(|value| stored::read(key, &value)).transpose()) {
        Err(Error::Decode { .. }) if find.skip_invalid => Ok(None),
        row => row,
    }
}

/// The keys of rows, as other rows hold them.
fn keys<T: Row>(rows: &[T]) -> Result<Vec<Value>> {
    let [key] = T::KEY else {
        return Err(Error::invalid(format!(
            "with_many does not support {}, whose key has several fields: query the other rows and use with_one",
            T::TOPIC
        )));
    };
    let value = |row: &T| Value::try_from(&key.value_of(String::from_utf8_lossy(&row.key().text()?).into_owned()));
    rows.iter().map(value).collect()
}

/// The key that a row holds in these fields; none where one of them is missing or it is no key at all.
fn key_in<T: Row>(row: &T, columns: &[Column]) -> Result<Option<Vec<u8>>> {
    let (text, mut key) = (stored::json(row)?, KeyText::default());
    let fields = RawFields::of(&text)?;
    for column in columns {
        key = match (fields.at(&column.field), &column.missing) {
            (Some(value), _) => key.and(value),
            (None, Value::Null) => return Ok(None),
            (None, missing) => key.and(serde_json::Value::from(missing)),
        };
    }
    let key = key.text()?;
    Ok((!key.is_empty() && key.len() <= model::KEY_LIMIT).then_some(key))
}

fn value_at(row: &[u8], field: &FieldPath) -> Result<Option<Value>> {
    RawFields::of(row)?.at(field).map(Value::of).transpose()
}

/// Equal values have the same.
fn json(value: &Value) -> String {
    serde_json::Value::from(value).to_string()
}
