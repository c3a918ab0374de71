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
use hyper::Method;
use json::{
    BatchResponse, CommitBody, Defined, Dropped, GetResponse, Read, TableBody, Write, WriteResult, read, unreadable,
};
use pool::{GivenTo, HttpRequest};
pub(crate) use rows::Rows;
pub(crate) use search::Matches;
pub(crate) use watch::Watch;

/// The most rows of one request, and about the most bytes.
const MAX_ROWS: usize = 1_000;
const MAX_BYTES: usize = 4 << 20;

/// The rows of one topic.
#[derive(Clone, Debug)]
pub(crate) struct Table {
    client: Arc<Client>,
    topic: Arc<str>,
    values: Values,
    keys: Arc<str>,
    indexes: Arc<str>,
    /// Which topic has had them from here.
    given: Arc<GivenTo>,
    reading: model::Reading,
}

impl Table {
    pub(crate) fn new(client: &Arc<Client>, topic: &str, values: Values, keys: &KeyFormat, indexes: &[Index]) -> Self {
        let indexes = Index::text(indexes);
        Table {
            given: client.given.of(topic, &indexes),
            client: client.clone(),
            topic: topic.into(),
            values,
            keys: keys.to_string().into(),
            indexes: indexes.into(),
            reading: model::Reading::Newest,
        }
    }

    /// The same for who only reads, and means this state of it. He gives the topic no indexes: that would need a leader.
    pub(crate) fn reading(mut self, reading: model::Reading) -> Self {
        (self.reading, self.indexes, self.given) = (reading, "".into(), Arc::default());
        self
    }

    pub(crate) fn name(&self) -> &str {
        &self.topic
    }

    /// What the keys are where the table is made by this.
    fn key_format(&self) -> Result<KeyFormat> {
        self.keys.parse()
    }

    fn path(&self) -> String {
        format!("/kv/{}", percent_encode(self.topic.as_bytes(), NON_ALPHANUMERIC))
    }

    /// The request, with what the table is where it is made by this.
    fn question(&self, asked: TableBody<'_>) -> Result<HttpRequest> {
        let asked = TableBody {
            values: self.values.to_string(),
            keys: &self.keys,
            indexes: &self.indexes,
            given: self.given.id(),
            follower: self.reading == model::Reading::Follower,
            as_of: match self.reading {
                model::Reading::AsOf(as_of) => Some(as_of.to_string()),
                model::Reading::Newest | model::Reading::Follower => None,
            },
            ..asked
        };
        let body = serde_json::to_vec(&asked).map_err(|error| Error::invalid(error.to_string()))?;
        Ok(HttpRequest {
            method: Method::POST,
            path: self.path(),
            body: body.into(),
            only_reads: asked.writes.is_none() && asked.settings.is_none() && asked.drop_index.is_none(),
            given: Some(self.given.clone()),
            id: None,
        })
    }

    /// `None` where there is no such table.
    async fn ask(&self, asked: TableBody<'_>) -> Result<Option<Bytes>> {
        self.client.post(self.question(asked)?).await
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
            let asked = TableBody {
                get: Some(rest.iter().take(MAX_ROWS).map(|key| (*key).into()).collect()),
                written,
                ..TableBody::default()
            };
            let text = self.ask(asked).await?.ok_or_else(|| unreadable("no rows"))?;
            // Where they are large there are fewer than were asked for.
            let got: GetResponse<'_> = read(&text)?;
            if got.rows.is_empty() || got.rows.len() > rest.len() {
                return Err(unreadable("wrong number of rows"));
            }
            for row in &got.rows {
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
        let entry = |row: &JsonRow<'_>| {
            let KvRow {
                key,
                value,
                revision,
                expires,
            } = row.row()?;
            let written = row.written().unwrap_or(std::time::UNIX_EPOCH);
            Ok(Entry {
                key,
                value,
                revision,
                written,
                expires,
            })
        };
        Ok(self.fetch(&[key], true, entry).await?.pop().flatten())
    }

    async fn write_many(&self, writes: Vec<Write<'_>>) -> Result<Vec<Result<WriteResult>>> {
        let count = writes.len();
        let asked = TableBody {
            writes: Some(writes),
            ..TableBody::default()
        };
        let text = self.client.write(self.question(asked)?).await?;
        let text = text.ok_or_else(|| unreadable("no results"))?;
        let results: Vec<_> = read::<BatchResponse>(&text)?.results().collect();
        match results.len() == count {
            true => Ok(results),
            false => Err(unreadable("wrong number of results")),
        }
    }

