//! Weir: a table of bytes for gets, typed collections for indexes.

use std::path::Path;

use serde::{Deserialize, Serialize};
use tokio::runtime::{Builder, Runtime};
use weir::{Collection, Kv, Weir};

use super::{Engine, Key, NOTE, Person, Result};

/// A row with two indexes.
#[derive(Collection, Serialize, Deserialize)]
#[collection("indexed")]
pub struct Indexed {
    #[key]
    id: String,
    #[index]
    city: String,
    #[index]
    age: u64,
    note: String,
}

/// The same row without indexes.
#[derive(Collection, Serialize, Deserialize)]
#[collection("plain")]
pub struct Plain {
    #[key]
    id: String,
    city: String,
    age: u64,
    note: String,
}

pub struct Store {
    runtime: Runtime,
    rows: Kv,
    db: Weir,
}

impl Store {
    pub fn open(dir: &Path) -> Result<Self> {
        let db = Weir::open(dir)?;
        Ok(Store {
            runtime: Builder::new_current_thread().build()?,
            rows: db.kv("rows"),
            db,
        })
    }
}

impl Engine for Store {
    fn put(&self, rows: &[(Key, Vec<u8>)]) -> Result<()> {
        let rows = rows.iter().map(|(key, value)| (key, value));
        self.runtime.block_on(self.rows.put_many(rows))?;
        Ok(())
    }

    fn get(&self, keys: &[Key]) -> Result<usize> {
        self.runtime.block_on(async {
            let mut bytes = 0;
            for key in keys {
                bytes += self.rows.get(key).await?.map_or(0, |value| value.len());
            }
            Ok(bytes)
        })
    }

    fn get_many(&self, keys: &[Key]) -> Result<usize> {
        let values = self.runtime.block_on(self.rows.get_many(keys))?;
        Ok(values.iter().flatten().map(|value| value.len()).sum())
    }

    fn insert(&self, people: &[Person], indexed: bool) -> Result<()> {
        let text = |person: &Person| (format!("{:010}", person.id), format!("city-{:07}", person.city));
        if indexed {
            let row = |person: &Person| {
                let (id, city) = text(person);
                Indexed {
                    id,
                    city,
                    age: person.age,
                    note: NOTE.to_owned(),
                }
            };
            let rows: Vec<_> = people.iter().map(row).collect();
            self.runtime.block_on(self.db.collection::<Indexed>().put_many(&rows))?;
        } else {
            let row = |person: &Person| {
                let (id, city) = text(person);
                Plain {
                    id,
                    city,
                    age: person.age,
                    note: NOTE.to_owned(),
                }
            };
            let rows: Vec<_> = people.iter().map(row).collect();
            self.runtime.block_on(self.db.collection::<Plain>().put_many(&rows))?;
        }
        Ok(())
    }

    fn search(&self, city: u64) -> Result<usize> {
        let people = self.db.collection::<Indexed>();
        let city = format!("city-{city:07}");
        let found = self
            .runtime
            .block_on(async { people.find(|person| person.city.eq(&city)).await })?;
        Ok(found.len())
    }
}
