//! The operations that collections, queries, watches and transactions need from a table, dispatched to the embedded or the remote
//! backend.

use bytes::Bytes;
use model::{
    AsStored, Change, Commit, End, Entry, Find, From, Index, KvRow, Matcher, Page, Precondition, Result, Revision,
    Seen, Shape, Summary, WatchPlace,
};

#[cfg(feature = "embedded")]
use crate::embedded;
#[cfg(feature = "client")]
use crate::remote;

/// The rows of one topic.
#[derive(Clone, Debug)]
pub(crate) enum Table {
    /// In this process.
    #[cfg(feature = "embedded")]
    Embedded(embedded::Table),
    /// At a broker.
    #[cfg(feature = "client")]
    Remote(remote::Table),
}

/// Dispatches to a value's backend. With `=> in NAME` the result is wrapped in the same variant of `NAME`.
macro_rules! backend {
    ($of:ident, $value:expr, $backend:ident => $answer:expr) => {
        match $value {
            #[cfg(feature = "embedded")]
            $of::Embedded($backend) => $answer,
            #[cfg(feature = "client")]
            $of::Remote($backend) => $answer,
        }
    };
    ($value:expr, $backend:ident => in $into:ident $answer:expr) => {
        match $value {
            #[cfg(feature = "embedded")]
            Table::Embedded($backend) => $into::Embedded($answer),
            #[cfg(feature = "client")]
            Table::Remote($backend) => $into::Remote($answer),
        }
    };
}

impl Table {
    pub(crate) fn name(&self) -> &str {
        backend!(Table, self, table => table.name())
    }

    /// The same for who only reads, and means this state of it.
    pub(crate) fn reading(&self, reading: model::Reading) -> Table {
        backend!(self, table => in Table table.clone().reading(reading))
    }

    /// The place that a group of watchers has confirmed last.
    pub(crate) async fn confirmed(&self, group: &str) -> Result<Option<WatchPlace>> {
        backend!(Table, self, table => table.confirmed(group).await)
    }

    /// Has a place remembered for a group of watchers.
    pub(crate) async fn confirm(&self, group: &str, place: &WatchPlace) -> Result<()> {
        backend!(Table, self, table => table.confirm(group, place).await)
    }

    pub(crate) async fn has(&self, key: &[u8]) -> Result<bool> {
        backend!(Table, self, table => table.has(key).await)
    }

    pub(crate) async fn get(&self, key: &[u8]) -> Result<Option<KvRow>> {
        backend!(Table, self, table => table.get(key).await)
    }

    /// The rows of several keys, in their order.
    pub(crate) async fn get_many<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<KvRow>>> {
        backend!(Table, self, table => table.get_many(keys).await)
    }

    /// A row with the time of its writing.
    pub(crate) async fn entry(&self, key: &[u8]) -> Result<Option<Entry>> {
        backend!(Table, self, table => table.entry(key).await)
    }

    pub(crate) async fn len(&self) -> Result<u64> {
        backend!(Table, self, table => table.len().await)
    }

    pub(crate) async fn put(&self, key: &[u8], value: Bytes, only_if: Precondition, end: End) -> Result<Revision> {
        backend!(Table, self, table => table.put_until(key, value, only_if, end).await)
    }

    /// Writes many rows, each for itself.
    pub(crate) async fn put_many(&self, rows: impl IntoIterator<Item = (Bytes, Bytes)>) -> Result<Vec<Revision>> {
        backend!(Table, self, table => table.put_many(rows).await)
    }

    /// Changes a row that there is, and keeps its end. `change` runs again if somebody else writes it meanwhile.
    pub(crate) async fn update(&self, key: &[u8], change: impl FnMut(&KvRow) -> Result<Bytes>) -> Result<KvRow> {
        backend!(Table, self, table => table.update(key, change).await)
    }

    /// Writes a row that is still at this revision, and keeps its end.
    pub(crate) async fn replace(&self, key: &[u8], value: Bytes, revision: Revision) -> Result<Revision> {
        backend!(Table, self, table => table.replace(key, value, revision).await)
    }

    /// Lets a row end, or never end; whether there is one.
    pub(crate) async fn set_end(&self, key: &[u8], end: End) -> Result<bool> {
        backend!(Table, self, table => table.set_end(key, end).await)
    }

    pub(crate) async fn increment(&self, key: &[u8], by: i64) -> Result<i64> {
        backend!(Table, self, table => table.increment(key, by).await)
    }

    /// Deletes a row; whether there was one.
    pub(crate) async fn delete(&self, key: &[u8], only_if: Precondition) -> Result<bool> {
        backend!(Table, self, table => table.delete(key, only_if).await)
    }

    /// Does all that is said of several topics of one database, each named once, or nothing where something does not hold.
    pub(crate) async fn commit_all(commits: Vec<(Table, Commit)>) -> Result<()> {
        #[cfg(feature = "embedded")]
        let mut embedded = Vec::new();
        #[cfg(feature = "client")]
        let mut remote = Vec::new();
        for (table, commit) in commits {
            match table {
                #[cfg(feature = "embedded")]
                Table::Embedded(table) => embedded.push((table, commit)),
                #[cfg(feature = "client")]
                Table::Remote(table) => remote.push((table, commit)),
            }
        }
        // All are of one side.
        #[cfg(feature = "embedded")]
        if !embedded.is_empty() {
            let keep: Vec<_> = embedded.iter().map(|(table, _)| table.clone()).collect();
            let commits = embedded.into_iter().map(|(table, commit)| (table.topic(), commit));
            tables::commit_all(commits.collect(), keep).await?;
        }
        #[cfg(feature = "client")]
        if !remote.is_empty() {
            remote::Table::commit_all(remote).await?;
        }
        Ok(())
    }

