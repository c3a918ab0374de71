//! Many rows of a table in one request, `POST /kv/TOPIC`: read by their keys, written each for itself, or searched with more
//! words than a path can have.

use std::collections::{BTreeMap, HashSet};
use std::fmt::{self, Formatter};
use std::marker::PhantomData;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use futures_util::future::join_all;
use model::{End, Error, Index, KeyFormat, KvRow, Precondition, Result, RowWrite, Values};
use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tables::{GivenTo, Topic};

use super::answer::{self, Refusal};
use super::memory::Room;
use super::search;
use super::write::{Change, Key, Write};
use crate::rights::{Need, TO_CHANGE, TO_PUT};

/// The most bytes of a request.
pub(super) const MAX_BYTES: usize = 24 << 20;
/// The most rows that are read or written by one.
const MAX_ROWS: usize = 10_000;
/// The most bytes of a search's words.
const MAX_WORDS: usize = 1 << 20;
/// Rows are read until they have so many bytes; who asks has to ask again for the others.
pub(super) const PAGE_BYTES: usize = 4 << 20;

/// What is asked.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Asked {
    /// What the values are where the table is made by this: `json` or `bytes`.
    values: Option<String>,
    /// What the keys are then, as in `string/int`; else text, or bytes beside values that are bytes.
    keys: Option<String>,
    /// Indexes that it is to have, as in `city+age address.zip`.
    #[serde(default)]
    indexes: String,
    /// The id of the topic that has had them from the same program: it may lack one on purpose.
    given: Option<String>,
    /// Settings that its topic is to have.
    settings: Option<BTreeMap<String, String>>,
    /// An index that is taken away.
    #[serde(default, rename = "dropIndex")]
    drop_index: Option<String>,
    #[serde(default, deserialize_with = "few")]
    get: Option<Vec<Key>>,
    /// Whether rows come with the time of their writing.
    #[serde(default)]
    written: bool,
    #[serde(default, deserialize_with = "few")]
    writes: Option<Vec<Write>>,
    find: Option<Box<RawValue>>,
    /// Rows are read as this node has them.
    #[serde(default)]
    follower: bool,
    /// Or as they were at this moment.
    as_of: Option<Box<RawValue>>,
    /// A group of watchers, whose place is asked for.
    pub(super) group: Option<String>,
    /// The place that it is to have.
    confirm: Option<String>,
}

/// A list of [`MAX_ROWS`] at most: behind them it is not read on.
pub(super) fn few<'de, D: Deserializer<'de>, T: Deserialize<'de>>(list: D) -> Result<Option<Vec<T>>, D::Error> {
    struct Few<T>(PhantomData<T>);

    impl<'de, T: Deserialize<'de>> Visitor<'de> for Few<T> {
        type Value = Option<Vec<T>>;

        fn expecting(&self, f: &mut Formatter<'_>) -> fmt::Result {
            f.write_str("a list")
        }

        fn visit_unit<E>(self) -> Result<Self::Value, E> {
            Ok(None)
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
            let mut rows = Vec::new();
            while let Some(row) = list.next_element()? {
                if rows.len() == MAX_ROWS {
                    return Err(A::Error::custom(format!("a request has {MAX_ROWS} rows at most")));
                }
                rows.push(row);
            }
            Ok(Some(rows))
        }
    }

    list.deserialize_any(Few(PhantomData))
}

/// What a request does.
pub(super) enum Work {
    /// It makes the table, or gives it indexes.
    Define,
    /// It gives its topic other settings.
    Alter(BTreeMap<String, String>),
    DropIndex(Index),
    /// It asks for the place of a group of watchers, or gives it one.
    Group(String, Option<model::WatchPlace>),
    Get {
        keys: Vec<Bytes>,
        written: bool,
    },
    Write(Vec<Write>),
    Find(Box<search::Asked>),
}

/// Which rows a request is about.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Touched {
    /// It reads those of these keys.
    Keys(Vec<Bytes>),
    /// It may read any.
    Read,
    /// It asks for the table's statistics.
    Stats,
    /// It writes those of these keys.
    Written(Vec<Bytes>),
    /// It defines the table or its indexes.
    Whole,
    /// None.
    Nothing,
}

