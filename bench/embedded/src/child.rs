//! The child process of one engine. It reads benchmark names from stdin and prints one result per line.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

use crate::engines::{self, Engine, Key, Person, Result};

/// Minimum duration of a read benchmark.
const MIN_READ_TIME: Duration = Duration::from_secs(2);
const BATCH: u64 = 10_000;
const VALUE_LEN: usize = 100;
/// Rows per city, which is the result size of an index search.
const ROWS_PER_CITY: u64 = 100;
/// Rows that are inserted in one measurement.
const INSERTS_PER_ROUND: u64 = 100_000;

/// The SplitMix64 hash.
fn splitmix64(mut number: u64) -> u64 {
    number = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    number = (number ^ number >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    number = (number ^ number >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ number >> 31
}

fn key(number: u64) -> Key {
    let mut key = [0; 16];
    key[..8].copy_from_slice(&splitmix64(number).to_be_bytes());
    key[8..].copy_from_slice(&number.to_be_bytes());
    key
}

fn value(number: u64) -> Vec<u8> {
    let words = (0..).flat_map(|word| splitmix64(number ^ word << 40).to_le_bytes());
    words.take(VALUE_LEN).collect()
}

/// A start time on the wall or CPU clock.
struct Stopwatch(ClockId, Duration);

impl Stopwatch {
    fn now(clock: ClockId) -> Self {
        let now = clock_gettime(clock);
        Stopwatch(clock, Duration::new(now.tv_sec as u64, now.tv_nsec as u32))
    }

    fn elapsed(&self) -> Duration {
        Self::now(self.0).1 - self.1
    }
}

struct Store {
    clock: ClockId,
    name: String,
    dir: PathBuf,
    keys: u64,
    engine: OnceCell<Box<dyn Engine>>,
    random: u64,
    inserted: [u64; 2],
}

/// Runs the requested benchmarks until stdin closes, then closes the store.
pub fn run(mut args: impl Iterator<Item = String>) -> Result<()> {
    let mut next = || args.next().ok_or("expected an engine, a directory and a key count");
    let mut store = Store {
        name: next()?,
        dir: next()?.into(),
        keys: next()?.parse()?,
        clock: match &*next()? {
            "cpu" => ClockId::ProcessCPUTime,
            _ => ClockId::Monotonic,
        },
        engine: OnceCell::new(),
        random: std::process::id().into(),
        inserted: [0; 2],
    };
    for what in std::io::stdin().lines() {
        println!("{}", store.measure(&what?)?);
    }
    Ok(())
}

impl Store {
    fn engine(&self) -> Result<&dyn Engine> {
        if self.engine.get().is_none() {
            let _ = self.engine.set(engines::open(&self.name, &self.dir)?);
        }
        Ok(&**self.engine.get().ok_or("the engine is not open")?)
    }

    fn measure(&mut self, what: &str) -> Result<f64> {
        match what {
            "filled" => Ok(f64::from(self.engine()?.get(&[key(self.keys - 1)])? == VALUE_LEN)),
            "put" => self.put(),
            "open" => {
                warm_page_cache(&self.dir)?;
                let begun = Stopwatch::now(self.clock);
                self.engine()?.get(&[key(0)])?;
                Ok(begun.elapsed().as_secs_f64())
            }
            "warm" => warm_page_cache(&self.dir),
            "memory" => Ok(rss_anon()? as f64 / self.keys as f64),
            "get" => self.read(BATCH, |engine, keys| engine.get(keys)),
            "many" => self.read(64, |engine, keys| engine.get_many(keys)),
            "plain" => self.insert(false),
            "indexed" => self.insert(true),
            "search" => self.search(),
            _ => Err(format!("unknown measurement {what}").into()),
        }
    }

    fn put(&self) -> Result<f64> {
        let (engine, mut took) = (self.engine()?, Duration::ZERO);
        for first in (0..self.keys).step_by(BATCH as usize) {
            let numbers = first..(first + BATCH).min(self.keys);
            let rows: Vec<_> = numbers.map(|number| (key(number), value(number))).collect();
            let begun = Stopwatch::now(self.clock);
            engine.put(&rows)?;
            took += begun.elapsed();
        }
        Ok(self.keys as f64 / took.as_secs_f64() / 1e3)
    }

    fn next(&mut self) -> u64 {
        self.random += 1;
        splitmix64(self.random)
    }

    fn read(&mut self, at_once: u64, read: impl Fn(&dyn Engine, &[Key]) -> Result<usize>) -> Result<f64> {
        let (mut count, mut took) = (0, Duration::ZERO);
        while took < MIN_READ_TIME {
            let keys: Vec<_> = (0..BATCH).map(|_| key(self.next() % self.keys)).collect();
            let engine = self.engine()?;
            let begun = Stopwatch::now(self.clock);
            for keys in keys.chunks(at_once as usize) {
                if read(engine, keys)? != keys.len() * VALUE_LEN {
                    return Err("a row is missing".into());
                }
            }
            took += begun.elapsed();
            count += BATCH;
        }
        Ok(count as f64 / took.as_secs_f64() / 1e6)
    }

    fn insert(&mut self, indexed: bool) -> Result<f64> {
        let (engine, mut took) = (self.engine()?, Duration::ZERO);
        let begin = self.inserted[usize::from(indexed)];
        for first in (begin..begin + INSERTS_PER_ROUND).step_by(BATCH as usize) {
            let person = |id| Person {
                id,
                // Spread each city's rows, so that they are not adjacent.
                city: begin / ROWS_PER_CITY + id % (INSERTS_PER_ROUND / ROWS_PER_CITY),
                age: splitmix64(id) % 100,
            };
            let people: Vec<_> = (first..first + BATCH).map(person).collect();
            let begun = Stopwatch::now(self.clock);
            engine.insert(&people, indexed)?;
            took += begun.elapsed();
        }
        self.inserted[usize::from(indexed)] += INSERTS_PER_ROUND;
        Ok(INSERTS_PER_ROUND as f64 / took.as_secs_f64() / 1e3)
    }

    fn search(&mut self) -> Result<f64> {
        let (mut count, mut took) = (0, Duration::ZERO);
        while took < MIN_READ_TIME {
            let city = self.next() % (self.inserted[1] / ROWS_PER_CITY);
            let begun = Stopwatch::now(self.clock);
            let found = self.engine()?.search(city)?;
            took += begun.elapsed();
            if found != ROWS_PER_CITY as usize {
                return Err(format!("{found} rows are in city {city}").into());
            }
            count += 1;
        }
        Ok(f64::from(count) / took.as_secs_f64())
    }
}

/// Reads all files to warm the page cache, and returns their total size.
fn warm_page_cache(dir: &Path) -> Result<f64> {
    let mut bytes = 0.0;
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        bytes += match entry.file_type()?.is_dir() {
            true => warm_page_cache(&entry.path())?,
            false => std::io::copy(&mut std::fs::File::open(entry.path())?, &mut std::io::sink())? as f64,
        };
    }
    Ok(bytes)
}

/// Returns this process's anonymous resident memory in bytes, which excludes the page cache.
fn rss_anon() -> Result<u64> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    let kilobytes = line
        .and_then(|line| line.split_whitespace().next())
        .ok_or("no RssAnon")?;
    Ok(kilobytes.parse::<u64>()? * 1024)
}
