//! The interface that each benchmarked engine implements.

mod fjall;
mod redb;
mod weir;

use std::error::Error;
use std::path::Path;

pub use weir::Indexed;

/// Any error aborts the run.
pub type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// A key in the point lookup benchmarks.
pub type Key = [u8; 16];

/// A row in the index benchmarks.
pub struct Person {
    pub id: u64,
    pub city: u64,
    pub age: u64,
}

impl Person {
    /// Encodes the row as the JSON that every engine stores.
    pub fn json(&self) -> String {
        let Person { id, city, age } = self;
        format!("{{\"id\":\"{id:010}\",\"city\":\"city-{city:07}\",\"age\":{age},\"note\":\"{NOTE}\"}}")
    }
}

/// Padding that gives a row a typical size.
pub const NOTE: &str = "so that a row has about a hundred bytes";

/// A storage engine with its own directory.
pub trait Engine {
    /// Durably writes rows in one batch.
    fn put(&self, rows: &[(Key, Vec<u8>)]) -> Result<()>;
    /// Reads rows one by one and copies their values. Returns the total value size.
    fn get(&self, keys: &[Key]) -> Result<usize>;
    /// Like `get`, but uses a multi-get if the engine has one.
    fn get_many(&self, keys: &[Key]) -> Result<usize>;
    /// Writes rows in one batch. If `indexed`, also maintains indexes on city and age.
    fn insert(&self, people: &[Person], indexed: bool) -> Result<()>;
    /// Reads one city's rows through the index, and returns their number.
    fn search(&self, city: u64) -> Result<usize>;
}

/// Opens an engine by its name.
pub fn open(name: &str, dir: &Path) -> Result<Box<dyn Engine>> {
    std::fs::create_dir_all(dir)?;
    Ok(match name {
        "weir" => Box::new(weir::Store::open(dir)?),
        "redb" => Box::new(redb::Store::open(dir)?),
        "fjall" => Box::new(fjall::Store::open(dir)?),
        _ => return Err(format!("unknown engine {name}: expected weir, redb or fjall").into()),
    })
}
