//! Decodes transactions. Each row may appear only once, so a row that is both read and written becomes a conditional
//! write.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use table_api::{Key, Predicate, Read, Request, Transaction};

use crate::call::{check_row_count, parse_table_name};
use crate::failure::{conflict, invalid};
use crate::proto::row_write::{Change, OnlyIf};
use crate::proto::{CommitRequest, Row, RowRead, RowWrite};
use crate::reply::{Reply, ReplyKind};
use crate::{Answer, Decoded, Result, frame, write};

const MAX_SEARCHES: usize = 1_000;

/// The opaque token that a client passes from Find to Commit: the predicate as JSON, and the rows read. Any node can
/// decode it.
pub(crate) fn search_token(predicate: String, table: &str, rows: &[Row]) -> Bytes {
    let read = |row: &Row| RowRead {
        table: String::new(),
        key: row.key.clone(),
        revision: row.revision.clone(),
    };
    let request = CommitRequest {
        reads: rows.iter().map(read).collect(),
        searches: vec![table.to_owned().into(), predicate.into()],
        writes: Vec::new(),
    };
    request.encode_to_vec().into()
}

pub(crate) fn decode(request: CommitRequest) -> Result<Decoded> {
    if request.searches.len() > MAX_SEARCHES {
        return Err(invalid(&format!(
            "a transaction can have at most {MAX_SEARCHES} searches"
        )));
    }
    let mut reads = ReadSet::default();
    for row in request.reads {
        reads.add(&row.table, row.key, row.revision)?;
    }
    let searches = request.searches.into_iter().map(|token| reads.add_search_token(token));
    let searches = Some(searches.collect::<Result<_>>()?);
    let absent = reads.0.iter().filter(|(_, revision)| revision.is_empty());
    let absent = absent.map(|((_, key), _)| key_text(key)).collect();
    let mut writes = Vec::new();
    for mut row in request.writes {
        if matches!(row.change, Some(Change::Touch(_))) {
            return Err(invalid(
                "Commit does not support touch: merge {} with an expiry, or put the row",
            ));
        }
        if let Some(revision) = reads.0.remove(&(row.table.clone(), row.key.clone())) {
            row.only_if = Some(precondition(&row, revision)?);
        }
        let topic = parse_table_name(&row.table)?.name;
        let mut write = write::decode_row_write(row)?;
        // Transactions do not accept `bytes`, so send binary values in `put`.
        (write.topic, write.put) = (Some(topic), write.put.or(write.bytes.take()));
        writes.push(write);
    }
    let read = |((topic, key), revision): ((String, Bytes), String)| Read {
        topic,
        key: Key(key),
        revision: Some(revision).filter(|revision| !revision.is_empty()),
    };
    let reads = reads.0.into_iter().map(read).collect();
    let request = Request::Commit(Arc::new(Transaction {
        reads,
        searches,
        writes,
    }));
    Ok((request, Answer::Whole(Reply(ReplyKind::Commit { absent }))))
}

/// Revisions by table and key; empty if the row did not exist.
#[derive(Default)]
struct ReadSet(BTreeMap<(String, Bytes), String>);

impl ReadSet {
    fn add(&mut self, name: &str, key: Bytes, revision: String) -> Result<()> {
        match self.0.entry((parse_table_name(name)?.name, key)) {
            Entry::Vacant(entry) => _ = entry.insert(revision),
            Entry::Occupied(read) if *read.get() == revision => {}
            Entry::Occupied(read) => return Err(conflict(&key_text(&read.key().1))),
        }
        check_row_count(self.0.len())
    }

    /// Adds the rows of a [`search_token`], and returns its predicate.
    fn add_search_token(&mut self, token: Bytes) -> Result<Predicate> {
        let malformed = || invalid("each of searches must be the unchanged field search of a FindReply");
        let token: CommitRequest = frame::decode(token).map_err(|_| malformed())?;
        let texts: Vec<_> = token.searches.iter().map(|text| str::from_utf8(text)).collect();
        let [Ok(table), Ok(predicate)] = texts[..] else {
            return Err(malformed());
        };
        for row in token.reads {
            self.add(table, row.key, row.revision)?;
        }
        Predicate::from_json(predicate).ok_or_else(malformed)
    }
}

/// The precondition of a write whose row was read at this revision.
fn precondition(write: &RowWrite, revision: String) -> Result<OnlyIf> {
    match (&write.only_if, revision.is_empty()) {
        (None | Some(OnlyIf::Absent(true)), true) => Ok(OnlyIf::Absent(true)),
        (None | Some(OnlyIf::Present(true)), false) => Ok(OnlyIf::Revision(revision)),
        (Some(OnlyIf::Revision(required)), false) if *required == revision => Ok(OnlyIf::Revision(revision)),
        _ => Err(invalid(&format!(
            "row '{}': its only_if contradicts the revision that was read",
            key_text(&write.key)
        ))),
    }
}

fn key_text(key: &[u8]) -> String {
    String::from_utf8_lossy(key).into_owned()
}
