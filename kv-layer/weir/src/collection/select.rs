//! Projections and random samples.

use std::borrow::Cow;
use std::hash::{BuildHasher, RandomState};
use std::marker::PhantomData;

use model::{AsStored, KvRow, Order, RawFields, Result, Sample, Select, Shape};
use serde::de::DeserializeOwned;

use super::query::Source;
use super::row_decoding::untyped_shape;
use super::selection::{Chosen, Selection};
use super::{Answer, Answers, Query, Row, stored, version};

impl<T: Row> Query<T> {
    /// Returns only these fields of each row: `select(|u| (u.id, u.age))`. A broker sends only these fields. They are decoded as the
    /// requested type, such as `Vec<(String, u32)>`; use an `Option` for a field that can be missing.
    pub fn select<O, S>(self, fields: impl FnOnce(&T::Handles<T>) -> S) -> Answers<O>
    where
        O: DeserializeOwned + Send + 'static,
        S: Selection<T>,
    {
        let selection = fields(&T::handles(&[])).chosen();
        // A transaction needs whole rows, so the projection is pushed down only outside of one.
        let paths = selection.columns.iter().map(|column| column.field.clone());
        let paths = paths.chain(version::version_column::<T>().map(|column| column.field));
        let select = matches!(self.source, Source::Table(_)).then(|| Select(paths.collect()));
        let query = self.clone();
        let shape = Projection::<T, O> {
            stored: untyped_shape::<T>(),
            selection,
            select: select.clone(),
            types: PhantomData,
        };
        Answers {
            explain: Box::pin(async move {
                let plan = query.explain().await?;
                Ok(select.map(|select| select.explain(&plan)).unwrap_or(plan))
            }),
            run: Box::new(move |is_page| Box::pin(self.fetch(shape, is_page))),
        }
    }

    /// Returns a uniform random sample of `rows` rows (at most 10,000), or all rows if there are no more than that.
    pub fn sample(self, rows: usize) -> Answer<Vec<T>> {
        Answer {
            explain: self.explain_unordered(Sample::explain(rows)),
            run: Box::pin(async move {
                let find = self.find?;
                let mut sample = Sample::new(rows, RandomState::new().hash_one(()))?;
                let sampled = match &self.source {
                    Source::Table(table) => table.sample(&find, untyped_shape::<T>(), rows).await?,
                    Source::Transaction(tx) => {
                        let found = tx.page(&find, untyped_shape::<T>()).await?.rows;
                        found.iter().try_for_each(|row| sample.add(row))?;
                        sample.into_rows()
                    }
                };
                stored::decode_results(&find, sampled)
            }),
        }
    }
}

/// The [`Shape`] that decodes the selected fields of a `T` as an `O`.
struct Projection<T, O> {
    stored: AsStored,
    selection: Chosen,
    select: Option<Select>,
    types: PhantomData<fn(&T) -> O>,
}

impl<T: Row, O: DeserializeOwned> Shape for Projection<T, O> {
    type Row = O;

    fn json<'v>(&self, key: &[u8], value: &'v [u8]) -> Result<Option<Cow<'v, [u8]>>> {
        self.stored.json(key, value)
    }

    fn read(&self, row: KvRow) -> Result<O> {
        let fields = RawFields::of(&row.value).map_err(|error| stored::decode_error(&row.key, error))?;
        version::check_current::<T>(&row.key, &fields)?;
        let read = |missing_list: &'static str| {
            let columns = self.selection.columns.iter().zip(&self.selection.are_lists);
            let values = columns.map(|(column, is_list)| match fields.at(&column.field) {
                Some(value) => Cow::Borrowed(value.get()),
                None if *is_list => Cow::Borrowed(missing_list),
                None => Cow::Owned(column.missing.to_json_text()),
            });
            self.selection.decode(&values.collect::<Vec<_>>())
        };
        // A missing list decodes as `None` if the type allows it, and otherwise as empty.
        let read = read("null").or_else(|_| read("[]"));
        read.map_err(|reason| stored::decode_error(&row.key, reason))
    }

    fn whole_order(&self, order: &[Order]) -> Vec<Order> {
        self.stored.whole_order(order)
    }

    fn select(&self) -> Option<&Select> {
        self.select.as_ref()
    }
}
