//! The operations that collections, queries, watches and transactions need from a table, dispatched to the embedded or the remote
//! backend.

use bytes::Bytes;
use model::columns::Columns;
use model::{
    AsStored, Change, Commit, End, Entry, Find, From, Index, KvRow, Matcher, Page, Precondition, QuerySnapshot, Result,
    Revision, Shape, Summary, WatchPlace,
};

#[cfg(feature = "embedded")]
use crate::embedded;
#[cfg(feature = "client")]
use crate::remote;

/// A handle to a table, either in this process or on a broker.
#[derive(Clone, Debug)]
pub(crate) enum Table {
    #[cfg(feature = "embedded")]
    Embedded(embedded::Table),
    #[cfg(feature = "client")]
    Remote(remote::Table),
}

/// Dispatches to a value's backend. With `=> in NAME` the result is wrapped in the same variant of `NAME`.
macro_rules! backend {
    ($of:ident, $value:expr, $backend:ident => $result:expr) => {
        match $value {
            #[cfg(feature = "embedded")]
            $of::Embedded($backend) => $result,
            #[cfg(feature = "client")]
            $of::Remote($backend) => $result,
        }
    };
    ($value:expr, $backend:ident => in $into:ident $result:expr) => {
        match $value {
            #[cfg(feature = "embedded")]
            Table::Embedded($backend) => $into::Embedded($result),
            #[cfg(feature = "client")]
            Table::Remote($backend) => $into::Remote($result),
        }
    };
}

impl Table {
    pub(crate) fn name(&self) -> &str {
        backend!(Table, self, table => table.name())
    }

    /// Returns a handle for reads in this read mode.
    pub(crate) fn with_read_mode(&self, reading: model::Reading) -> Table {
        backend!(self, table => in Table table.clone().with_read_mode(reading))
    }

    /// The last position that a watcher group committed.
    pub(crate) async fn committed_position(&self, group: &str) -> Result<Option<WatchPlace>> {
        backend!(Table, self, table => table.committed_position(group).await)
    }

    /// Commits a watcher group's position.
    pub(crate) async fn commit_position(&self, group: &str, position: &WatchPlace) -> Result<()> {
        backend!(Table, self, table => table.commit_position(group, position).await)
    }

    pub(crate) async fn contains(&self, key: &[u8]) -> Result<bool> {
        backend!(Table, self, table => table.has(key).await)
    }

    pub(crate) async fn get(&self, key: &[u8]) -> Result<Option<KvRow>> {
        backend!(Table, self, table => table.get(key).await)
    }

    /// Returns the rows in the order of `keys`.
    pub(crate) async fn get_many<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<KvRow>>> {
        backend!(Table, self, table => table.get_many(keys).await)
    }

    /// Returns a row with its write timestamp.
    pub(crate) async fn entry(&self, key: &[u8]) -> Result<Option<Entry>> {
        backend!(Table, self, table => table.entry(key).await)
    }

    pub(crate) async fn len(&self) -> Result<u64> {
        backend!(Table, self, table => table.len().await)
    }

    pub(crate) async fn put(&self, key: &[u8], value: Bytes, only_if: Precondition, end: End) -> Result<Revision> {
        backend!(Table, self, table => table.put_until(key, value, only_if, end).await)
    }

    /// Writes the rows independently, not atomically.
    pub(crate) async fn put_many(&self, rows: impl IntoIterator<Item = (Bytes, Bytes)>) -> Result<Vec<Revision>> {
        backend!(Table, self, table => table.put_many(rows).await)
    }

    /// Updates an existing row and keeps its expiry. `change` runs again after a concurrent write.
    pub(crate) async fn update(&self, key: &[u8], change: impl FnMut(&KvRow) -> Result<Bytes>) -> Result<KvRow> {
        backend!(Table, self, table => table.update(key, change).await)
    }

    /// Compare-and-set on the revision. Keeps the row's expiry.
    pub(crate) async fn replace(&self, key: &[u8], value: Bytes, revision: Revision) -> Result<Revision> {
        backend!(Table, self, table => table.replace(key, value, revision).await)
    }

    /// Sets or clears a row's expiry. Returns whether the row exists.
    pub(crate) async fn set_expiry(&self, key: &[u8], end: End) -> Result<bool> {
        backend!(Table, self, table => table.set_end(key, end).await)
    }

    pub(crate) async fn increment(&self, key: &[u8], by: i64) -> Result<i64> {
        backend!(Table, self, table => table.increment(key, by).await)
    }

    /// Returns whether the row existed.
    pub(crate) async fn delete(&self, key: &[u8], only_if: Precondition) -> Result<bool> {
        backend!(Table, self, table => table.delete(key, only_if).await)
    }

    /// Commits atomically across tables of one database. Each table may appear only once.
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
        // All tables have the same backend, so at most one list is non-empty.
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

