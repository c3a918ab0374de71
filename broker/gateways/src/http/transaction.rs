//! Transactions: `POST /kv` writes several rows, of one table or of many, or none.

use std::collections::BTreeSet;
use std::time::Instant;

use axum::http::StatusCode;
use axum::response::Response;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use model::{Error, Result, Revision};
use serde::{Deserialize, Deserializer};
use serde_json::json;
use serde_json::value::RawValue;
use tables::{Commit, End, Precondition, RowWrite, Topic, Values};

use super::TIME_ALLOWED;
use super::answer::{self, Refusal};
use super::each::few;
use super::searched::{Search, revision};
use super::write::{self, Key};
use crate::rights::{Need, TO_CHANGE, TO_PUT};

/// The most bytes of a request. What is written in it can have 16 MiB.
pub(super) const MAX_BYTES: usize = 24 << 20;

/// What is to happen together.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Asked {
    #[serde(default)]
    reads: Vec<Read>,
    #[serde(default, deserialize_with = "few")]
    searches: Option<Vec<Search>>,
    #[serde(default)]
    writes: Vec<Write>,
}

/// A row that has to be as it was read.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Read {
    topic: String,
    key: Key,
    /// `null`: there was none. It has to be said.
    #[serde(deserialize_with = "said")]
    revision: Option<String>,
}

