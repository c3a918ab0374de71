//! Transactions on an in-memory database. Each transfers one unit between two accounts.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use bench::process::Process;
use tokio::task::JoinSet;
use weir::{Error, Weir};

use crate::measure::{Begun, Result, figure, in_time, mebibytes, middle};

const TOPIC: &str = "accounts";
/// Each account's initial balance.
const BALANCE: i64 = 1_000;

#[derive(clap::Args)]
pub struct Options {
    /// Number of rows; each transaction picks two
    #[arg(long, default_value_t = 100_000)]
    keys: u64,
    /// Number of concurrent transactions
    #[arg(long, default_value_t = 64)]
    at_once: usize,
    /// Number of rounds, after one warm-up round
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Duration of each round
    #[arg(long, default_value_t = 5)]
    seconds: u64,
}

pub async fn run(options: &Options) -> Result<()> {
    let db = Weir::memory()?;
    let accounts = db.kv(TOPIC);
    let rows = (0..options.keys).map(|number| (key(number), BALANCE.to_string()));
    accounts.put_many(rows).await?;
    let (mut a_second, mut a_cpu_second, mut again) = (Vec::new(), Vec::new(), Vec::new());
    for round in 0..=options.rounds {
        let (begun, tried) = (Begun::now(Process::own())?, Arc::new(AtomicU64::new(0)));
        let done = in_time("transactions", run_transfers(&db, options, &tried)).await?? as f64;
        let took = begun.took()?;
        eprintln!(
            "{:8.0} a second{:8.0} a CPU second",
            done / took.seconds,
            done / took.cpu
        );
        if round > 0 {
            a_second.push(done / took.seconds);
            a_cpu_second.push(done / took.cpu);
            again.push(tried.load(Relaxed) as f64 / done * 100.0 - 100.0);
        }
    }
    let (mut count, mut sum) = (0, 0);
    for row in accounts.scan().await? {
        (count, sum) = (count + 1, sum + parse_balance(Some(&row?.value))?);
    }
    if (count, sum) != (options.keys, BALANCE * options.keys as i64) {
        return Err(format!("the sum of {count} rows changed to {sum}").into());
    }
    figure("transactions per second", middle(&mut a_second));
    figure("transactions per CPU second", middle(&mut a_cpu_second));
    figure("transactions retried, %", middle(&mut again));
    figure("memory afterwards, MiB", mebibytes(Process::own().rss_anon()?));
    Ok(())
}

/// Runs transactions for `options.seconds`, and returns the number committed.
async fn run_transfers(db: &Weir, options: &Options, tried: &Arc<AtomicU64>) -> Result<u64> {
    let end = Instant::now() + Duration::from_secs(options.seconds);
    let mut running = JoinSet::new();
    for _ in 0..options.at_once {
        let (db, tried, keys) = (db.clone(), tried.clone(), options.keys);
        running.spawn(async move {
            let mut count = 0;
            while Instant::now() < end {
                let from = rand::random_range(0..keys);
                let to = (from + rand::random_range(1..keys)) % keys;
                transfer_one(&db, &key(from), &key(to), &tried).await?;
                count += 1;
            }
            Result::Ok(count)
        });
    }
    let mut count = 0;
    while let Some(ended) = running.join_next().await {
        count += ended??;
    }
    Ok(count)
}

async fn transfer_one(db: &Weir, from: &str, to: &str, tried: &AtomicU64) -> weir::Result<()> {
    db.transaction(async |tx| {
        tried.fetch_add(1, Relaxed);
        let accounts = tx.kv(TOPIC);
        let has = parse_balance(accounts.get(from).await?.as_deref())?;
        let gets = parse_balance(accounts.get(to).await?.as_deref())?;
        accounts.put(from, (has - 1).to_string()).await?;
        accounts.put(to, (gets + 1).to_string()).await
    })
    .await
}

fn key(number: u64) -> String {
    format!("{number:016}")
}

fn parse_balance(value: Option<&[u8]>) -> weir::Result<i64> {
    let text = value.and_then(|value| std::str::from_utf8(value).ok());
    let number = text.and_then(|text| text.parse().ok());
    number.ok_or_else(|| Error::invalid("a row is missing or not a number"))
}
