//! Joins. The related rows are fetched in batches.

use std::collections::{BTreeSet, HashMap};

use model::{Column, Condition, Error, FieldPath, Find, Matcher, Page, RawFields, Result, Test, Value};

use super::key::KeyText;
use super::query::Source;
use super::row_decoding::TypedShape;
use super::selection::{Plain, Selection};
use super::{Answers, Collection, Field, Query, Row, stored};
use crate::CollectionIn;

/// Limits on the keys in one batched query. The byte limit is approximate.
const BATCH_KEYS: usize = 2_000;
const BATCH_BYTES: usize = 128 << 10;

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
        let (first, second) = (self.clone(), others.where_in(&column, vec![Value::from("…")]));
        Answers {
            explain: Box::pin(async move {
                let (first, second) = (first.explain().await?, second.explain().await?);
                Ok(format!(
                    "{first}\nthen one search for each {BATCH_KEYS} rows:\n{second}"
                ))
            }),
            run: Box::new(move |is_page| {
                Box::pin(async move {
                    let page = self.fetch_rows(is_page).await?;
                    let many = others
                        .fetch_by_values(&column, &primary_key_values(&page.rows)?)
                        .await?;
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
                    let page = self.fetch_rows(is_page).await?;
                    let keys = page.rows.iter().map(|row| foreign_key(row, &columns));
                    let keys = keys.collect::<Result<Vec<_>>>()?;
                    let ones = others.fetch_by_keys(keys).await?;
                    Ok(Page::new(page.rows.into_iter().zip(ones).collect(), page.next))
                })
            }),
        }
    }

    /// Restricts the query to rows whose `column` is in `values`, and removes its limit.
    fn where_in(&self, column: &Column, mut values: Vec<Value>) -> Self {
        if values.contains(&column.missing) {
            values.push(Value::Null);
        }
        self.clone().modify_find(|find| {
            let named = Condition::test(column.field.clone(), Test::OneOf(values));
            find.condition = find.condition.clone() & named;
            find.limit = None;
        })
    }

    /// For each value, fetches the rows whose `column` equals it.
    async fn fetch_by_values(self, column: &Column, values: &[Value]) -> Result<Vec<Vec<T>>> {
        let limit = self.find.clone()?.limit.unwrap_or(usize::MAX);
        let texts: Vec<_> = values.iter().map(Value::to_json_text).collect();
        let mut found: HashMap<&str, Vec<T>> = texts.iter().map(|text| (text.as_str(), Vec::new())).collect();
        let (mut begin, mut bytes) = (0, 0);
        for (last, text) in texts.iter().enumerate() {
            bytes += text.len();
            if last + 1 < texts.len() && last + 1 - begin < BATCH_KEYS && bytes < BATCH_BYTES {
                continue;
            }
            let page = self
                .where_in(column, values[begin..=last].to_vec())
                .fetch_rows(true)
                .await?;
            for row in page.rows {
                let value = value_at(&stored::to_json(&row)?, &column.field)?;
                let value = Value::to_json_text(value.as_ref().unwrap_or(&column.missing));
                if let Some(rows) = found.get_mut(value.as_str()).filter(|rows| rows.len() < limit) {
                    rows.push(row);
                }
            }
            (begin, bytes) = (last + 1, 0);
        }
        let rows = texts.iter().map(|text| found.remove(text.as_str()).unwrap_or_default());
        Ok(rows.collect())
    }

    /// Returns each key's row if it matches the query. Duplicate keys are fetched once.
    async fn fetch_by_keys(self, keys: Vec<Option<Vec<u8>>>) -> Result<Vec<Option<T>>> {
        let find = self.source.table().typed(self.find?).await?;
        let unique = keys.iter().flatten().filter(|key| key.starts_with(&find.prefix));
        let unique: Vec<_> = unique.cloned().collect::<BTreeSet<_>>().into_iter().collect();
        let values = match &self.source {
            Source::Table(table) => {
                let rows = table.get_many(&unique).await?;
                rows.into_iter().map(|row| row.map(|row| row.value)).collect()
            }
            Source::Transaction(within) => within.get_many(&unique).await?,
        };
        let matcher = Matcher::new(
            &find.condition,
            TypedShape::<T>::with_version_conversion(&find.condition),
        );
        let row = |key: &Option<Vec<u8>>| {
            let index = key.as_ref().and_then(|key| unique.binary_search(key).ok());
            match index.and_then(|index| Some((&unique[index], values[index].as_ref()?))) {
                Some((key, value)) => decode_if_match(&find, &matcher, key, value),
                None => Ok(None),
            }
        };
        keys.iter().map(row).collect()
    }
}

fn decode_if_match<T: Row>(
    find: &Find,
    matcher: &Matcher<TypedShape<T>>,
    key: &[u8],
    value: &[u8],
) -> Result<Option<T>> {
    let found = matcher.look(key, value);
    match found.and_then(|value| value.map(|value| stored::decode(key, &value)).transpose()) {
        Err(Error::Decode { .. }) if find.skip_invalid => Ok(None),
        row => row,
    }
}

/// The rows' keys as foreign key values.
fn primary_key_values<T: Row>(rows: &[T]) -> Result<Vec<Value>> {
    let [key] = T::KEY else {
        return Err(Error::invalid(format!(
            "with_many does not support {}, whose key has several fields: query the other rows and use with_one",
            T::TOPIC
        )));
    };
    let value =
        |row: &T| Value::try_from(&key.value_of(String::from_utf8_lossy(&row.key().into_key_bytes()?).into_owned()));
    rows.iter().map(value).collect()
}

/// Builds the key that these fields refer to. Returns `None` if a field is missing, or the key is empty or too long.
fn foreign_key<T: Row>(row: &T, columns: &[Column]) -> Result<Option<Vec<u8>>> {
    let (text, mut key) = (stored::to_json(row)?, KeyText::default());
    let fields = RawFields::of(&text)?;
    for column in columns {
        key = match (fields.at(&column.field), &column.missing) {
            (Some(value), _) => key.and(value),
            (None, Value::Null) => return Ok(None),
            (None, missing) => key.and(serde_json::Value::from(missing)),
        };
    }
    let key = key.into_key_bytes()?;
    Ok((!key.is_empty() && key.len() <= model::KEY_LIMIT).then_some(key))
}

fn value_at(row: &[u8], field: &FieldPath) -> Result<Option<Value>> {
    RawFields::of(row)?.at(field).map(Value::of).transpose()
}
