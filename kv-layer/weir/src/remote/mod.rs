//! The client of a broker's HTTP API.
//!
//! [`pool`] has the connections, [`client`] the thread that drives them, and [`json`](mod@json) the request and response bodies.

mod address;
mod aggregate;
mod client;
mod json;
mod pool;
mod retry;
mod rows;
mod search;
mod watch;
mod watch_group;

use std::sync::Arc;

use bytes::Bytes;
use model::{Commit, End, Entry, Error, Index, JsonRow, KeyFormat, KvRow, Precondition, Result, Revision, Values};
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};

pub(crate) use client::Client;
use json::{
    BatchResponse, CommitBody, CreateResponse, DropIndexResponse, GetResponse, Read, TableBody, Write, WriteResult,
    bad_response, parse,
};
use pool::{HttpRequest, IndexedTopicId};
pub(crate) use rows::Rows;
pub(crate) use search::Matches;
pub(crate) use watch::Watch;

/// Limits per request. The byte limit is approximate.
const MAX_ROWS: usize = 1_000;
const MAX_BYTES: usize = 4 << 20;

/// A table on a broker.
#[derive(Clone, Debug)]
pub(crate) struct Table {
    client: Arc<Client>,
    topic: Arc<str>,
    values: Values,
    keys: Arc<str>,
    indexes: Arc<str>,
    /// The topic on which this client has already created `indexes`.
    indexed_topic: Arc<IndexedTopicId>,
    read_mode: model::Reading,
}

impl Table {
    pub(crate) fn new(client: &Arc<Client>, topic: &str, values: Values, keys: &KeyFormat, indexes: &[Index]) -> Self {
        let indexes = Index::text(indexes);
        Table {
            indexed_topic: client.declared_indexes.entry(topic, &indexes),
            client: client.clone(),
            topic: topic.into(),
            values,
            keys: keys.to_string().into(),
            indexes: indexes.into(),
            read_mode: model::Reading::Newest,
        }
    }

    /// Returns a handle for reads in this read mode. It declares no indexes, because creating them needs a leader.
    pub(crate) fn with_read_mode(mut self, reading: model::Reading) -> Self {
        (self.read_mode, self.indexes, self.indexed_topic) = (reading, "".into(), Arc::default());
        self
    }

    pub(crate) fn name(&self) -> &str {
        &self.topic
    }

    fn path(&self) -> String {
        format!("/kv/{}", percent_encode(self.topic.as_bytes(), NON_ALPHANUMERIC))
    }

    /// Builds a request, adding the table's definition in case the request creates the table.
    fn request(&self, params: TableBody<'_>) -> Result<HttpRequest> {
        let params = TableBody {
            values: self.values.to_string(),
            keys: &self.keys,
            indexes: &self.indexes,
            given: self.indexed_topic.id(),
            follower: self.read_mode == model::Reading::Follower,
            as_of: match self.read_mode {
                model::Reading::AsOf(as_of) => Some(as_of.to_string()),
                model::Reading::Newest | model::Reading::Follower => None,
            },
            ..params
        };
        let read_only = params.writes.is_none() && params.settings.is_none() && params.drop_index.is_none();
        let mut request = HttpRequest::post(self.path(), &params, read_only)?;
        request.indexed_topic = Some(self.indexed_topic.clone());
        Ok(request)
    }

    /// Returns `None` if the table does not exist.
    async fn post(&self, body: TableBody<'_>) -> Result<Option<Bytes>> {
        self.client.post(self.request(body)?).await
    }

