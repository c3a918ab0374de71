//! Many writes at once, each for itself.

use bytes::Bytes;
use model::{Result, Revision, RowWrite};

use super::{Topic, of_key, stored, write};
use crate::{Outcome, Write};

/// What became of a write: its revision, or none where there was nothing to delete.
type Written = Result<Option<Revision>>;

impl Topic {
    /// Writes many rows in their order, each for itself: they share their way to the disk. Answers what became of each.
    pub async fn write_each(&self, rows: Vec<RowWrite>) -> Result<Vec<Written>> {
        if self.tables().await?.is_none() && rows.iter().all(|row| row.value.is_none()) {
            // No topic is made where there is nothing to delete.
            let none = rows.iter().map(|row| row.only_if.check(&row.key, None).map(|()| None));
            return Ok(none.collect());
        }
        let tables = self.tables_to_write().await?;
        let mut answers = vec![Ok(None); rows.len()];
        // Those of each partition, each with its place among all.
        let mut asked = vec![(Vec::new(), Vec::new()); tables.len()];
        for (place, row) in rows.iter().enumerate() {
            let key = match stored(&tables, &row.key) {
                Ok(key) => Bytes::copy_from_slice(&key),
                Err(error) => {
                    answers[place] = Err(error);
                    continue;
                }
            };
            let (partition, table) = of_key(&tables, &key);
            let Some(only_if) = write::asked(row.only_if, partition) else {
                let current = self.get(&row.key).await?.map(|row| row.revision);
                answers[place] = Err(row.only_if.refusal(&row.key, current));
                continue;
            };
            let mut write = Write {
                key,
                value: row.value.clone(),
                only_if,
                ends_ms: row.end.ms(table.now_ms()),
            };
            let mut fits = self.check(&row.key, row.value.as_deref());
            if fits.is_ok() {
                fits = table.encode(&mut write).await;
            }
            match fits.and_then(|()| table.check_size(&write)) {
                Ok(()) => {
                    let (places, writes) = &mut asked[partition as usize];
                    places.push(place);
                    writes.push(write);
                }
                Err(error) => answers[place] = Err(error),
            }
        }
        let mut decided = Vec::with_capacity(tables.len());
        for (table, (places, writes)) in tables.iter().zip(asked) {
            decided.push((places, table.decide_each(writes).await));
        }
        for (partition, (table, (places, (decided, done)))) in (0..).zip(tables.iter().zip(decided)) {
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
