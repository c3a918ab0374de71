//! Transactions. The HTTP door wants each row named once, so a row that is read and written becomes a write with a condition.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use prost::Message;
use tonic::Status;

use crate::call::{Call, named};
use crate::failure::{conflict, invalid};
use crate::json::{self, Object};
use crate::proto::row_write::{Change, OnlyIf};
use crate::proto::{CommitRequest, Row, RowRead, RowWrite};
use crate::reply::Kind;
use crate::{Result, frame, write};

/// The most rows of a transaction.
const MAX_ROWS: usize = 10_000;
/// The most searches.
const MAX_SEARCHES: usize = 1_000;

/// What a client passes on from a search to a commit: a request with its words, and the rows that it has found.
pub(crate) fn search(words: Object, table: &str, rows: &[Row]) -> Bytes {
    let read = |row: &Row| RowRead {
        table: String::new(),
        key: row.key.clone(),
        revision: row.revision.clone(),
    };
    let request = CommitRequest {
        reads: rows.iter().map(read).collect(),
        searches: vec![table.to_owned().into(), words.end().into()],
        writes: Vec::new(),
    };
    request.encode_to_vec().into()
}

pub(crate) fn read(request: CommitRequest) -> Result<Call> {
    if request.searches.len() > MAX_SEARCHES {
        return Err(invalid(&format!("a transaction has {MAX_SEARCHES} searches at most")));
    }
    let mut reads = Reads::default();
    for row in request.reads {
        reads.add(&row.table, row.key, row.revision)?;
    }
    let searches = request.searches.into_iter().map(|search| reads.add_found(search));
    let searches = searches.collect::<Result<Vec<_>>>()?;
    let missed = reads.0.iter().filter(|(_, revision)| revision.is_empty());
    let missed = missed.map(|((_, key), _)| text(key)).collect();
    let mut writes = Vec::new();
    for mut write in request.writes {
        if matches!(write.change, Some(Change::Touch(_))) {
            return Err(invalid("Commit takes no touch: merge {} with an end, or put the row"));
        }
        if let Some(revision) = reads.0.remove(&(write.table.clone(), write.key.clone())) {
            write.only_if = Some(as_read(&write, revision)?);
        }
        writes.push(write::row(&write, "put")?.with("topic", named(&write.table)?).end());
    }
    let body = Object::default()
        .with_json("reads", &reads.list())
        .with_json("searches", &json::list(&searches))
        .with_json("writes", &json::list(&writes));
    Ok(Call::post("/kv".to_owned(), body, Kind::Commit { missed }))
}

/// The revisions of rows by their tables and keys; empty where there was none.
#[derive(Default)]
struct Reads(BTreeMap<(String, Bytes), String>);

impl Reads {
    fn add(&mut self, table: &str, key: Bytes, revision: String) -> Result<()> {
        match self.0.entry((named(table)?.to_owned(), key)) {
            Entry::Vacant(place) => _ = place.insert(revision),
            Entry::Occupied(read) if *read.get() == revision => {}
            Entry::Occupied(read) => return Err(conflict(text(&read.key().1))),
        }
        match self.0.len() > MAX_ROWS {
            true => Err(invalid(&format!("a transaction has {MAX_ROWS} rows at most"))),
            false => Ok(()),
        }
    }

    /// Takes the rows of what [`search`] has made, and gives its words.
    fn add_found(&mut self, search: Bytes) -> Result<String> {
        let search: CommitRequest = frame::decode(search).map_err(|_| no_search())?;
        let texts: Vec<_> = search.searches.iter().map(|text| str::from_utf8(text)).collect();
        let [Ok(table), Ok(words)] = texts[..] else {
            return Err(no_search());
        };
        for row in search.reads {
            self.add(table, row.key, row.revision)?;
        }
        Ok(json::checked("a search", words)?.to_owned())
    }

    fn list(&self) -> String {
        let read = |((table, key), revision): (&(String, Bytes), &String)| {
            let read = Object::default().with("topic", table).with_json("key", &json::key(key));
            read.with("revision", (!revision.is_empty()).then_some(revision)).end()
        };
        json::list(&self.0.iter().map(read).collect::<Vec<_>>())
    }
}

/// The condition of a write whose row was read at this revision.
fn as_read(write: &RowWrite, revision: String) -> Result<OnlyIf> {
    match (&write.only_if, revision.is_empty()) {
        (None | Some(OnlyIf::Absent(true)), true) => Ok(OnlyIf::Absent(true)),
        (None | Some(OnlyIf::Present(true)), false) => Ok(OnlyIf::Revision(revision)),
        (Some(OnlyIf::Revision(asked)), false) if *asked == revision => Ok(OnlyIf::Revision(revision)),
        _ => Err(invalid(&format!(
            "row '{}' is not read as its only_if says, so both can never hold",
            text(&write.key)
        ))),
    }
}

fn no_search() -> Status {
    invalid("searches takes the field search of a FindReply, as it is")
}

fn text(key: &[u8]) -> String {
    String::from_utf8_lossy(key).into_owned()
}