    /// Reads rows by key; with `written`, the response also has the time of each write.
    async fn fetch<T>(
        &self,
        keys: &[&[u8]],
        written: bool,
        decode: fn(&JsonRow<'_>) -> Result<T>,
    ) -> Result<Vec<Option<T>>> {
        let mut rows = Vec::with_capacity(keys.len());
        while rows.len() < keys.len() {
            let rest = &keys[rows.len()..];
            let body = TableBody {
                get: Some(rest.iter().take(MAX_ROWS).map(|key| (*key).into()).collect()),
                written,
                ..TableBody::default()
            };
            let text = self.post(body).await?.ok_or_else(|| bad_response("no rows"))?;
            // If the rows are large, the broker returns fewer than requested.
            let response: GetResponse<'_> = parse(&text)?;
            if response.rows.is_empty() || response.rows.len() > rest.len() {
                return Err(bad_response("wrong number of rows"));
            }
            for row in &response.rows {
                rows.push(row.as_ref().map(decode).transpose()?);
            }
        }
        Ok(rows)
    }

    pub(crate) async fn has(&self, key: &[u8]) -> Result<bool> {
        Ok(self.get(key).await?.is_some())
    }

    pub(crate) async fn get(&self, key: &[u8]) -> Result<Option<KvRow>> {
        Ok(self.get_many([key]).await?.pop().flatten())
    }

    pub(crate) async fn get_many<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<KvRow>>> {
        let keys: Vec<_> = keys.into_iter().collect();
        let keys: Vec<_> = keys.iter().map(AsRef::as_ref).collect();
        self.fetch(&keys, false, |row| row.row()).await
    }

    pub(crate) async fn entry(&self, key: &[u8]) -> Result<Option<Entry>> {
        let entry = |json: &JsonRow<'_>| {
            let row = json.row()?;
            Ok(Entry {
                key: row.key,
                value: row.value,
                revision: row.revision,
                written: json.written().unwrap_or(std::time::UNIX_EPOCH),
                expires: row.expires,
            })
        };
        Ok(self.fetch(&[key], true, entry).await?.pop().flatten())
    }

    async fn write_many(&self, writes: Vec<Write<'_>>) -> Result<Vec<Result<WriteResult>>> {
        let count = writes.len();
        let body = TableBody {
            writes: Some(writes),
            ..TableBody::default()
        };
        let text = self.client.write(self.request(body)?).await?;
        let text = text.ok_or_else(|| bad_response("no results"))?;
        let results: Vec<_> = parse::<BatchResponse>(&text)?.results().collect();
        match results.len() == count {
            true => Ok(results),
            false => Err(bad_response("wrong number of results")),
        }
    }

    async fn write(&self, write: Write<'_>) -> Result<WriteResult> {
        let mut results = self.write_many(vec![write]).await?;
        results.pop().unwrap_or_else(|| Err(bad_response("no result")))
    }

    pub(crate) async fn put_until(
        &self,
        key: &[u8],
        value: Bytes,
        only_if: Precondition,
        end: End,
    ) -> Result<Revision> {
        let write = Write::put(key, &value, self.values)?.only_if(only_if).expiry(end);
        self.write(write).await?.0.ok_or_else(|| bad_response("no revision"))
    }

    pub(crate) async fn put_many(&self, rows: impl IntoIterator<Item = (Bytes, Bytes)>) -> Result<Vec<Revision>> {
        let rows: Vec<_> = rows.into_iter().collect();
        let mut revisions = Vec::with_capacity(rows.len());
        while revisions.len() < rows.len() {
            let (mut writes, mut bytes) = (Vec::new(), 0);
            for (key, value) in rows[revisions.len()..].iter().take(MAX_ROWS) {
                bytes += key.len() + value.len();
                if bytes > MAX_BYTES && !writes.is_empty() {
                    break;
                }
                writes.push(Write::put(key, value, self.values)?);
            }
            for done in self.write_many(writes).await? {
                revisions.push(done?.0.ok_or_else(|| bad_response("no revision"))?);
            }
        }
        Ok(revisions)
    }

