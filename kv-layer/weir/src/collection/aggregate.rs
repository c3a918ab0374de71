//! Aggregates over all rows of a query, or over each group.

use model::{Column, Condition, Error, FieldPath, Find, Groups, Measure, Result, Summary, Value};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::value::RawValue;

use super::query::Source;
use super::row_decoding::untyped_shape;
use super::selection::{Chosen, Plain, Selection};
use super::{Answer, Field, Query, Row, version};
use crate::backend::Table;

/// A grouped query, created by [`Query::group_by`]. Each aggregate returns the groups sorted by their group key, which is decoded as `K`.
/// There can be at most 100,000 groups.
#[must_use = "call an aggregate, such as `count()`"]
#[derive(Debug)]
pub struct Grouped<T> {
    query: Query<T>,
    by: Chosen,
}

impl<T: Row> Query<T> {
    /// Sums a field exactly. Fails if the sum does not fit into `N`.
    pub fn sum<N, V>(self, field: impl FnOnce(&T::Handles<T>) -> Field<T, V>) -> Answer<N>
    where
        N: DeserializeOwned + Send + 'static,
        V: Plain,
    {
        self.aggregate_all(Measure::Sum, column(field))
    }

    /// Averages a field over the rows that have it. Gives `None` if no row has it.
    pub fn avg<V: Plain>(self, field: impl FnOnce(&T::Handles<T>) -> Field<T, V>) -> Answer<Option<f64>> {
        self.aggregate_all(Measure::Avg, column(field))
    }

    /// Finds the minimum of a field. Gives `None` if no row has it.
    pub fn min<V: Plain + ?Sized>(self, field: impl FnOnce(&T::Handles<T>) -> Field<T, V>) -> Answer<Option<V::Owned>> {
        self.aggregate_all(Measure::Min, column(field))
    }

    /// Finds the maximum of a field. Gives `None` if no row has it.
    pub fn max<V: Plain + ?Sized>(self, field: impl FnOnce(&T::Handles<T>) -> Field<T, V>) -> Answer<Option<V::Owned>> {
        self.aggregate_all(Measure::Max, column(field))
    }

    /// Returns the distinct values of a field or a tuple of fields, sorted and decoded as `K`. There can be at most 100,000.
    pub fn distinct<K, S>(self, fields: impl FnOnce(&T::Handles<T>) -> S) -> Answer<Vec<K>>
    where
        K: DeserializeOwned + Send + 'static,
        S: Selection<T>,
    {
        let Answer { run, explain } = self.group_by(fields).count::<K>();
        Answer {
            run: Box::pin(async move { Ok(run.await?.into_iter().map(|(value, _)| value).collect()) }),
            explain,
        }
    }

    /// Groups the rows by a field or a tuple of fields: `group_by(|u| u.city).sum(|u| u.age)`.
    pub fn group_by<S: Selection<T>>(self, fields: impl FnOnce(&T::Handles<T>) -> S) -> Grouped<T> {
        Grouped {
            query: self,
            by: fields(&T::handles(&[])).chosen(),
        }
    }

    fn aggregate_all<N: DeserializeOwned + Send + 'static>(self, measure: Measure, column: Column) -> Answer<N> {
        let (summary, name) = build_summary(Vec::new(), Some((measure, column)));
        self.run_aggregate(summary, move |groups| {
            let last = groups.first().and_then(|group| group.last());
            decode_result(&name, last.copied())
        })
    }

    /// Runs an aggregation. `decode` receives each group as the JSON values of [`Summary::columns`].
    fn run_aggregate<O: 'static>(
        self,
        mut summary: Summary,
        decode: impl FnOnce(Vec<Vec<&str>>) -> Result<O> + Send + 'static,
    ) -> Answer<O> {
        let explain = self.explain_unordered(summary.to_string());
        let run = async move {
            let find = self.find?;
            version::check_comparable::<T>(self.source.table(), &find).await?;
            summary.skip_invalid = find.skip_invalid;
            let versions = version::add_version_min_max::<T>(&mut summary);
            let text = match &self.source {
                Source::Table(table) => table.aggregate(&find, untyped_shape::<T>(), &summary).await?,
                Source::Transaction(within) => {
                    let found = within.page(&find, untyped_shape::<T>()).await?.rows;
                    let columns = within.table().columns().await?;
                    let mut groups = Groups::typed(&summary, &Condition::All, &columns);
                    found.iter().try_for_each(|row| groups.add(row))?;
                    groups.into_json()?
                }
            };
            let groups: Vec<Vec<&RawValue>> = serde_json::from_str(&text).map_err(|_| malformed_groups())?;
            let (width, mut texts) = (summary.columns().len(), Vec::with_capacity(groups.len()));
            for group in groups {
                let mut group: Vec<_> = group.into_iter().map(RawValue::get).collect();
                if group.len() != width {
                    return Err(malformed_groups());
                }
                for index in &versions {
                    version::check_aggregated_version::<T>(group.remove(*index))?;
                }
                texts.push(group);
            }
            decode(texts)
        };
        Answer {
            run: Box::pin(run),
            explain,
        }
    }
}

