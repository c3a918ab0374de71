//! Queries that give some fields of each row, or some rows by chance.

use std::borrow::Cow;
use std::hash::{BuildHasher, RandomState};
use std::marker::PhantomData;

use model::{AsStored, KvRow, Order, RawFields, Result, Sample, Select, Shape};
use serde::de::DeserializeOwned;

use super::query::Source;
use super::row_decoding::as_stored;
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
        let chosen = fields(&T::handles(&[])).chosen();
        // A transaction rests on whole rows.
        let wanted = chosen.columns.iter().map(|column| column.field.clone());
        let wanted = wanted.chain(version::column::<T>().map(|column| column.field));
        let select = matches!(self.of, Source::Table(_)).then(|| Select(wanted.collect()));
        let query = self.clone();
        let shape = Selected::<T, O> {
            stored: as_stored::<T>(),
            chosen,
            select: select.clone(),
            types: PhantomData,
        };
        Answers {
            explain: Box::pin(async move {
                let search = query.explain().await?;
                Ok(select.map(|select| select.explain(&search)).unwrap_or(search))
            }),
            run: Box::new(move |is_page| Box::pin(self.fetch(shape, is_page))),
        }
    }

    /// Returns a uniform random sample of `rows` rows (at most 10,000), or all rows if there are no more than that.
    pub fn sample(self, rows: usize) -> Answer<Vec<T>> {
        Answer {
            explain: self.explain_set(Sample::explain(rows)),
            run: Box::pin(async move {
                let find = self.find?;
                let mut sample = Sample::new(rows, RandomState::new().hash_one(()))?;
                let drawn = match &self.of {
                    Source::Table(table) => table.sample(&find, as_stored::<T>(), rows).await?,
                    Source::In(within) => {
                        let found = within.page(&find, as_stored::<T>()).await?.rows;
                        found.iter().try_for_each(|row| sample.add(row))?;
                        sample.into_rows()
                    }
                };
                stored::read_found(&find, drawn)
            }),
        }
    }
}

/// Some fields of rows `T`, as an `O`.
struct Selected<T, O> {
    stored: AsStored,
    chosen: Chosen,
    select: Option<Select>,
    types: PhantomData<fn(&T) -> O>,
}

impl<T: Row, O: DeserializeOwned> Shape for Selected<T, O> {
    type Row = O;

    fn json<'v>(&self, key: &[u8], value: &'v [u8]) -> Result<Option<Cow<'v, [u8]>>> {
        self.stored.json(key, value)
    }

    fn read(&self, row: KvRow) -> Result<O> {
        let fields = RawFields::of(&row.value).map_err(|error| stored::unfit(&row.key, error))?;
        version::check_current::<T>(&row.key, &fields)?;
        let read = |missing_list: &'static str| {
            let columns = self.chosen.columns.iter().zip(&self.chosen.are_lists);
            let values = columns.map(|(column, is_list)| match fields.at(&column.field) {
                Some(value) => Cow::Borrowed(value.get()),
                None if *is_list => Cow::Borrowed(missing_list),
                None => Cow::Owned(serde_json::Value::from(&column.missing).to_string()),
            });
            self.chosen.read(&values.collect::<Vec<_>>())
        };
        // A list that a row lacks is empty, unless it is read as an `Option`.
        let read = read("null").or_else(|_| read("[]"));
        read.map_err(|reason| stored::unfit(&row.key, reason))
    }

    fn whole_order(&self, order: &[Order]) -> Vec<Order> {
        self.stored.whole_order(order)
    }

    fn select(&self) -> Option<&Select> {
        self.select.as_ref()
    }
}
