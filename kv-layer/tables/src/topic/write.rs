//! Writes to the rows of a topic.

use bytes::Bytes;
use model::columns::Columns;
use model::{End, Error, KvRow, Picker, Precondition, Result, Revision, RowWrite, Values};

use super::Topic;
use crate::catalog::NeededPartitions;
use crate::runtime::yield_now;
use crate::store::{OnlyIf, Outcome, Row, Write, key_text, with_row_key};

/// Converts a precondition for this partition. `None` if it names a revision of another partition, which cannot match.
pub(super) fn to_only_if(only_if: Precondition, partition: i32) -> Option<OnlyIf> {
    Some(match only_if {
        Precondition::None => OnlyIf::Always,
        Precondition::Absent => OnlyIf::Absent,
        Precondition::Present => OnlyIf::Present,
        Precondition::At(revision) if revision.partition == partition => OnlyIf::At(revision.offset),
        Precondition::At(_) => return None,
    })
}

pub(super) fn unique_violation(key: &[u8], index: &str) -> Error {
    Error::Exists {
        key: key_text(key),
        index: Some(index.to_owned()),
    }
}

impl Topic {
    /// Writes a row without an expiry time, and returns its new revision.
    pub async fn put(&self, key: &[u8], value: Bytes, only_if: Precondition) -> Result<Revision> {
        self.put_until(key, value, only_if, End::Never).await
    }

    /// Like [`Topic::put`], with an expiry time.
    pub async fn put_until(&self, key: &[u8], value: Bytes, only_if: Precondition, end: End) -> Result<Revision> {
        let written = self.write(key, Some(value), only_if, end).await?;
        Ok(written.expect("only a deletion succeeds without a revision"))
    }

    /// Deletes a row, and returns whether it existed.
    pub async fn delete(&self, key: &[u8], only_if: Precondition) -> Result<bool> {
        if self.local_partitions(NeededPartitions::Key(key)).await?.is_none() {
            return match only_if {
                Precondition::None | Precondition::Absent => Ok(false),
                other => Err(other.refusal(key, None)),
            };
        }
        Ok(self.write(key, None, only_if, End::Never).await?.is_some())
    }

    async fn write(
        &self,
        key: &[u8],
        value: Option<Bytes>,
        only_if: Precondition,
        end: End,
    ) -> Result<Option<Revision>> {
        let tables = self.local_partitions_or_create(NeededPartitions::Key(key)).await?;
        self.validate(key, value.as_deref(), self.enforced_columns().as_deref())?;
        let stored = tables.stored_key(key)?;
        let (partition, table) = tables.table_for_key(&stored)?;
        let Some(condition) = to_only_if(only_if, partition) else {
            let current = self.entry(key).await?.map(|entry| entry.revision);
            return Err(only_if.refusal(key, current));
        };
        let mut write =
            Write::new(Bytes::copy_from_slice(&stored), value, condition).with_expiry(end.ms(table.write_time_ms()));
        table.encode(&mut write).await?;
        let revision = |offset| Revision { partition, offset };
        let decided = table.submit_with_id(write, self.ids()).await?;
        match table.settled(decided).await? {
            Outcome::Written(offset) => Ok(Some(revision(offset))),
            Outcome::Unneeded => Ok(None),
            Outcome::Taken(index) => Err(unique_violation(key, &index)),
            Outcome::Refused(newest) => {
                // Yield, so that a caller's retry loop does not starve other tasks.
                yield_now().await;
                Err(only_if.refusal(key, newest.map(revision)))
            }
        }
    }

    /// Rejects a value that is not a JSON object, unless the table stores bytes, and a row that does not fit `columns`.
    pub(super) fn validate(&self, key: &[u8], value: Option<&[u8]>, columns: Option<&Columns>) -> Result<()> {
        let Some(value) = value else { return Ok(()) };
        if self.values() == Values::Bytes {
            return match self.only_json {
                false => Ok(()),
                true => Err(Error::invalid(format!(
                    "table {} has kv.value=bytes: use another topic for JSON rows",
                    self.name()
                ))),
            };
        }
        let picked = Picker::new([]).pick(value);
        let checked = picked.and_then(|_| columns.map_or(Ok(()), |it| it.check_write(key, value)));
        checked.map_err(|error| with_row_key(key, error))
    }

    /// Atomic read-modify-write. `change` gets the row and returns the new value, or `None` to write nothing. It runs
    /// again after a concurrent write. The expiry time is kept.
    pub async fn change(
        &self,
        key: &[u8],
        mut change: impl FnMut(Option<&KvRow>) -> Result<Option<Bytes>>,
    ) -> Result<Option<KvRow>> {
        let change = |row: Option<&KvRow>| {
            let value = change(row)?;
            Ok(value.map(|value| (value, row.map_or(End::Never, End::of))))
        };
        self.change_with_end(key, change).await
    }

