//! Why a change cannot be applied exactly. Reasons name fields, but never quote a record.

use super::output::Output;
use super::source_row::SourceRow;
use crate::{Change, ChangeKind, Checkpoint, Mapper, OnError, Paused};

pub(super) enum Problem {
    /// The record is invalid. If it is skipped, a row that can be decoded still retracts the previous one.
    Invalid(String),
    /// The row lacks this many unchanged values. If that is accepted, it is applied without them.
    Unfilled(usize, String),
    /// The definition does not fit the source, so skipping would drop good records.
    Incompatible(String),
    /// The key has the row of another table. If that is accepted, the record is skipped.
    KeyConflict,
}

impl Problem {
    pub(super) fn of(
        mapper: &Mapper,
        (partition, change): (i32, &Change<'_>),
        row: Option<&SourceRow<'_>>,
        output: &Output<'_>,
        draft: &Checkpoint,
    ) -> Result<Option<Self>, Paused> {
        let message = || String::from_utf8_lossy(change.value).into_owned();
        let Some(row) = row else {
            return Ok(match change.kind {
                ChangeKind::Invalid | ChangeKind::InvalidRow => Some(Problem::Invalid(message())),
                ChangeKind::Incompatible => Some(Problem::Incompatible(message())),
                ChangeKind::Truncate if !mapper.keeps_entries => Some(Problem::Incompatible(
                    "the source table was truncated, and the view still has its rows".to_owned(),
                )),
                _ => None,
            });
        };
        if draft.is_routed
            && let (_, Some(old)) = output.upserts.current(change.key)?
            && old.origin.is_of_other_table(row.origin)
            && !draft.is_truncated(row.origin)
        {
            return Ok(Some(Problem::KeyConflict));
        }
        if let Err(reason) = &row.contribution {
            return Ok(Some(Problem::Invalid(reason.clone())));
        }
        let Some(field) = row.unfilled.first() else {
            return Ok(None);
        };
        let is_obsolete = draft.is_truncated(row.origin) || output.is_stale(partition, change)?;
        let may_be_filtered = mapper.pseudonyms.is_some();
        let remedy = if may_be_filtered {
            "create the view with --keep-filtered, or "
        } else {
            ""
        };
        let reason = format!(
            "Debezium omitted the unchanged field {field:.64}, and the view has no earlier value: {remedy}set REPLICA IDENTITY FULL"
        );
        Ok((!is_obsolete).then_some(Problem::Unfilled(row.unfilled.len(), reason)))
    }

    pub(super) fn reason(&self) -> &str {
        match self {
            Problem::Invalid(reason) | Problem::Unfilled(_, reason) | Problem::Incompatible(reason) => reason,
            Problem::KeyConflict => {
                "two tables have a row with this key: route them with key.enforce.uniqueness=true, or to separate topics"
            }
        }
    }

    /// The cause to report, if the view must stop.
    pub(super) fn stop_cause(&self, on_error: OnError, may_skip: bool) -> Option<String> {
        match (self, on_error) {
            (Problem::Incompatible(reason), _) => Some(reason.clone()),
            (_, OnError::Skip) if may_skip => None,
            (_, OnError::Skip) => Some(format!(
                "{}; this view was created when --on-error skip was the default: a resume confirms that it skips such records \
                 from now on, and a recreated view stops at each",
                self.reason()
            )),
            (Problem::Invalid(reason), OnError::Stop) => Some(format!("invalid record: {reason}")),
            (_, OnError::Stop) => Some(self.reason().to_owned()),
        }
    }
}
