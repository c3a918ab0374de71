//! redb: a table for the rows, and one for each index, kept in the same transaction.

use std::path::Path;

use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition};

use super::{Engine, Key, Person, Result};

const ROWS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("rows");
const INDEXED: TableDefinition<u64, &str> = TableDefinition::new("indexed");
const UNINDEXED: TableDefinition<u64, &str> = TableDefinition::new("plain");
const CITIES: TableDefinition<(u64, u64), ()> = TableDefinition::new("cities");
const AGES: TableDefinition<(u64, u64), ()> = TableDefinition::new("ages");

pub struct Store(Database);

impl Store {
    pub fn open(dir: &Path) -> Result<Self> {
        let db = Database::create(dir.join("redb"))?;
        // Create the table, so that a read before the first write does not fail.
        let write = db.begin_write()?;
        write.open_table(ROWS)?;
        write.commit()?;
        Ok(Store(db))
    }
}

impl Engine for Store {
    fn put(&self, rows: &[(Key, Vec<u8>)]) -> Result<()> {
        let write = self.0.begin_write()?;
        {
            let mut table = write.open_table(ROWS)?;
            for (key, value) in rows {
                table.insert(&key[..], &value[..])?;
            }
        }
        write.commit()?;
        Ok(())
    }

    fn get(&self, keys: &[Key]) -> Result<usize> {
        let table = self.0.begin_read()?.open_table(ROWS)?;
        let mut bytes = 0;
        for key in keys {
            let value = table.get(&key[..])?.map(|value| value.value().to_vec());
            bytes += value.map_or(0, |value| value.len());
        }
        Ok(bytes)
    }

    fn get_many(&self, keys: &[Key]) -> Result<usize> {
        self.get(keys)
    }

    fn insert(&self, people: &[Person], indexed: bool) -> Result<()> {
        let write = self.0.begin_write()?;
        {
            let mut table = write.open_table(if indexed { INDEXED } else { UNINDEXED })?;
            for person in people {
                table.insert(person.id, &*person.json())?;
            }
            if indexed {
                let (mut cities, mut ages) = (write.open_table(CITIES)?, write.open_table(AGES)?);
                for person in people {
                    cities.insert((person.city, person.id), ())?;
                    ages.insert((person.age, person.id), ())?;
                }
            }
        }
        write.commit()?;
        Ok(())
    }

    fn search(&self, city: u64) -> Result<usize> {
        let read = self.0.begin_read()?;
        let (rows, cities) = (read.open_table(INDEXED)?, read.open_table(CITIES)?);
        let mut found = Vec::new();
        for entry in cities.range((city, 0)..(city + 1, 0))? {
            let row = rows.get(entry?.0.value().1)?;
            found.extend(
                row.map(|row| serde_json::from_str::<super::Indexed>(row.value()))
                    .transpose()?,
            );
        }
        Ok(found.len())
    }
}
