//! The per-batch parts of `FLUSHDB` and `FLUSHALL`. Outside a transaction, the gateway runs a flush as multiple
//! batches.

use bytes::Bytes;

use crate::elements::is_keyword;
use crate::layout::{self, shown, stored};
use crate::reply::Replies;
use crate::rows::{Done, Read, Rows};
use crate::scan::LARGEST_PAGE;
use crate::strings::SYNTAX;

/// The internal command that deletes a key without conflicting with concurrent writes to it.
pub const DELETE: &str = "weir.delete";

/// Accepts `SYNC` and `ASYNC`, which make no difference.
pub fn check_options(args: &[Bytes]) -> Done {
    match &args[1..] {
        [] => Ok(()),
        [mode] if is_keyword(mode, "sync") || is_keyword(mode, "async") => Ok(()),
        _ => Err(SYNTAX.into()),
    }
}

/// `FLUSHDB` in a transaction.
pub(crate) fn flushdb(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    check_options(args)?;
    if rows.is_in_script() {
        return Err("ERR FLUSHDB and FLUSHALL need the Delete permission, so they are not allowed from scripts".into());
    }
    if !rows.is_in_one_piece() {
        return Err("ERR in a transaction, FLUSHDB requires a table with one partition".into());
    }
    let (mut cursor, escapes) = (0, rows.escapes());
    loop {
        let page = rows.keys(cursor, LARGEST_PAGE)?;
        for key in page.keys.iter().filter(|key| shown((*key).clone(), escapes).is_some()) {
            rows.put(key, None, None)?;
        }
        if page.next == 0 {
            out.ok();
            return Ok(());
        }
        cursor = page.next;
    }
}

/// See [`DELETE`]. A collection's elements are left to the sweeper.
pub(crate) fn delete(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let key = stored(&args[1], rows.escapes()).into_owned();
    let head = Some(layout::head(&key)).filter(|head| rows.takes_collections() && head.len() <= tables::MAX_KEY_BYTES);
    for key in [key].into_iter().chain(head) {
        if rows.read(&key, Read::Dependent)?.is_some() {
            rows.put(&key, None, None)?;
        }
    }
    out.ok();
    Ok(())
}