impl Asked {
    /// What it changes beyond rows, for the audit log.
    pub(super) fn changes(&self) -> String {
        let settings = self
            .settings
            .iter()
            .flatten()
            .map(|(name, value)| format!("{name}={value}"));
        let dropped = self.drop_index.iter().map(|index| format!("drop index {index}"));
        let indexes = (!self.indexes.is_empty()).then(|| format!("indexes {}", self.indexes));
        settings.chain(dropped).chain(indexes).collect::<Vec<_>>().join(", ")
    }

    /// What it is about.
    pub(super) fn touches(&self) -> Touched {
        match (&self.writes, &self.find) {
            (Some(writes), _) if !writes.is_empty() => Touched::Written(writes.iter().map(Write::key).collect()),
            (_, Some(words)) if !words.get().contains("\"stats\"") => Touched::Read,
            _ if self.get.is_some() => Touched::Keys(self.get.iter().flatten().cloned().map(Bytes::from).collect()),
            _ if self.group.is_some() => Touched::Read,
            (_, Some(_)) => Touched::Stats,
            _ if self.settings.is_some() => Touched::Nothing,
            _ => Touched::Whole,
        }
    }

    /// What it needs, but for the indexes that it names.
    pub(super) fn needs(&self) -> &'static [Need] {
        let reads = self.get.is_some() || self.find.is_some() || self.group.is_some();
        match &self.writes {
            _ if self.settings.is_some() || self.drop_index.is_some() => &[Need::Configure],
            Some(writes) if !reads && writes.iter().all(Write::is_blind) => TO_PUT,
            Some(_) => TO_CHANGE,
            None if reads => &[Need::Read],
            None => &[Need::Describe, Need::Create],
        }
    }

    pub(super) fn read(body: &[u8]) -> Result<Self> {
        serde_json::from_slice(body).map_err(|error| {
            Error::invalid(format!(
                "this cannot be done: {error}: there is \"get\" with keys, \"writes\" with rows, or \"find\" with the words of a search, \
                 and beside it \"values\", \"keys\" and \"indexes\" for a table that is made; alone there is \"settings\" of the topic, and \
                 \"dropIndex\""
            ))
        })
    }

    pub(super) fn values(&self) -> Result<Values> {
        self.values.as_deref().map_or(Ok(Values::default()), str::parse)
    }

    pub(super) fn given(&self) -> Arc<GivenTo> {
        let given = self.given.as_ref().and_then(|id| id.parse().ok());
        Arc::new(GivenTo::new(given))
    }

    pub(super) fn keys(&self) -> Result<Option<KeyFormat>> {
        let keys = self.keys.as_deref().map(str::parse::<KeyFormat>);
        keys.transpose()
            .map_err(|error| Error::invalid(format!("'keys': {error}")))
    }

    pub(super) fn indexes(&self) -> Result<Vec<Index>> {
        Index::list(&self.indexes)
    }

    /// Which state of the table is read.
    pub(super) fn reading(&self) -> Result<model::Reading> {
        // A number, or a text.
        let as_of = self.as_of.as_ref().map(|moment| moment.get().trim_matches('"'));
        match super::reading::of(self.follower, as_of)? {
            reading if reading == model::Reading::Newest || self.get.is_some() || self.find.is_some() => Ok(reading),
            _ => Err(Error::invalid("follower and as_of stand beside get or find")),
        }
    }

    pub(super) fn work(self) -> Result<Work> {
        let is_asked = self.get.is_some() || self.writes.is_some() || self.find.is_some();
        let reading = self.reading()?;
        match (self.group, self.confirm) {
            (None, None) => {}
            (Some(group), place) if !is_asked && self.settings.is_none() && self.drop_index.is_none() => {
                return Ok(Work::Group(group, place.map(|place| place.parse()).transpose()?));
            }
            _ => return Err(Error::invalid("group stands in a request of its own, or with confirm")),
        }
        match (self.settings, self.drop_index) {
            (None, None) => {}
            (Some(settings), None) if !is_asked => return Ok(Work::Alter(settings)),
            (None, Some(index)) if !is_asked => return index.parse().map(Work::DropIndex),
            _ => {
                return Err(Error::invalid(
                    "settings and dropIndex each stand in a request of their own",
                ));
            }
        }
        match (self.get, self.writes, self.find) {
            (None, None, None) => Ok(Work::Define),
            (Some(keys), None, None) => Ok(Work::Get {
                keys: keys.into_iter().map(Bytes::from).collect(),
                written: self.written,
            }),
            (None, Some(writes), None) => Ok(Work::Write(writes)),
            (None, None, Some(words)) if words.get().len() > MAX_WORDS => Err(Error::TooLarge {
                what: "the search".to_owned(),
                limit: MAX_WORDS as u64,
            }),
            (None, None, Some(words)) => {
                let words = serde_json::from_str(words.get());
                let words = words.map_err(|_| Error::invalid("'find' has the words of a search, such as \"where\""))?;
                let asked = search::Asked::of_json(words)?;
                asked.check_reading(reading).map(|()| Work::Find(Box::new(asked)))
            }
            _ => Err(Error::invalid("a request has one of get, writes and find")),
        }
    }
}