impl<T: Row> Grouped<T> {
    /// Counts the rows of each group.
    pub fn count<K: DeserializeOwned + Send + 'static>(self) -> Answer<Vec<(K, u64)>> {
        self.aggregate_groups(None)
    }

    /// Computes [`Query::sum`] for each group.
    pub fn sum<K, N, V>(self, field: impl FnOnce(&T::Handles<T>) -> Field<T, V>) -> Answer<Vec<(K, N)>>
    where
        K: DeserializeOwned + Send + 'static,
        N: DeserializeOwned + Send + 'static,
        V: Plain,
    {
        self.aggregate_groups(Some((Measure::Sum, column(field))))
    }

    /// Computes [`Query::avg`] for each group.
    pub fn avg<K, V>(self, field: impl FnOnce(&T::Handles<T>) -> Field<T, V>) -> Answer<Vec<(K, Option<f64>)>>
    where
        K: DeserializeOwned + Send + 'static,
        V: Plain,
    {
        self.aggregate_groups(Some((Measure::Avg, column(field))))
    }

    /// Computes [`Query::min`] for each group.
    pub fn min<K, V>(self, field: impl FnOnce(&T::Handles<T>) -> Field<T, V>) -> Answer<Extremes<K, V>>
    where
        K: DeserializeOwned + Send + 'static,
        V: Plain + ?Sized,
    {
        self.aggregate_groups(Some((Measure::Min, column(field))))
    }

    /// Computes [`Query::max`] for each group.
    pub fn max<K, V>(self, field: impl FnOnce(&T::Handles<T>) -> Field<T, V>) -> Answer<Extremes<K, V>>
    where
        K: DeserializeOwned + Send + 'static,
        V: Plain + ?Sized,
    {
        self.aggregate_groups(Some((Measure::Max, column(field))))
    }

    fn aggregate_groups<K, N>(self, measure: Option<(Measure, Column)>) -> Answer<Vec<(K, N)>>
    where
        K: DeserializeOwned + Send + 'static,
        N: DeserializeOwned + Send + 'static,
    {
        let Grouped { query, by } = self;
        let (summary, name) = build_summary(by.columns.clone(), measure);
        query.run_aggregate(summary, move |groups| {
            let mut read = Vec::with_capacity(groups.len());
            for group in groups {
                let key = by.decode(&group[..by.columns.len()]).map_err(Error::invalid)?;
                read.push((key, decode_result(&name, group.last().copied())?));
            }
            Ok(read)
        })
    }
}

/// Each group's key, with its minimum or maximum.
type Extremes<K, V> = Vec<(K, Option<<V as Plain>::Owned>)>;

fn column<T: Row, V: ?Sized + 'static>(field: impl FnOnce(&T::Handles<T>) -> Field<T, V>) -> Column {
    field(&T::handles(&[])).column()
}

/// Builds an aggregation with at most one function. Also returns the name of its last column, which holds the result.
fn build_summary(group: Vec<Column>, measure: Option<(Measure, Column)>) -> (Summary, String) {
    let mut summary = Summary::default();
    summary.group = group;
    if let Some((measure, column)) = measure {
        summary.measured_mut(measure).push(column);
    }
    let name = summary.columns().pop().unwrap_or_default();
    (summary, name)
}

fn decode_result<N: DeserializeOwned>(name: &str, json: Option<&str>) -> Result<N> {
    serde_json::from_str(json.ok_or_else(malformed_groups)?).map_err(|error| {
        let type_name = std::any::type_name::<N>();
        Error::invalid(format!(
            "{name} cannot be read as {type_name}: {error}; use a type that can hold it"
        ))
    })
}

/// Counts the rows after the query's cursor. This runs an aggregation, because a plain count takes no cursor. A broker
/// requires an aggregate function, so it requests the minimum of a key field, which every row has.
pub(super) async fn count_after_cursor<T: Row>(table: &Table, find: &Find) -> Result<u64> {
    let key = Column {
        field: FieldPath::named(T::KEY[0].name()),
        missing: Value::Null,
    };
    let (mut summary, _) = build_summary(Vec::new(), Some((Measure::Min, key)));
    summary.skip_invalid = find.skip_invalid;
    let groups = table.aggregate(find, untyped_shape::<T>(), &summary).await?;
    let [(count, _)]: [(u64, IgnoredAny); 1] = serde_json::from_str(&groups).map_err(|_| malformed_groups())?;
    Ok(count)
}

fn malformed_groups() -> Error {
    Error::Unavailable("the broker returned unexpected groups".to_owned())
}
