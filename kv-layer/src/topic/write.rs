//! Writes to the rows of a topic.

use bytes::Bytes;
use model::{End, Error, KvRow, Picker, Precondition, Result, Revision, RowWrite, Values};

use super::Topic;
use crate::catalog::Needed;
use crate::runtime::yield_now;
use crate::store::{OnlyIf, Outcome, Row, Write, key_text, name_row};

/// What has to hold of a row, as the table of this partition asks it; `None` where a revision is of another one, and so of no row
/// here.
pub(super) fn asked(only_if: Precondition, partition: i32) -> Option<OnlyIf> {
    Some(match only_if {
        Precondition::None => OnlyIf::Always,
        Precondition::Absent => OnlyIf::Absent,
        Precondition::Present => OnlyIf::Present,
        Precondition::At(revision) if revision.partition == partition => OnlyIf::At(revision.offset),
        Precondition::At(_) => return None,
    })
}

/// Another row has the same in a unique index.
pub(super) fn taken(key: &[u8], index: &str) -> Error {
    Error::Exists {
        key: key_text(key),
        index: Some(index.to_owned()),
    }
}

impl Topic {
    /// Writes a row that does not end, and answers what state of it that is.
    pub async fn put(&self, key: &[u8], value: Bytes, only_if: Precondition) -> Result<Revision> {
        self.put_until(key, value, only_if, End::Never).await
    }

    /// The same for a row that may end.
    pub async fn put_until(&self, key: &[u8], value: Bytes, only_if: Precondition, end: End) -> Result<Revision> {
        let written = self.write(key, Some(value), only_if, end).await?;
        Ok(written.expect("a row with a value is written or refused"))
    }

    /// Deletes a row; whether there was one.
    pub async fn delete(&self, key: &[u8], only_if: Precondition) -> Result<bool> {
        if self.local(Needed::Key(key)).await?.is_none() {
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
        let tables = self.local_to_write(Needed::Key(key)).await?;
        self.check(key, value.as_deref())?;
        let at = tables.stored(key)?;
        let (partition, table) = tables.of_key(&at)?;
        let Some(asked) = asked(only_if, partition) else {
            let current = self.entry(key).await?.map(|entry| entry.revision);
            return Err(only_if.refusal(key, current));
        };
        let mut write = Write::new(Bytes::copy_from_slice(&at), value, asked).ending(end.ms(table.write_time_ms()));
        table.encode(&mut write).await?;
        let revision = |offset| Revision { partition, offset };
        let decided = table.decide_with_id(write, self.ids()).await?;
        match table.settled(decided).await? {
            Outcome::Written(offset) => Ok(Some(revision(offset))),
            Outcome::Unneeded => Ok(None),
            Outcome::Taken(index) => Err(taken(key, &index)),
            Outcome::Refused(newest) => {
                // Who tries again at once lets others have their turn.
                yield_now().await;
                Err(only_if.refusal(key, newest.map(revision)))
            }
        }
    }

    /// Refuses what is no row of the table: there the values are JSON objects, unless they are bytes.
    pub(super) fn check(&self, key: &[u8], value: Option<&[u8]>) -> Result<()> {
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
        picked.map(drop).map_err(|error| name_row(key, error))
    }

    /// Makes of a row what `change` says, which gets the row and gives the new value. It runs again if somebody else has
    /// written the row meanwhile. `None` leaves the row as it is. It ends when it did before.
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

    /// The same with a change that also says when the row ends.
    pub async fn change_with_end(
        &self,
        key: &[u8],
        mut change: impl FnMut(Option<&KvRow>) -> Result<Option<(Bytes, End)>>,
    ) -> Result<Option<KvRow>> {
        let tables = self.local_to_write(Needed::Key(key)).await?;
        let at = Bytes::copy_from_slice(&tables.stored(key)?);
        let (partition, table) = tables.of_key(&at)?;
        loop {
            table.await_leadership().await?;
            let write_epoch = table.write_epoch();
            table.released(&at).await?;
            if !table.ends_by_clock() && table.is_overdue(Some(&at))? {
                table.end_row(&at);
            }
            // Also what is not committed yet: so many changes of one row share a sync.
            let newest = table.newest(&at)?.map(|row| table.shown(row).of(partition));
            let changed = change(newest.as_ref()).and_then(|changed| {
                self.check(key, changed.as_ref().map(|(value, _)| &value[..]))?;
                Ok(changed)
            });
            let Ok(Some((value, end))) = changed else {
                // The result may rest on what can still be lost.
                table.settle_all().await?;
                table.confirm_leadership(write_epoch).await?;
                return changed.map(|_| None);
            };
            let ends_ms = end.ms(table.write_time_ms());
            let read_at = newest.as_ref().map(|row| row.revision.offset);
            let only_if = read_at.map_or(OnlyIf::Absent, OnlyIf::At);
            let mut write = Write::new(at.clone(), Some(value.clone()), only_if).ending(ends_ms);
            table
                .encode_change(&mut write, newest.as_ref().map(|row| &*row.value))
                .await?;
            let decided = table.decide_with_id(write, self.ids()).await?;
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
                        ends_ms,
                    };
                    return Ok(Some(row.of(partition)));
                }
                Outcome::Taken(index) => return Err(taken(key, &index)),
                Outcome::Unneeded | Outcome::Refused(_) => {}
            }
        }
    }

    /// Changes a row that there is: [`Error::NotFound`] where there is none.
    pub async fn update(&self, key: &[u8], mut change: impl FnMut(&KvRow) -> Result<Bytes>) -> Result<KvRow> {
        let changed = self.change(key, |row| row.map(&mut change).transpose()).await?;
        changed.ok_or_else(|| Error::NotFound { key: key_text(key) })
    }

    /// Writes a row that is still at this revision. It ends when it did before.
    pub async fn replace(&self, key: &[u8], value: Bytes, revision: Revision) -> Result<Revision> {
        let replace = |row: Option<&KvRow>| {
            Precondition::At(revision).check(key, row.map(|row| row.revision))?;
            Ok(Some(value.clone()))
        };
        let replaced = self.change(key, replace).await?;
        Ok(replaced.expect("a row with a value is written or refused").revision)
    }

    /// Lets a row end, or never end; whether there is one.
    pub async fn set_end(&self, key: &[u8], end: End) -> Result<bool> {
        let change = |row: Option<&KvRow>| Ok(row.map(|row| (row.value.clone(), end)));
        Ok(self.change_with_end(key, change).await?.is_some())
    }

    /// Adds to a counter, and answers what it has become. One that does not exist is 0; its value is a number as text.
    pub async fn increment(&self, key: &[u8], by: i64) -> Result<i64> {
        let mut sum = 0;
        let add = |row: Option<&KvRow>| {
            sum = model::sum(key, row.map(|row| &*row.value), by)?;
            Ok(Some(sum.to_string().into()))
        };
        self.change(key, add).await?;
        Ok(sum)
    }

    /// Writes many rows, each for itself: they share their way to the disk. After an error some may have been written.
    pub async fn put_many(&self, rows: impl IntoIterator<Item = (Bytes, Bytes)>) -> Result<Vec<Revision>> {
        let write = |(key, value)| RowWrite {
            key,
            value: Some(value),
            only_if: Precondition::None,
            end: End::Never,
        };
        let written = self.write_each(rows.into_iter().map(write).collect()).await?;
        let revision =
            |written: Result<Option<Revision>>| Ok(written?.expect("a row with a value is written or refused"));
        written.into_iter().map(revision).collect()
    }
}