/// Reads rows by their keys.
pub(super) async fn get(topic: &Topic, keys: &[Bytes], written: bool, room: Room) -> Result<Response, Refusal> {
    let topic = &topic.clone().as_of_now().await?;
    let (mut text, mut count) = (b"{\"rows\":[".to_vec(), 0);
    while count < keys.len() && text.len() < PAGE_BYTES {
        if count > 0 {
            text.push(b',');
        }
        let key = &keys[count];
        let (row, written) = match written {
            true => match topic.entry(key).await? {
                Some(entry) => {
                    let row = KvRow {
                        key: entry.key,
                        value: entry.value,
                        revision: entry.revision,
                        expires: entry.expires,
                    };
                    (Some(row), Some(entry.written))
                }
                None => (None, None),
            },
            false => (topic.get(key).await?, None),
        };
        match row {
            Some(row) => search::write(&mut text, &row, written, topic.values()),
            None => text.extend_from_slice(b"null"),
        }
        count += 1;
    }
    text.extend_from_slice(b"]}\n");
    Ok(answer::json_text(room.body(text.into())))
}

/// Makes the table if there is none, and gives it the indexes that are asked for. Answers what it is.
pub(super) async fn define(topic: &Topic) -> Result<Response, Refusal> {
    topic.make().await?;
    let values = topic.values().to_string();
    let indexes: Vec<_> = topic.indexes().iter().map(ToString::to_string).collect();
    Ok(answer::json(
        StatusCode::OK,
        &json!({ "values": values, "indexes": indexes }),
    ))
}

/// Gives the topic other settings.
pub(super) async fn alter(topic: &Topic, settings: &BTreeMap<String, String>) -> Result<Response, Refusal> {
    let settings: Vec<_> = settings
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()))
        .collect();
    topic.alter(&settings).await?;
    Ok(answer::json(StatusCode::OK, &json!({ "settings": settings.len() })))
}

/// Takes an index away.
pub(super) async fn drop_index(topic: &Topic, index: &Index) -> Result<Response, Refusal> {
    let dropped = topic.drop_index(index).await?;
    Ok(answer::json(StatusCode::OK, &json!({ "dropped": dropped })))
}

/// Writes rows, each for itself and one row's writes in their order.
pub(super) async fn write(topic: &Topic, writes: &[Write]) -> Result<Response, Refusal> {
    let writes: Vec<_> = writes.iter().collect();
    told(write_all(topic, &writes).await?)
}

/// The same; answers what has become of each.
pub(super) async fn write_all(topic: &Topic, writes: &[&Write]) -> Result<Vec<Done>> {
    // What the values are is known when the table is.
    topic.exists().await?;
    let mut results = Vec::with_capacity(writes.len());
    let mut planned = Vec::new();
    for write in writes {
        planned.push(Planned::read(write, topic.values()));
    }
    let mut planned = planned.into_iter().peekable();
    while let Some(first) = planned.peek() {
        let is_plain = first.is_plain();
        let mut keys = HashSet::new();
        // Changes of one row wait for each other.
        let run = std::iter::from_fn(|| {
            planned.next_if(|next| next.is_plain() == is_plain && (is_plain || keys.insert(next.key())))
        });
        let run: Vec<_> = run.collect();
        match is_plain {
            true => {
                let count = run.len();
                match put(&topic.behind(results.len()), run, &mut results).await {
                    Ok(()) => {}
                    Err(error) if results.is_empty() => return Err(error),
                    // Others were written before: who got one error for all would write them again.
                    Err(error) => results.extend((0..count).map(|_| Done(Err(error.clone())))),
                }
            }
            false => {
                let topics: Vec<_> = (0..run.len())
                    .map(|place| topic.behind(results.len() + place))
                    .collect();
                let changes = run.iter().zip(&topics).map(|(planned, topic)| planned.change(topic));
                results.extend(join_all(changes).await);
            }
        }
    }
    Ok(results)
}

