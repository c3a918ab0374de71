//! Transactions: writes to any tables that are committed together, if everything that was read is still current.

use model::{Error, PredicateRead, Result, Revision};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::request_json::{bounded, to_json};
use crate::{Key, Output, Search, Write};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Transaction {
    #[serde(default)]
    pub reads: Vec<Read>,
    #[serde(default, deserialize_with = "bounded")]
    pub searches: Option<Vec<Predicate>>,
    #[serde(default)]
    pub writes: Vec<Write>,
}

/// A row that must be unchanged.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Read {
    pub topic: String,
    pub key: Key,
    /// `null` if the row did not exist. The field is required.
    #[serde(deserialize_with = "Option::deserialize")]
    pub revision: Option<String>,
}

/// An earlier query that must still return the same rows.
#[derive(Debug, Deserialize)]
pub struct Predicate {
    pub topic: String,
    /// The field `seen` of the query's response.
    seen: Vec<String>,
    /// The revisions of the rows that the query returned.
    #[serde(default)]
    found: Vec<String>,
    /// The `next` cursor of the response. Rows after it cannot conflict.
    until: Option<String>,
    #[serde(default)]
    arg: crate::search::Arguments,
    #[serde(flatten)]
    params: Map<String, Value>,
    /// The text that [`Predicate::from_json`] was given.
    #[serde(skip)]
    json: String,
}

impl Transaction {
    pub(crate) fn from_json(body: &[u8]) -> Result<Self> {
        let invalid = |problem: &dyn std::fmt::Display| {
            Error::invalid(format!(
                "invalid transaction: {problem}; expected \"reads\" (topic, key, revision), \"searches\" (topic, query parameters, \
                 seen) and \"writes\" (topic, key, and one of put, merge, add and delete)"
            ))
        };
        let transaction: Self = serde_json::from_slice(body).map_err(|error| invalid(&error))?;
        let is_valid = |write: &Write| write.topic.is_some() && write.bytes.is_none() && !write.touch;
        match transaction.writes.iter().all(is_valid) {
            true => Ok(transaction),
            false => Err(invalid(&"a write has no topic, or uses bytes or touch")),
        }
    }

    /// The body of `POST /kv` for a transaction that did not arrive by HTTP.
    ///
    /// The digest of an idempotency key covers these bytes and is stored in the log: never change them.
    pub fn to_json(&self) -> String {
        let searches: Vec<_> = self.predicates().map(|search| search.json.as_str()).collect();
        let (reads, searches, writes) = (to_json(&self.reads), searches.join(","), to_json(&self.writes));
        format!("{{\"reads\":{reads},\"searches\":[{searches}],\"writes\":{writes}}}")
    }

    pub(crate) fn size(&self) -> usize {
        let reads = self.reads.iter().map(|read| read.key.0.len() + 40);
        let searches = self.predicates().map(|search| search.json.len());
        reads.chain(searches).chain(self.writes.iter().map(Write::size)).sum()
    }

    pub fn predicates(&self) -> impl Iterator<Item = &Predicate> {
        self.searches.iter().flatten()
    }

    /// The writes in their order, each with its table.
    pub fn written(&self) -> impl Iterator<Item = (&str, &Write)> {
        self.writes
            .iter()
            .map(|write| (write.topic.as_deref().unwrap_or_default(), write))
    }

    /// The table and key of each read and write, and the table of each query.
    pub fn rows(&self) -> impl Iterator<Item = (&str, Option<&[u8]>)> {
        let reads = self.reads.iter().map(|read| (&*read.topic, Some(&read.key.0[..])));
        let writes = self.written().map(|(topic, write)| (topic, Some(&write.key.0[..])));
        reads
            .chain(writes)
            .chain(self.predicates().map(|search| (&*search.topic, None)))
    }
}

impl Read {
    pub fn revision(&self) -> Result<Option<Revision>> {
        self.revision.as_deref().map(parse_revision).transpose()
    }
}

impl Predicate {
    pub fn from_json(json: &str) -> Option<Self> {
        let predicate = serde_json::from_str(json).ok()?;
        let json = json.trim().to_owned();
        Some(Predicate { json, ..predicate })
    }

    pub fn validate(&self) -> Result<PredicateRead> {
        let search = Search::from_json(self.params.clone(), &self.arg)?;
        if search.output != Output::Page || search.explain {
            return Err(Error::invalid(
                "a transaction can depend only on queries that return a page of rows: remove all, count, explain, stats, sample and \
                 aggregates",
            ));
        }
        let revisions = |texts: &[String]| {
            texts
                .iter()
                .map(|text| parse_revision(text))
                .collect::<Result<Vec<_>>>()
        };
        Ok(PredicateRead {
            find: search.find,
            until: self.until.as_deref().map(str::parse).transpose()?,
            ends: revisions(&self.seen)?,
            found: revisions(&self.found)?,
        })
    }
}

pub(crate) fn parse_revision(text: &str) -> Result<Revision> {
    text.parse()
        .map_err(|error: model::NotARevision| Error::invalid(error.to_string()))
}
