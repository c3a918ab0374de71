//! A source row that only the writer can complete and filter, because that needs the previous row.

use std::borrow::Cow;

use crate::debezium::{fill_unavailable, has_placeholder};
use crate::mapper::Contribution;
use crate::origin::Origin;
use crate::varint::get_bytes;
use crate::{Change, ChangeKind, FormatError, Mapper, Paused};

/// A source row whose placeholders are filled, and what it contributes.
pub(super) struct SourceRow<'a> {
    pub(super) origin: Origin,
    pub(super) json: Cow<'a, [u8]>,
    /// The fields that the view needs, and that have no previous value. The row lacks them.
    pub(super) unfilled: Vec<String>,
    /// `None` if it does not meet the condition. The error says why the row is invalid.
    pub(super) contribution: Result<Option<Contribution>, String>,
}

impl<'a> SourceRow<'a> {
    /// The row that a change puts, unless the mapper has already filtered it.
    pub(super) fn of(
        mapper: &Mapper,
        (partition, change): (i32, &Change<'a>),
        previous: impl FnOnce() -> Result<Option<Vec<u8>>, Paused>,
    ) -> Result<Option<Self>, Paused> {
        let is_partial = change.kind == ChangeKind::PutPartial;
        if !(is_partial || (mapper.keeps_entries && change.kind == ChangeKind::Put)) {
            return Ok(None);
        }
        let (origin, mut row) = split_origin(partition, change)?;
        let types = mapper.types.get(get_bytes(&mut row)?)?;
        let (mut json, mut unfilled) = (Cow::Borrowed(row), Vec::new());
        // An aggregate may not use the field that was omitted.
        if is_partial && str::from_utf8(row).is_ok_and(has_placeholder) {
            let filled = fill_unavailable(row, previous()?.as_deref());
            (json, unfilled) = (filled.0.into(), filled.1);
        }
        let mut contribution = Ok(None);
        if !unfilled.iter().any(|name| mapper.used_fields.contains(name)) {
            contribution = mapper.contribution(change.timestamp, &json, &types);
            if matches!(contribution, Ok(None)) {
                unfilled.clear();
            }
        }
        Ok(Some(SourceRow {
            origin,
            json,
            unfilled,
            contribution,
        }))
    }
}

pub(super) fn split_origin<'a>(partition: i32, change: &Change<'a>) -> Result<(Origin, &'a [u8]), FormatError> {
    let mut rest = change.value;
    let origin = Origin::decode(&mut rest)?;
    Ok((Origin { partition, ..origin }, rest))
}
