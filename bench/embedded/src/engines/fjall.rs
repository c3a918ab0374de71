//! fjall: a keyspace for the rows, and one for each index, written in the same batch.

use std::path::Path;

use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};

use super::{Engine, Key, Person, Result};

pub struct Store {
    db: Database,
    rows: Keyspace,
    indexed: Keyspace,
    plain: Keyspace,
    cities: Keyspace,
    ages: Keyspace,
}

impl Store {
    pub fn open(dir: &Path) -> Result<Self> {
        let db = Database::builder(dir).open()?;
        let keyspace = |name: &str| db.keyspace(name, KeyspaceCreateOptions::default);
        Ok(Store {
            rows: keyspace("rows")?,
            indexed: keyspace("indexed")?,
            plain: keyspace("plain")?,
            cities: keyspace("cities")?,
            ages: keyspace("ages")?,
            db,
        })
    }
}

fn index_key(field: u64, id: u64) -> Vec<u8> {
    [field.to_be_bytes(), id.to_be_bytes()].concat()
}

impl Engine for Store {
    fn put(&self, rows: &[(Key, Vec<u8>)]) -> Result<()> {
        let mut batch = self.db.batch().durability(Some(PersistMode::SyncAll));
        for (key, value) in rows {
            batch.insert(&self.rows, &key[..], &value[..]);
        }
        Ok(batch.commit()?)
    }

    fn get(&self, keys: &[Key]) -> Result<usize> {
        let mut bytes = 0;
        for key in keys {
            bytes += self.rows.get(key)?.map_or(0, |value| value.to_vec().len());
        }
        Ok(bytes)
    }

    fn get_many(&self, keys: &[Key]) -> Result<usize> {
        self.get(keys)
    }

    fn insert(&self, people: &[Person], indexed: bool) -> Result<()> {
        let mut batch = self.db.batch().durability(Some(PersistMode::SyncAll));
        for person in people {
            let table = if indexed { &self.indexed } else { &self.plain };
            batch.insert(table, &person.id.to_be_bytes()[..], person.json().as_bytes());
            if indexed {
                batch.insert(&self.cities, index_key(person.city, person.id), &[][..]);
                batch.insert(&self.ages, index_key(person.age, person.id), &[][..]);
            }
        }
        Ok(batch.commit()?)
    }

    fn search(&self, city: u64) -> Result<usize> {
        let mut found = Vec::new();
        for entry in self.cities.prefix(city.to_be_bytes()) {
            let key = entry.key()?;
            let row = self.indexed.get(&key[8..])?;
            found.extend(
                row.map(|row| serde_json::from_slice::<super::Indexed>(&row))
                    .transpose()?,
            );
        }
        Ok(found.len())
    }
}