/// The answer that tells that.
pub(super) fn told(results: Vec<Done>) -> Result<Response, Refusal> {
    if let Some(Done(Err(error @ Error::Elsewhere(_)))) = results.first()
        && results.iter().all(|done| matches!(done.0, Err(Error::Elsewhere(_))))
    {
        return Err(error.clone().into());
    }
    let results: Vec<_> = results.into_iter().map(Done::json).collect();
    Ok(answer::json(StatusCode::OK, &json!({ "results": results })))
}

/// A write, or why it cannot be done.
struct Planned(Result<Row>);

struct Row {
    key: Bytes,
    change: Change,
    only_if: Precondition,
    end: Option<End>,
}

/// What became of a write: the row's revision, and what its number has become if it was added to.
pub(super) struct Done(pub(super) Result<(Option<model::Revision>, Option<Bytes>)>);

impl Planned {
    fn read(write: &Write, values: Values) -> Self {
        let row = || {
            Ok(Row {
                key: write.key(),
                change: write.change(values)?,
                only_if: write.only_if()?,
                end: write.end()?,
            })
        };
        Planned(row())
    }

    fn key(&self) -> Option<Bytes> {
        self.0.as_ref().ok().map(|row| row.key.clone())
    }

    /// Whether it does not depend on what the row has.
    fn is_plain(&self) -> bool {
        matches!(
            &self.0,
            Ok(Row {
                change: Change::Put(_),
                ..
            })
        )
    }

    async fn change(&self, topic: &Topic) -> Done {
        Done(match &self.0 {
            Ok(row) => row.change(topic).await,
            Err(error) => Err(error.clone()),
        })
    }
}

/// Writes rows whose values are known.
async fn put(topic: &Topic, rows: Vec<Planned>, results: &mut Vec<Done>) -> Result<()> {
    let write = |row: Row| match row.change {
        Change::Put(value) => Some(RowWrite {
            key: row.key,
            value,
            only_if: row.only_if,
            end: row.end.unwrap_or_default(),
        }),
        _ => None,
    };
    let rows = rows.into_iter().filter_map(|planned| planned.0.ok().and_then(write));
    let written = topic.write_each(rows.collect()).await?;
    results.extend(
        written
            .into_iter()
            .map(|written| Done(written.map(|revision| (revision, None)))),
    );
    Ok(())
}

impl Row {
    /// Changes the row as it is now. Without an end it keeps the one that it has, unless the end is what changes.
    async fn change(&self, topic: &Topic) -> Result<(Option<model::Revision>, Option<Bytes>)> {
        let change = |row: Option<&KvRow>| {
            self.only_if.check(&self.key, row.map(|row| row.revision))?;
            let end = match &self.change {
                Change::Touch => End::Never,
                _ => row.map_or(End::Never, End::of),
            };
            let value = self.change.apply(&self.key, row)?;
            Ok(value.map(|value| (value, self.end.unwrap_or(end))))
        };
        let changed = topic.change_with_end(&self.key, change).await?;
        let sum = changed.as_ref().filter(|_| matches!(self.change, Change::Add(_)));
        Ok((
            changed.as_ref().map(|row| row.revision),
            sum.map(|row| row.value.clone()),
        ))
    }
}

impl Done {
    fn json(self) -> Value {
        match self.0 {
            Ok((revision, sum)) => {
                let mut done = json!({ "revision": revision.map(|revision| revision.to_string()) });
                let sum = sum.and_then(|sum| serde_json::from_slice::<i64>(&sum).ok());
                if let Some(sum) = sum {
                    done["value"] = sum.into();
                }
                done
            }
            Err(error) => Value::Object(error.to_json()),
        }
    }
}