    /// Runs `change` on the client, and again after each conflicting write.
    pub(crate) async fn update(&self, key: &[u8], mut change: impl FnMut(&KvRow) -> Result<Bytes>) -> Result<KvRow> {
        loop {
            let row = self.get(key).await?.ok_or_else(|| Error::NotFound {
                key: String::from_utf8_lossy(key).into_owned(),
            })?;
            let value = change(&row)?;
            let only_if = Precondition::At(row.revision);
            match self.put_until(key, value.clone(), only_if, End::of(&row)).await {
                Ok(revision) => return Ok(KvRow { value, revision, ..row }),
                Err(Error::Conflict { .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }

    pub(crate) async fn replace(&self, key: &[u8], value: Bytes, revision: Revision) -> Result<Revision> {
        let (row, only_if) = (self.get(key).await?, Precondition::At(revision));
        only_if.check(key, row.as_ref().map(|row| row.revision))?;
        let end = row.as_ref().map_or(End::Never, End::of);
        self.put_until(key, value, only_if, end).await
    }

    pub(crate) async fn set_end(&self, key: &[u8], end: End) -> Result<bool> {
        match self.write(Write::touch(key).expiry(end)).await {
            Ok(_) => Ok(true),
            Err(Error::NotFound { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn increment(&self, key: &[u8], by: i64) -> Result<i64> {
        let (_, sum) = self.write(Write::add(key, by)).await?;
        sum.ok_or_else(|| bad_response("no sum"))
    }

    pub(crate) async fn delete(&self, key: &[u8], only_if: Precondition) -> Result<bool> {
        let (revision, _) = self.write(Write::delete(key).only_if(only_if)).await?;
        Ok(revision.is_some())
    }

    pub(crate) async fn alter(&self, settings: &[(&str, &str)]) -> Result<()> {
        let body = TableBody {
            settings: Some(settings.iter().copied().collect()),
            ..TableBody::default()
        };
        self.post(body).await?.map(drop).ok_or_else(|| self.table_not_found())
    }

    /// Returns whether the index existed.
    pub(crate) async fn drop_index(&self, index: &Index) -> Result<bool> {
        let body = TableBody {
            drop_index: Some(index.to_string()),
            ..TableBody::default()
        };
        let text = self.post(body).await?.ok_or_else(|| self.table_not_found())?;
        Ok(parse::<DropIndexResponse>(&text)?.dropped)
    }

    pub(super) fn table_not_found(&self) -> Error {
        Error::invalid(format!("table '{}' does not exist", self.topic))
    }

    /// Creates the table if needed, and returns its value format.
    async fn ensure_table(&self) -> Result<Values> {
        // Bypass the cache until the row type's indexes have been created.
        let has_indexes = self.indexes.is_empty() || self.indexed_topic.id().is_some();
        if let Some(values) = self.client.cached_format(&self.topic).filter(|_| has_indexes) {
            return Ok(values);
        }
        let text = self.post(TableBody::default()).await?;
        let defined: CreateResponse = parse(&text.ok_or_else(|| bad_response("no table"))?)?;
        let values = defined.values.parse()?;
        self.client.cache_format(&self.topic, values);
        Ok(values)
    }

    /// Commits atomically across tables of one cluster.
    pub(crate) async fn commit_all(commits: Vec<(Table, Commit)>) -> Result<()> {
        let mut tx = CommitBody::default();
        let Some((Table { client, .. }, _)) = commits.first() else {
            return Ok(());
        };
        for (table, commit) in &commits {
            let topic = table.name();
            tx.reads.extend(commit.reads.iter().map(|(key, revision)| Read {
                topic,
                key: key[..].into(),
                revision: revision.map(|revision| revision.to_string()),
            }));
            for query in &commit.searches {
                tx.searches.push(search::encode_predicate_read(topic, query)?);
            }
            // Create any missing table first, so that it gets the right value format.
            let values = match commit.writes.iter().any(|write| write.value.is_some()) {
                true => table.ensure_table().await?,
                false => table.values,
            };
            for row in &commit.writes {
                let write = match &row.value {
                    Some(value) => Write::put_in_commit(&row.key, value, values)?,
                    None => Write::delete(&row.key),
                };
                tx.writes
                    .push(write.in_topic(topic).only_if(row.only_if).expiry(row.end));
            }
        }
        if tx.reads.is_empty() && tx.writes.is_empty() && tx.searches.is_empty() {
            return Ok(());
        }
        let read_only = tx.writes.is_empty();
        let request = HttpRequest::post("/kv".to_owned(), &tx, read_only)?;
        let result = match read_only {
            true => client.post(request).await,
            false => client.write(request).await,
        };
        if matches!(result, Err(Error::Invalid { .. })) {
            // A table may have been recreated with a different value format.
            client.clear_formats();
        }
        result.map(drop)
    }
}