    /// Like [`Topic::change`], but `change` also returns the expiry time.
    pub async fn change_with_end(
        &self,
        key: &[u8],
        mut change: impl FnMut(Option<&KvRow>) -> Result<Option<(Bytes, End)>>,
    ) -> Result<Option<KvRow>> {
        let tables = self.local_partitions_or_create(NeededPartitions::Key(key)).await?;
        let stored = Bytes::copy_from_slice(&tables.stored_key(key)?);
        let (partition, table) = tables.table_for_key(&stored)?;
        loop {
            table.await_leadership().await?;
            let write_epoch = table.write_epoch();
            table.released(&stored).await?;
            if !table.expires_by_clock() && table.is_due_for_expiry(Some(&stored))? {
                table.expire_row(&stored);
            }
            // Read uncommitted versions too, so that many updates of one row can share a sync.
            let newest = table.newest(&stored)?.map(|row| table.to_kv(row));
            let changed = change(newest.as_ref()).and_then(|changed| {
                self.validate(
                    key,
                    changed.as_ref().map(|(value, _)| &value[..]),
                    self.enforced_columns().as_deref(),
                )?;
                Ok(changed)
            });
            let Ok(Some((value, end))) = changed else {
                // The result may depend on an uncommitted row.
                table.settle_all().await?;
                table.confirm_leadership(write_epoch).await?;
                return changed.map(|_| None);
            };
            let expiry_ms = end.ms(table.write_time_ms());
            let read_at = newest.as_ref().map(|row| row.revision.offset);
            let only_if = read_at.map_or(OnlyIf::Absent, OnlyIf::At);
            let mut write = Write::new(stored.clone(), Some(value.clone()), only_if).with_expiry(expiry_ms);
            table
                .encode_change(&mut write, newest.as_ref().map(|row| &*row.value))
                .await?;
            let decided = table.submit_with_id(write, self.ids()).await?;
            if matches!(decided.outcome, Outcome::Refused(_)) {
                continue;
            }
            match table.settled(decided).await? {
                Outcome::Written(offset) => {
                    let key = Bytes::copy_from_slice(key);
                    let row = Row {
                        key,
                        value,
                        offset,
                        ends_ms: expiry_ms,
                    };
                    return Ok(Some(row.into_kv(partition)));
                }
                Outcome::Taken(index) => return Err(unique_violation(key, &index)),
                Outcome::Unneeded | Outcome::Refused(_) => {}
            }
        }
    }

    /// Updates an existing row, or fails with [`Error::NotFound`].
    pub async fn update(&self, key: &[u8], mut change: impl FnMut(&KvRow) -> Result<Bytes>) -> Result<KvRow> {
        let changed = self.change(key, |row| row.map(&mut change).transpose()).await?;
        changed.ok_or_else(|| Error::NotFound { key: key_text(key) })
    }

    /// Overwrites a row if it is still at this revision. The expiry time is kept.
    pub async fn replace(&self, key: &[u8], value: Bytes, revision: Revision) -> Result<Revision> {
        let replace = |row: Option<&KvRow>| {
            Precondition::At(revision).check(key, row.map(|row| row.revision))?;
            Ok(Some(value.clone()))
        };
        let replaced = self.change(key, replace).await?;
        Ok(replaced.expect("only a deletion succeeds without a revision").revision)
    }

    /// Sets or clears a row's expiry time. Returns whether the row exists.
    pub async fn set_end(&self, key: &[u8], end: End) -> Result<bool> {
        let change = |row: Option<&KvRow>| Ok(row.map(|row| (row.value.clone(), end)));
        Ok(self.change_with_end(key, change).await?.is_some())
    }

    /// Adds to a counter, which is stored as decimal text, and returns the new value. A missing counter starts at 0.
    pub async fn increment(&self, key: &[u8], by: i64) -> Result<i64> {
        let mut sum = 0;
        let add = |row: Option<&KvRow>| {
            sum = model::sum(key, row.map(|row| &*row.value), by)?;
            Ok(Some(sum.to_string().into()))
        };
        self.change(key, add).await?;
        Ok(sum)
    }

    /// Writes rows independently, in shared batches. After an error, some may have been written.
    pub async fn put_many(&self, rows: impl IntoIterator<Item = (Bytes, Bytes)>) -> Result<Vec<Revision>> {
        let write = |(key, value)| RowWrite {
            key,
            value: Some(value),
            only_if: Precondition::None,
            end: End::Never,
        };
        let written = self.write_each(rows.into_iter().map(write).collect()).await?;
        let revision =
            |written: Result<Option<Revision>>| Ok(written?.expect("only a deletion succeeds without a revision"));
        written.into_iter().map(revision).collect()
    }
}
