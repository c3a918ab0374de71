//! Benchmarks maximum-size rows, embedded and against a broker.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use bench::process::Process;
use serde::{Deserialize, Serialize};
use weir::{Change, Collection, Error, Weir};

use crate::Place;
use crate::measure::{Peak, Result, figure, in_time, mebibytes};
use crate::server::Server;

/// The default of `max.message.bytes`.
const DEFAULT: usize = (1 << 20) + 12;
/// Upper bound on a row's encoding overhead.
const FRAME: usize = 1_024;
/// Number of distinct values of the indexed `kind` field.
const KINDS: u64 = 4;
/// The first row id, chosen so that all ids have the same length.
const FIRST: u64 = 1_000;

#[derive(clap::Args)]
pub struct Options {
    /// The raised value of `max.message.bytes`
    #[arg(long, default_value_t = 16 << 20)]
    raised: usize,
    /// MiB to write in each case
    #[arg(long, default_value_t = 128)]
    mebibytes: usize,
}

#[derive(Collection, Serialize, Deserialize, PartialEq)]
#[collection("large")]
struct Large {
    #[key]
    id: u64,
    #[index]
    kind: u64,
    text: String,
}

impl Large {
    fn new(id: u64, length: usize) -> Self {
        let mut text = "x".repeat(length);
        text.replace_range(..8, &format!("{id:08}"));
        Large {
            id,
            kind: id % KINDS,
            text,
        }
    }
}

pub async fn run(place: &Place, options: &Options) -> Result<()> {
    let dir = place.fresh()?;
    let data = dir.path();
    let program = format!("{:.0} MiB, embedded", mebibytes(DEFAULT as u64));
    measure(&program, Weir::open(data)?, Process::own(), DEFAULT, options).await?;
    let server = Server::weir(&place.weir, data)?;
    for (limit, is_raised) in [(DEFAULT, false), (options.raised, true)] {
        if is_raised {
            raise(&place.weir, &server.address, limit)?;
        }
        let title = format!("{:.0} MiB, via a broker", mebibytes(limit as u64));
        let db = Weir::connect(&server.address).await?;
        measure(&title, db, server.process(), limit, options).await?;
    }
    drop(server);
    let program = format!("{:.0} MiB, embedded", mebibytes(options.raised as u64));
    measure(&program, Weir::open(data)?, Process::own(), options.raised, options).await
}

fn raise(weir: &Path, address: &str, limit: usize) -> Result<()> {
    let mut command = Command::new(weir);
    command.args(["--bootstrap-server", address, "config", "set", "--topic", "large"]);
    match command.arg(format!("max.message.bytes={limit}")).output()? {
        done if done.status.success() => Ok(()),
        failed => Err(String::from_utf8_lossy(&failed.stderr).into()),
    }
}

async fn measure(title: &str, db: Weir, process: Process, limit: usize, options: &Options) -> Result<()> {
    let (rows, before, peak) = (db.collection::<Large>(), process.rss_anon()?, Peak::of(process));
    let (length, refusal) = in_time("the largest row", largest(&rows, limit)).await??;
    eprintln!("{title}: one more byte is rejected: {refusal}");
    figure(&format!("{title}: bytes of the largest text"), length as f64);
    let count = ((options.mebibytes << 20) / length).max(KINDS as usize) as u64;
    let ids = FIRST..FIRST + count;
    let (row, of_kind) = (|id| Large::new(id, length), |count: u64| count.div_ceil(KINDS));
    let fast = |what: &str, rows: u64, begun: Instant| {
        let rate = mebibytes(rows * length as u64) / begun.elapsed().as_secs_f64();
        figure(&format!("{title}: {what}, MiB per second"), rate);
    };

    let begun = Instant::now();
    for id in ids.clone() {
        in_time("a put", rows.put(&row(id))).await??;
    }
    fast("puts, one at a time", count, begun);

    let begun = Instant::now();
    for id in ids.clone() {
        same(in_time("a get", rows.get(id)).await??, id, length)?;
    }
    fast("gets", count, begun);

    let begun = Instant::now();
    let found = in_time("a search", rows.find(|row| row.kind.eq(0)).into_future()).await??;
    fast("index search", of_kind(count), begun);
    expect("index search", found.len() as u64, of_kind(count))?;
    for found in found {
        let id = found.id;
        same(Some(found), id, length)?;
    }

    let (begun, mut listed, mut after) = (Instant::now(), ids.clone(), None);
    loop {
        let all = rows.all().limit(10);
        let all = after.take().into_iter().fold(all, |all, after| all.after(after));
        let page = in_time("a page", all.page()).await??;
        for found in page.rows {
            same(Some(found), listed.next().ok_or("duplicate row")?, length)?;
        }
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    fast("pages", count, begun);
    expect("all pages", count - listed.count() as u64, count)?;

    let begun = Instant::now();
    let mut changes = rows.watch().with_current();
    for id in ids.clone() {
        let Some(Change::Put { row, .. }) = in_time("a change", changes.next()).await?.transpose()? else {
            return Err("a watcher received an event that is not a row".into());
        };
        same(Some(row), id, length)?;
    }
    fast("a new watcher's initial rows", count, begun);
    let begun = Instant::now();
    rows.put(&row(FIRST)).await?;
    match in_time("a new change", changes.next()).await?.transpose()? {
        Some(Change::Put { row, .. }) => same(Some(row), FIRST, length)?,
        _ => return Err("a watcher missed a new row".into()),
    }
    fast("a row put and watched", 1, begun);

    for id in ids.clone() {
        rows.delete(id).await?;
    }
    figure(&format!("{title}: memory before, MiB"), mebibytes(before));
    figure(&format!("{title}: peak memory, MiB"), peak.mebibytes());
    figure(&format!("{title}: memory after, MiB"), mebibytes(process.rss_anon()?));
    Ok(())
}

/// Finds the longest accepted text by binary search. Also returns the error for a longer one.
async fn largest(rows: &Collection<Large>, limit: usize) -> Result<(usize, String)> {
    let (mut fits, mut too_long, mut refusal) = (limit - FRAME, limit + 1, None);
    rows.put(&Large::new(FIRST, fits)).await?;
    while too_long - fits > 1 {
        let length = fits.midpoint(too_long);
        match rows.put(&Large::new(FIRST, length)).await {
            Ok(_) => fits = length,
            Err(error @ Error::TooLarge { .. }) => (too_long, refusal) = (length, Some(error.to_string())),
            Err(error) => return Err(error.into()),
        }
    }
    Ok((fits, refusal.ok_or("no row was refused")?))
}

fn same(found: Option<Large>, id: u64, length: usize) -> Result<()> {
    match found == Some(Large::new(id, length)) {
        true => Ok(()),
        false => Err(format!("row {id} is not what was written").into()),
    }
}

fn expect(what: &str, found: u64, count: u64) -> Result<()> {
    match found == count {
        true => Ok(()),
        false => Err(format!("{what}: {found} rows, not {count}").into()),
    }
}
