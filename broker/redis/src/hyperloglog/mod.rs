//! `PFADD`, `PFCOUNT` and `PFMERGE`. They use Redis' hash, estimator and string format, so the counts are Redis' counts.
//!
//! Unlike in Redis, `PFCOUNT` only reads: it does not store its result in the string's header.

mod sketch;

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::reply::Replies;
use crate::rows::{Done, Halt, Rows};
use sketch::Sketch;

pub(crate) fn pfadd(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let row = rows.get_for_update(&args[1])?;
    let mut sketch = row
        .as_ref()
        .map_or(Ok(Sketch::new()), |row| Sketch::decode(&row.value))?;
    let has_changed = args[2..]
        .iter()
        .fold(row.is_none(), |changed, element| sketch.add(element) | changed);
    out.number(i64::from(has_changed));
    match has_changed {
        true => rows.write(&args[1], Some(sketch.encode()), row.and_then(|row| row.ends_ms)),
        false => Ok(()),
    }
}

pub(crate) fn pfcount(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    out.number(union(rows, &args[1..])?.count());
    Ok(())
}

pub(crate) fn pfmerge(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let sketch = union(rows, &args[1..])?;
    let expires_ms = rows.get_for_update(&args[1])?.and_then(|row| row.ends_ms);
    out.ok();
    rows.write(&args[1], Some(sketch.encode()), expires_ms)
}

fn union(rows: &mut dyn Rows, keys: &[Bytes]) -> Result<Sketch, Halt> {
    let (mut union, mut seen) = (Sketch::new(), BTreeSet::new());
    for key in keys.iter().filter(|key| seen.insert(*key)) {
        if let Some(row) = rows.get_for_update(key)? {
            union.merge(&Sketch::decode(&row.value)?);
        }
    }
    Ok(union)
}