fn said<'de, D: Deserializer<'de>>(revision: D) -> Result<Option<String>, D::Error> {
    Option::deserialize(revision)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Write {
    topic: String,
    key: Key,
    put: Option<Box<RawValue>>,
    merge: Option<Box<RawValue>>,
    add: Option<i64>,
    #[serde(default)]
    delete: bool,
    only_if: Option<String>,
    ttl: Option<f64>,
    expires: Option<u64>,
}

/// What becomes of a row.
enum Change {
    Put(Bytes),
    Merge(Bytes),
    Add(i64),
    Delete,
}

impl Asked {
    pub(super) fn read(body: &[u8]) -> Result<Self> {
        serde_json::from_slice(body).map_err(|error| {
            Error::invalid(format!(
                "no transaction: {error}: it has \"reads\" with topic, key and revision, \"searches\" with topic, the words of a search and \
                 what it has \"seen\", and \"writes\" with topic, key and one of put, merge, add and delete"
            ))
        })
    }

    /// The rows that it is about, each with its table; a search has none.
    pub(super) fn rows(&self) -> impl Iterator<Item = (&str, Option<&[u8]>)> {
        let reads = self.reads.iter().map(|read| (&*read.topic, Some(read.key.as_bytes())));
        let writes = self
            .writes
            .iter()
            .map(|write| (&*write.topic, Some(write.key.as_bytes())));
        let searches = self.searches.iter().flatten().map(|search| (&*search.topic, None));
        reads.chain(writes).chain(searches)
    }

    /// One of its tables, limited to the keys that it uses there.
    pub(super) fn scoped(&self, topic: Topic) -> Topic {
        let rows = self.rows().filter(|(name, _)| *name == topic.name());
        match rows
            .map(|(_, key)| key.map(Bytes::copy_from_slice))
            .collect::<Option<Vec<_>>>()
        {
            Some(keys) => topic.for_keys(keys),
            None => topic,
        }
    }

    /// Those that it writes, in their order.
    pub(super) fn written(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.writes.iter().map(|write| (&*write.topic, write.key.as_bytes()))
    }

    /// What it needs of each table.
    pub(super) fn needs(&self) -> impl Iterator<Item = (&str, Need)> {
        let searched = self.searches.iter().flatten().map(|search| &*search.topic);
        let read = self.reads.iter().map(|read| &*read.topic).chain(searched);
        let written = self.writes.iter().flat_map(|write| {
            let is_blind = write.merge.is_none() && write.add.is_none() && write.only_if.is_none();
            let needs = if is_blind { TO_PUT } else { TO_CHANGE };
            needs.iter().map(|need| (&*write.topic, *need))
        });
        read.map(|topic| (topic, Need::Read)).chain(written)
    }

    /// The tables that it is over.
    pub(super) fn topics(&self) -> Result<BTreeSet<String>> {
        let reads = self.reads.iter().map(|read| &read.topic);
        let topics: BTreeSet<_> = reads
            .chain(self.searches.iter().flatten().map(|search| &search.topic))
            .chain(self.writes.iter().map(|write| &write.topic))
            .cloned()
            .collect();
        match topics.is_empty() {
            true => Err(Error::invalid("a transaction without rows")),
            false => Ok(topics),
        }
    }
}

/// A row that is written, as it was asked for.
struct Planned {
    /// The place of its table.
    table: usize,
    key: Bytes,
    change: Change,
    only_if: Precondition,
    end: Option<End>,
}

/// Does it. `topics`: those that it names, in the order of their names.
pub(super) async fn run(topics: Vec<Topic>, asked: Asked) -> Result<Response, Refusal> {
    let place = |name: &str| {
        let place = topics.binary_search_by(|topic| topic.name().cmp(name));
        place.expect("all topics were looked for")
    };
    let mut rest_on = vec![Commit::default(); topics.len()];
    for read in asked.reads {
        let revision = read.revision.as_deref().map(revision).transpose()?;
        rest_on[place(&read.topic)]
            .reads
            .push((Bytes::from(read.key), revision));
    }
    for search in asked.searches.into_iter().flatten() {
        rest_on[place(&search.topic)].searches.push(search.read()?);
    }
    let mut writes = Vec::with_capacity(asked.writes.len());
    for write in &asked.writes {
        writes.push(Planned {
            table: place(&write.topic),
            key: Bytes::copy_from_slice(write.key.as_bytes()),
            change: write.change()?,
            only_if: write.only_if()?,
            end: write.end()?,
        });
    }
    let read = rest_on.iter().enumerate();
    let read = read.flat_map(|(table, commit)| commit.reads.iter().map(move |(key, _)| (table, key)));
    tables::check_together(read.chain(writes.iter().map(|write| (write.table, &write.key))))?;
    let begun = Instant::now();
    loop {
        let (commits, seen) = plan(&topics, &rest_on, &writes).await?;
        match tables::commit_all(commits, ()).await {
            Ok(revisions) => {
                let mut revisions: Vec<_> = revisions.into_iter().map(Vec::into_iter).collect();
                let revisions = writes.iter().map(|write| revisions[write.table].next().flatten());
                let revisions: Vec<_> = revisions.map(|it| it.map(|it| it.to_string())).collect();
                return Ok(answer::json(StatusCode::OK, &json!({ "revisions": revisions })));
            }
            Err(Error::Conflict { key, .. } | Error::Exists { key, index: None })
                if have_changed(&topics, &seen, &key).await? =>
            {
                if begun.elapsed() > TIME_ALLOWED {
                    let reason = format!("others write row '{key}' all the time, and nothing was written: try again");
                    return Err(Error::Unavailable(reason).into());
                }
            }
            Err(error) => return Err(Refusal::from(error).of_precondition()),
        }
    }
}

/// A row that was read here to be changed: its table, its key, and where it was.
type Seen = (usize, Bytes, Option<Revision>);

/// What is to be committed in each table, as the rows are now, and those that it was made of. `rest_on` has no writes.
async fn plan(
    topics: &[Topic],
    rest_on: &[Commit],
    writes: &[Planned],
) -> Result<(Vec<(Topic, Commit)>, Vec<Seen>), Refusal> {
    let mut commits: Vec<_> = topics.iter().cloned().zip(rest_on.iter().cloned()).collect();
    let (mut bytes, mut seen) = (0, Vec::new());
    for planned in writes {
        let (topic, commit) = &mut commits[planned.table];
        let mut write = RowWrite {
            key: planned.key.clone(),
            value: None,
            only_if: planned.only_if,
            end: planned.end.unwrap_or_default(),
        };
        match &planned.change {
            Change::Put(value) if topic.values() == Values::Bytes => write.value = Some(bytes_of(value)?),
            Change::Put(value) => write.value = Some(value.clone()),
            Change::Delete => {}
            Change::Merge(_) | Change::Add(_) => {
                let row = topic.newest(&planned.key).await?;
                let (key, revision) = (&planned.key, row.as_ref().map(|row| row.revision));
                let value = row.as_ref().map(|row| &*row.value);
                let changed = match planned.only_if.check(key, revision) {
                    Ok(()) => planned.change.apply(key, value).map_err(Refusal::from),
                    Err(error) => Err(Refusal::from(error).of_precondition()),
                };
                if changed.is_err() {
                    // It may rest on what can still be lost.
                    topic.settle_all().await?;
                }
                write.value = Some(changed?);
                seen.push((planned.table, key.clone(), revision));
                let end = || row.as_ref().map_or(End::Never, End::of);
                write.end = planned.end.unwrap_or_else(end);
                // Somebody may write it meanwhile: then it is done again.
                write.only_if = row.map_or(Precondition::Absent, |row| Precondition::At(row.revision));
            }
        }
        bytes += write.value.as_ref().map_or(0, Bytes::len);
        if bytes > tables::MAX_BYTES_TOGETHER {
            return Err(Refusal::from(Error::TooLarge {
                what: "the transaction".to_owned(),
                limit: tables::MAX_BYTES_TOGETHER as u64,
            }));
        }
        commit.writes.push(write);
    }
    Ok((commits, seen))
}

/// Whether somebody has written a row of this name since it was seen.
async fn have_changed(topics: &[Topic], seen: &[Seen], name: &str) -> Result<bool> {
    let named = seen.iter().filter(|(_, key, _)| String::from_utf8_lossy(key) == name);
    for (table, key, revision) in named {
        if topics[*table].newest(key).await?.map(|row| row.revision) != *revision {
            return Ok(true);
        }
    }
    Ok(false)
}

/// A value of a table of bytes: there it is base64, as in lists.
fn bytes_of(json: &[u8]) -> Result<Bytes> {
    let text = serde_json::from_slice::<String>(json).ok();
    let bytes = text.and_then(|text| BASE64_STANDARD.decode(text).ok());
    bytes
        .map(Bytes::from)
        .ok_or_else(|| Error::invalid("this table has bytes: 'put' takes them as base64"))
}

impl Write {
    fn change(&self) -> Result<Change> {
        let json = |value: &RawValue| Bytes::copy_from_slice(value.get().as_bytes());
        match (&self.put, &self.merge, self.add, self.delete) {
            (Some(value), None, None, false) => Ok(Change::Put(json(value))),
            (None, Some(change), None, false) => Ok(Change::Merge(json(change))),
            (None, None, Some(by), false) => Ok(Change::Add(by)),
            (None, None, None, true) => Ok(Change::Delete),
            _ => Err(Error::invalid(format!(
                "row '{}' needs one of put, merge, add and delete",
                self.key
            ))),
        }
    }

    fn only_if(&self) -> Result<Precondition> {
        Ok(match self.only_if.as_deref() {
            None => Precondition::None,
            Some("absent") => Precondition::Absent,
            Some("present") => Precondition::Present,
            Some(text) => Precondition::At(revision(text).map_err(|_| {
                Error::invalid(format!(
                    "'only_if' is absent, present or a revision such as 0:41, not '{text}'"
                ))
            })?),
        })
    }

    fn end(&self) -> Result<Option<End>> {
        write::end(self.ttl, self.expires)
    }
}

impl Change {
    fn apply(&self, key: &[u8], value: Option<&[u8]>) -> Result<Bytes> {
        match self {
            Change::Merge(change) => {
                let value = value.ok_or_else(|| Error::NotFound {
                    key: String::from_utf8_lossy(key).into_owned(),
                })?;
                model::merge(value, change).map(Bytes::from)
            }
            Change::Add(by) => tables::sum(key, value, *by).map(|sum| sum.to_string().into()),
            Change::Put(value) => Ok(value.clone()),
            Change::Delete => Ok(Bytes::new()),
        }
    }
}