    /// The rows whose keys start with `prefix`, in key order.
    pub(crate) async fn scan_prefix(&self, prefix: &[u8]) -> Result<Rows> {
        Ok(backend!(self, table => in Rows table.scan_prefix(prefix).await?))
    }

    /// Runs a query. Without a sort order or cursor, the order of the rows is unspecified.
    pub(crate) async fn find<S: Shape>(&self, find: &Find, shape: S) -> Result<Vec<S::Row>> {
        backend!(Table, self, table => table.rows(find, shape).await)
    }

    /// Returns one page of a query and the next cursor. Without a sort order, rows are sorted by key.
    pub(crate) async fn page<S: Shape>(&self, find: &Find, shape: S) -> Result<Page<S::Row>> {
        backend!(Table, self, table => table.page(find, shape).await)
    }

    /// Like `page`, and also returns the offsets up to which the query is guaranteed to have read.
    pub(crate) async fn page_with_snapshot<S: Shape>(
        &self,
        find: &Find,
        shape: S,
    ) -> Result<(Page<S::Row>, QuerySnapshot)> {
        backend!(Table, self, table => table.page_seen(find, shape).await)
    }

    pub(crate) async fn count<S: Shape>(&self, find: &Find, shape: S) -> Result<u64> {
        backend!(Table, self, table => table.count(find, shape).await)
    }

    /// Aggregates the matching rows, and returns the groups as JSON.
    pub(crate) async fn aggregate(&self, find: &Find, shape: AsStored, summary: &Summary) -> Result<String> {
        backend!(Table, self, table => table.summary(find, shape, summary).await)
    }

    /// Returns a random sample of the matching rows.
    pub(crate) async fn sample(&self, find: &Find, shape: AsStored, size: usize) -> Result<Vec<KvRow>> {
        backend!(Table, self, table => table.sample(find, shape, size).await)
    }

    /// Returns the query plan.
    pub(crate) async fn explain(&self, find: &Find) -> Result<String> {
        backend!(Table, self, table => table.explain(find, find.has_order()).await)
    }

    /// Streams the matching rows, ignoring the query's order and limit.
    pub(crate) async fn matches<'m, S: Shape>(&self, find: &Find, matcher: &'m Matcher<S>) -> Result<Matches<'m, S>> {
        Ok(backend!(self, table => in Matches table.matches(find, matcher).await?))
    }

    /// Changes the topic's settings.
    pub(crate) async fn alter(&self, settings: &[(&str, &str)]) -> Result<()> {
        backend!(Table, self, table => table.alter(settings).await)
    }

    pub(crate) async fn indexes(&self) -> Result<Vec<Index>> {
        backend!(Table, self, table => table.known_indexes().await)
    }

    /// The declared columns. On a remote table this takes a request.
    pub(crate) async fn columns(&self) -> Result<std::sync::Arc<Columns>> {
        backend!(Table, self, table => table.known_columns().await)
    }

    /// Binds a query to the declared columns, so that this process evaluates it as the table does.
    pub(crate) async fn typed(&self, find: Find) -> Result<Find> {
        if find.order.is_empty() && find.condition.fields().is_empty() {
            return Ok(find);
        }
        Ok(find.typed(&*self.columns().await?))
    }

    /// Returns whether the index existed.
    pub(crate) async fn drop_index(&self, index: &Index) -> Result<bool> {
        backend!(Table, self, table => table.drop_index(index).await)
    }

    /// Watches keys that start with `prefix`. Rows that do not match `filter` may be reported as deleted, or omitted.
    pub(crate) async fn watch(
        &self,
        from: &From,
        prefix: &[u8],
        filter: Option<&Find>,
        skip_invalid: bool,
    ) -> Result<Watch> {
        Ok(backend!(self, table => in Watch table.watch(from, prefix, filter, skip_invalid).await?))
    }
}

/// An iterator over scanned rows.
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

/// A stream of the rows that match a condition.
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

    /// The decoding error of a skipped row, if any row was skipped.
    pub(crate) fn into_decode_error(self) -> Option<model::Error> {
        backend!(Matches, self, matches => matches.into_left_out())
    }
}

/// A stream of a table's changes.
pub(crate) enum Watch {
    #[cfg(feature = "embedded")]
    Embedded(embedded::Watch),
    #[cfg(feature = "client")]
    Remote(remote::Watch),
}

impl Watch {
    /// Waits for the next change. Returns `None` for a broker's heartbeat, which only refreshes the position.
    pub(crate) async fn next(&mut self) -> Result<Option<Change>> {
        backend!(Watch, self, watch => watch.next_event().await)
    }

    /// The position after the last change.
    pub(crate) fn position(&self) -> WatchPlace {
        backend!(Watch, self, watch => watch.position())
    }
}