    /// All rows, in no particular order.
    pub(crate) async fn scan(&self) -> Result<Rows> {
        Ok(backend!(self, table => in Rows table.scan().await?))
    }

    /// The rows whose keys begin with `prefix`, in their order.
    pub(crate) async fn walk(&self, prefix: &[u8]) -> Result<Rows> {
        Ok(backend!(self, table => in Rows table.walk(prefix).await?))
    }

    /// What a search finds. Without an order, and a place to begin behind, it comes in no particular one.
    pub(crate) async fn find<S: Shape>(&self, find: &Find, shape: S) -> Result<Vec<S::Row>> {
        backend!(Table, self, table => table.rows(find, shape).await)
    }

    /// The same in its order, by the keys if there is none, with the place where the next rows begin.
    pub(crate) async fn page<S: Shape>(&self, find: &Find, shape: S) -> Result<Page<S::Row>> {
        backend!(Table, self, table => table.page(find, shape).await)
    }

    /// The same with what the search has surely seen.
    pub(crate) async fn page_seen<S: Shape>(&self, find: &Find, shape: S) -> Result<(Page<S::Row>, Seen)> {
        backend!(Table, self, table => table.page_seen(find, shape).await)
    }

    /// How many rows a search finds.
    pub(crate) async fn count<S: Shape>(&self, find: &Find, shape: S) -> Result<u64> {
        backend!(Table, self, table => table.count(find, shape).await)
    }

    /// The groups of the rows that a search finds, as JSON.
    pub(crate) async fn summary(&self, find: &Find, shape: AsStored, summary: &Summary) -> Result<String> {
        backend!(Table, self, table => table.summary(find, shape, summary).await)
    }

    /// So many of the rows that a search finds, by chance.
    pub(crate) async fn sample(&self, find: &Find, shape: AsStored, wanted: usize) -> Result<Vec<KvRow>> {
        backend!(Table, self, table => table.sample(find, shape, wanted).await)
    }

    /// How a search runs.
    pub(crate) async fn explain(&self, find: &Find) -> Result<String> {
        backend!(Table, self, table => table.explain(find, find.has_order()).await)
    }

    /// The rows that meet the condition as they come, whatever order and limit say.
    pub(crate) async fn matches<'m, S: Shape>(&self, find: &Find, matcher: &'m Matcher<S>) -> Result<Matches<'m, S>> {
        Ok(backend!(self, table => in Matches table.matches(find, matcher).await?))
    }

    /// Gives the topic other settings.
    pub(crate) async fn alter(&self, settings: &[(&str, &str)]) -> Result<()> {
        backend!(Table, self, table => table.alter(settings).await)
    }

    /// The indexes that the topic has.
    pub(crate) async fn indexes(&self) -> Result<Vec<Index>> {
        backend!(Table, self, table => table.known_indexes().await)
    }

    /// Takes an index away; whether the topic had it.
    pub(crate) async fn drop_index(&self, index: &Index) -> Result<bool> {
        backend!(Table, self, table => table.drop_index(index).await)
    }

    /// Watches the rows whose keys begin with `prefix`. Those that `only` does not find may be told as deleted, or not at all.
    pub(crate) async fn watch(&self, from: &From, prefix: &[u8], only: Option<&Find>) -> Result<Watch> {
        Ok(backend!(self, table => in Watch table.watch(from, prefix, only).await?))
    }
}

/// Rows that are read one after the other.
pub(crate) enum Rows {
    #[cfg(feature = "embedded")]
    Embedded(embedded::Rows),
    #[cfg(feature = "client")]
    Remote(remote::Rows),
}

impl Iterator for Rows {
    type Item = Result<KvRow>;

    fn next(&mut self) -> Option<Self::Item> {
        backend!(Rows, self, rows => rows.next())
    }
}

/// Rows that meet a condition.
pub(crate) enum Matches<'m, S> {
    #[cfg(feature = "embedded")]
    Embedded(tables::Matches<&'m Matcher<S>>),
    #[cfg(feature = "client")]
    Remote(remote::Matches<&'m Matcher<S>>),
}

impl<S: Shape> Matches<'_, S> {
    pub(crate) async fn next(&mut self) -> Result<Option<KvRow>> {
        backend!(Matches, self, matches => matches.next().await)
    }

    /// Why a row was left out that does not have its shape, if one was.
    pub(crate) fn into_left_out(self) -> Option<model::Error> {
        backend!(Matches, self, matches => matches.into_left_out())
    }
}

/// What becomes of rows.
pub(crate) enum Watch {
    #[cfg(feature = "embedded")]
    Embedded(embedded::Watch),
    #[cfg(feature = "client")]
    Remote(remote::Watch),
}

impl Watch {
    /// Waits for the next change, or for a broker's word that there is none, which renews the place.
    pub(crate) async fn next(&mut self) -> Result<Option<Change>> {
        match self {
            #[cfg(feature = "embedded")]
            Watch::Embedded(watch) => watch.next().await.map(Some),
            #[cfg(feature = "client")]
            Watch::Remote(watch) => watch.told().await,
        }
    }

    /// The place behind the last change.
    pub(crate) fn place(&self) -> WatchPlace {
        backend!(Watch, self, watch => watch.place())
    }
}
