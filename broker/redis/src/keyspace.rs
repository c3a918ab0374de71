//! `RANDOMKEY`, and `KEYS`, `SCAN` and `DBSIZE` within a script or transaction, where they see its earlier writes.

use bytes::Bytes;

use crate::collection::type_name;
use crate::commands::{KeyspaceCommand, OnRows};
use crate::elements::is_keyword;
use crate::glob::Matcher;
use crate::layout::shown;
use crate::reply::Replies;
use crate::rows::{Done, Halt, KeyRecord, Read, Rows};
use crate::scan::{LARGEST_PAGE, Scan};

/// `RANDOMKEY` picks from about this many keys. They are the first in hash order, because a scan cannot start at a
/// random cursor.
const RANDOM_KEY_SAMPLE: usize = 10_000;

/// The handler that runs a keyspace command inside a batch.
pub fn handler(command: KeyspaceCommand) -> OnRows {
    match command {
        KeyspaceCommand::Scan => scan,
        KeyspaceCommand::Keys => keys,
        KeyspaceCommand::Size => dbsize,
    }
}

/// Returns a page of client-visible keys and the next cursor.
fn list_key_page(rows: &mut dyn Rows, cursor: u64, count: usize) -> Result<(Vec<Bytes>, u64), Halt> {
    let (page, escapes) = (rows.keys(cursor, count)?, rows.escapes());
    Ok((
        page.keys.into_iter().filter_map(|key| shown(key, escapes)).collect(),
        page.next,
    ))
}

/// Visits pages of keys until `visit` returns false.
fn each_page(rows: &mut dyn Rows, mut visit: impl FnMut(Vec<Bytes>) -> bool) -> Done {
    let mut cursor = 0;
    loop {
        let (keys, next) = list_key_page(rows, cursor, LARGEST_PAGE)?;
        if !visit(keys) || next == 0 {
            return Ok(());
        }
        cursor = next;
    }
}

fn keys(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (mut found, mut count) = (Replies::default(), 0);
    let (mut matcher, mut checked) = (Matcher::default(), Ok(()));
    each_page(rows, |keys| {
        for key in keys.iter().filter(|key| matcher.matches(&args[1], key)) {
            found.bulk(key);
            count += 1;
        }
        checked = found.check_length(0).and_then(|()| Ok(matcher.check()?));
        checked.is_ok()
    })?;
    checked?;
    out.array(count);
    out.append(found.bytes());
    Ok(())
}

fn dbsize(rows: &mut dyn Rows, _: &[Bytes], out: &mut Replies) -> Done {
    let mut count = 0;
    each_page(rows, |keys| {
        count += keys.len();
        true
    })?;
    out.number(count as i64);
    Ok(())
}

fn scan(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let request = Scan::read(&args[1..])?;
    let (listed, next) = list_key_page(rows, request.cursor, request.count)?;
    let (mut keys, mut matcher) = (Vec::new(), Matcher::default());
    for key in listed
        .into_iter()
        .filter(|key| request.pattern.as_ref().is_none_or(|it| matcher.matches(it, key)))
    {
        let has_type = match &request.kind {
            None => true,
            Some(kind) => match rows.find(&key, Read::Returned)? {
                Some(KeyRecord::String(_)) => is_keyword(kind, "string"),
                Some(KeyRecord::Head(head)) => is_keyword(kind, type_name(&head.value)),
                None => false,
            },
        };
        keys.extend(has_type.then_some(key));
    }
    matcher.check()?;
    out.array(2);
    out.bulk(next.to_string().as_bytes());
    out.array(keys.len());
    keys.iter().for_each(|key| out.bulk(key));
    Ok(())
}

pub(crate) fn random_key(rows: &mut dyn Rows, _: &[Bytes], out: &mut Replies) -> Done {
    let mut random = RandomKey::default();
    each_page(rows, |keys| random.offer(keys))?;
    out.bulk_or_null(random.chosen.as_deref());
    Ok(())
}

/// Chooses uniformly among the keys of a scan's first pages.
#[derive(Default)]
pub struct RandomKey {
    pub chosen: Option<Bytes>,
    seen: usize,
}

impl RandomKey {
    /// Considers a page of keys. Returns whether the sample needs more.
    pub fn offer(&mut self, mut keys: Vec<Bytes>) -> bool {
        self.seen += keys.len();
        let index = rand::random_range(0..self.seen.max(1));
        if index < keys.len() {
            self.chosen = Some(keys.swap_remove(index));
        }
        self.seen < RANDOM_KEY_SAMPLE
    }
}