    async fn write(&self, write: Write<'_>) -> Result<WriteResult> {
        let mut results = self.write_many(vec![write]).await?;
        results.pop().unwrap_or_else(|| Err(unreadable("no result")))
    }

    pub(crate) async fn put_until(
        &self,
        key: &[u8],
        value: Bytes,
        only_if: Precondition,
        end: End,
    ) -> Result<Revision> {
        let write = Write::put(key, &value, self.values)?.only_if(only_if).until(end);
        self.write(write).await?.0.ok_or_else(|| unreadable("no revision"))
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
                revisions.push(done?.0.ok_or_else(|| unreadable("no revision"))?);
            }
        }
        Ok(revisions)
    }

    /// `change` runs here; again if somebody else has written the row meanwhile.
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
        match self.write(Write::touch(key).until(end)).await {
            Ok(_) => Ok(true),
            Err(Error::NotFound { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn increment(&self, key: &[u8], by: i64) -> Result<i64> {
        let (_, sum) = self.write(Write::add(key, by)).await?;
        sum.ok_or_else(|| unreadable("no sum"))
    }

    pub(crate) async fn delete(&self, key: &[u8], only_if: Precondition) -> Result<bool> {
        let (revision, _) = self.write(Write::delete(key).only_if(only_if)).await?;
        Ok(revision.is_some())
    }

    /// Gives the topic other settings.
    pub(crate) async fn alter(&self, settings: &[(&str, &str)]) -> Result<()> {
        let asked = TableBody {
            settings: Some(settings.iter().copied().collect()),
            ..TableBody::default()
        };
        self.ask(asked).await?.map(drop).ok_or_else(|| self.no_topic())
    }

    /// The indexes that the topic has.
    pub(crate) async fn known_indexes(&self) -> Result<Vec<Index>> {
        self.search_stats().await
    }

    /// Takes an index away; whether the topic had it.
    pub(crate) async fn drop_index(&self, index: &Index) -> Result<bool> {
        let asked = TableBody {
            drop_index: Some(index.to_string()),
            ..TableBody::default()
        };
        let text = self.ask(asked).await?.ok_or_else(|| self.no_topic())?;
        Ok(read::<Dropped>(&text)?.dropped)
    }

    pub(super) fn no_topic(&self) -> Error {
        Error::invalid(format!("table '{}' does not exist", self.topic))
    }

    /// Tells what the table's values are, and makes it if it does not exist.
    async fn define(&self) -> Result<Values> {
        // Its type's indexes may still have to be given.
        let is_given = self.indexes.is_empty() || self.given.id().is_some();
        if let Some(values) = self.client.known(&self.topic).filter(|_| is_given) {
            return Ok(values);
        }
        let text = self.ask(TableBody::default()).await?;
        let defined: Defined = read(&text.ok_or_else(|| unreadable("no table"))?)?;
        let values = defined.values.parse()?;
        self.client.remember(&self.topic, values);
        Ok(values)
    }

    /// Does all that is said of several tables of one server, or nothing.
    pub(crate) async fn commit_all(commits: Vec<(Table, Commit)>) -> Result<()> {
        let mut together = CommitBody::default();
        let Some((Table { client, .. }, _)) = commits.first() else {
            return Ok(());
        };
        for (table, commit) in &commits {
            let topic = table.name();
            together.reads.extend(commit.reads.iter().map(|(key, revision)| Read {
                topic,
                key: key[..].into(),
                revision: revision.map(|revision| revision.to_string()),
            }));
            for searched in &commit.searches {
                together.searches.push(search::rested_on(topic, searched)?);
            }
            // One that is made by this has to have the right values.
            let values = match commit.writes.iter().any(|write| write.value.is_some()) {
                true => table.define().await?,
                false => table.values,
            };
            for row in &commit.writes {
                let write = match &row.value {
                    Some(value) => Write::put_together(&row.key, value, values)?,
                    None => Write::delete(&row.key),
                };
                together
                    .writes
                    .push(write.in_topic(topic).only_if(row.only_if).until(row.end));
            }
        }
        if together.reads.is_empty() && together.writes.is_empty() && together.searches.is_empty() {
            return Ok(());
        }
        let body = serde_json::to_vec(&together).map_err(|error| Error::invalid(error.to_string()))?;
        let only_reads = together.writes.is_empty();
        let question = HttpRequest {
            method: Method::POST,
            path: "/kv".to_owned(),
            body: body.into(),
            only_reads,
            given: None,
            id: None,
        };
        let done = match only_reads {
            true => client.post(question).await,
            false => client.write(question).await,
        };
        if matches!(done, Err(Error::Invalid { .. })) {
            // A table may have been deleted, and made anew with other values.
            client.forget();
        }
        done.map(drop)
    }
}
