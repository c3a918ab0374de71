//! Many independent writes in one call.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::{Result, Revision, RowWrite};

use super::{Topic, write};
use crate::catalog::Needed;
use crate::store::{Outcome, Write};

/// What became of a write: its revision, or none where there was nothing to delete.
pub(crate) type Written = Result<Option<Revision>>;

impl Topic {
    /// Writes many rows in their order, each for itself: they share their way to the disk. Answers what became of each.
    pub async fn write_each(&self, rows: Vec<RowWrite>) -> Result<Vec<Written>> {
        let keys: Vec<_> = rows.iter().map(|row| row.key.clone()).collect();
        if self.local(Needed::Keys(&keys)).await?.is_none() && rows.iter().all(|row| row.value.is_none()) {
            // No topic is made where there is nothing to delete.
            let none = rows.iter().map(|row| row.only_if.check(&row.key, None).map(|()| None));
            return Ok(none.collect());
        }
        let tables = self.local_to_write(Needed::Keys(&keys)).await?;
        if tables.layout.partitions == 1 {
            tables.get(0)?;
        }
        let mut answers = vec![Ok(None); rows.len()];
        // Those of each partition, each with its place among all.
        let mut asked = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
        for (place, row) in rows.iter().enumerate() {
            let located = tables.stored(&row.key);
            let located = located.and_then(|key| Ok((tables.of_key(&key)?, Bytes::copy_from_slice(&key))));
            let ((partition, table), key) = match located {
                Ok(located) => located,
                Err(error) => {
                    answers[place] = Err(error);
                    continue;
                }
            };
            let Some(only_if) = write::asked(row.only_if, partition) else {
                let current = self.get(&row.key).await?.map(|row| row.revision);
                answers[place] = Err(row.only_if.refusal(&row.key, current));
                continue;
            };
            let mut write = Write::new(key, row.value.clone(), only_if).ending(row.end.ms(table.write_time_ms()));
            let mut fits = self.check(&row.key, row.value.as_deref());
            if fits.is_ok() {
                fits = table.encode(&mut write).await;
            }
            match fits.and_then(|()| table.check_size(&write)) {
                Ok(()) => {
                    let (places, writes) = asked.entry(partition).or_default();
                    places.push(place);
                    writes.push(write);
                }
                Err(error) => answers[place] = Err(error),
            }
        }
        let mut decided = Vec::with_capacity(asked.len());
        for (partition, (places, writes)) in asked {
            let (table, ids) = (tables.get(partition)?, self.ids_at(&places));
            decided.push((partition, table, places, table.decide_each_with_ids(writes, &ids).await));
        }
        for (partition, table, places, (decided, done)) in decided {
            if let Err(error) = done {
                let rest = places[decided.len()..].iter();
                rest.for_each(|place| answers[*place] = Err(error.clone()));
            }
            // The last one's wait is that of all.
            for (place, decided) in places.into_iter().zip(decided).rev() {
                let revision = |offset| Revision { partition, offset };
                let row = &rows[place];
                answers[place] = match table.settled(decided).await {
                    Ok(Outcome::Written(offset)) => Ok(Some(revision(offset))),
                    Ok(Outcome::Unneeded) => Ok(None),
                    Ok(Outcome::Taken(index)) => Err(write::taken(&row.key, &index)),
                    Ok(Outcome::Refused(newest)) => Err(row.only_if.refusal(&row.key, newest.map(revision))),
                    Err(error) => Err(error),
                };
            }
        }
        Ok(answers)
    }
}
