//! Benchmarks maximum-size rows, embedded and against a broker.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use bench::process::Process;
use serde::{Deserialize, Serialize};
use weir::{Change, Collection, Error, Weir};

use crate::CommonOptions;
use crate::measure::{Peak, Result, figure, in_time, mebibytes};
use crate::server::Server;

/// The default of `max.message.bytes`.
const DEFAULT_MAX_MESSAGE_BYTES: usize = (1 << 20) + 12;
/// Upper bound on a row's encoding overhead.
const MAX_ROW_OVERHEAD: usize = 1_024;
/// Number of distinct values of the indexed `kind` field.
const KINDS: u64 = 4;
/// The first row id, chosen so that all ids have the same length.
const FIRST_ID: u64 = 1_000;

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

pub async fn run(common: &CommonOptions, options: &Options) -> Result<()> {
    let dir = common.temp_dir()?;
    let data = dir.path();
    let program = format!("{:.0} MiB, embedded", mebibytes(DEFAULT_MAX_MESSAGE_BYTES as u64));
    measure(
        &program,
        Weir::open(data)?,
        Process::own(),
        DEFAULT_MAX_MESSAGE_BYTES,
        options,
    )
    .await?;
    let server = Server::weir(&common.weir, data)?;
    for (limit, is_raised) in [(DEFAULT_MAX_MESSAGE_BYTES, false), (options.raised, true)] {
        if is_raised {
            set_max_message_bytes(&common.weir, &server.address, limit)?;
        }
        let title = format!("{:.0} MiB, via a broker", mebibytes(limit as u64));
        let db = Weir::connect(&server.address).await?;
        measure(&title, db, server.process(), limit, options).await?;
    }
    drop(server);
    let program = format!("{:.0} MiB, embedded", mebibytes(options.raised as u64));
    measure(&program, Weir::open(data)?, Process::own(), options.raised, options).await
}

fn set_max_message_bytes(weir: &Path, address: &str, limit: usize) -> Result<()> {
    let mut command = Command::new(weir);
    command.args(["--bootstrap-server", address, "config", "set", "--topic", "large"]);
    match command.arg(format!("max.message.bytes={limit}")).output()? {
        done if done.status.success() => Ok(()),
        failed => Err(String::from_utf8_lossy(&failed.stderr).into()),
    }
}

async fn measure(title: &str, db: Weir, process: Process, limit: usize, options: &Options) -> Result<()> {
    let (rows, before, peak) = (db.collection::<Large>(), process.rss_anon()?, Peak::of(process));
    let (length, refusal) = in_time("the largest row", find_max_text_length(&rows, limit)).await??;
    eprintln!("{title}: one more byte is rejected: {refusal}");
    figure(&format!("{title}: bytes of the largest text"), length as f64);
    let count = ((options.mebibytes << 20) / length).max(KINDS as usize) as u64;
    let ids = FIRST_ID..FIRST_ID + count;
    let (row, of_kind) = (|id| Large::new(id, length), |count: u64| count.div_ceil(KINDS));
    let report_rate = |what: &str, rows: u64, begun: Instant| {
        let rate = mebibytes(rows * length as u64) / begun.elapsed().as_secs_f64();
        figure(&format!("{title}: {what}, MiB per second"), rate);
    };

    let begun = Instant::now();
    for id in ids.clone() {
        in_time("a put", rows.put(&row(id))).await??;
    }
    report_rate("puts, one at a time", count, begun);

    let begun = Instant::now();
    for id in ids.clone() {
        check_row(in_time("a get", rows.get(id)).await??, id, length)?;
    }
    report_rate("gets", count, begun);

    let begun = Instant::now();
    let found = in_time("a search", rows.find(|row| row.kind.eq(0)).into_future()).await??;
    report_rate("index search", of_kind(count), begun);
    check_row_count("index search", found.len() as u64, of_kind(count))?;
    for found in found {
        let id = found.id;
        check_row(Some(found), id, length)?;
    }

    let (begun, mut listed, mut after) = (Instant::now(), ids.clone(), None);
    loop {
        let all = rows.all().limit(10);
        let all = after.take().into_iter().fold(all, |all, after| all.after(after));
        let page = in_time("a page", all.page()).await??;
        for found in page.rows {
            check_row(Some(found), listed.next().ok_or("duplicate row")?, length)?;
        }
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    report_rate("pages", count, begun);
    check_row_count("all pages", count - listed.count() as u64, count)?;

    let begun = Instant::now();
    let mut changes = rows.watch().with_current();
    for id in ids.clone() {
        let Some(Change::Put { row, .. }) = in_time("a change", changes.next()).await?.transpose()? else {
            return Err("a watcher received an event that is not a row".into());
        };
        check_row(Some(row), id, length)?;
    }
    report_rate("a new watcher's initial rows", count, begun);
    let begun = Instant::now();
    rows.put(&row(FIRST_ID)).await?;
    match in_time("a new change", changes.next()).await?.transpose()? {
        Some(Change::Put { row, .. }) => check_row(Some(row), FIRST_ID, length)?,
        _ => return Err("a watcher missed a new row".into()),
    }
    report_rate("a row put and watched", 1, begun);

    for id in ids.clone() {
        rows.delete(id).await?;
    }
    figure(&format!("{title}: memory before, MiB"), mebibytes(before));
    figure(&format!("{title}: peak memory, MiB"), peak.mebibytes());
    figure(&format!("{title}: memory after, MiB"), mebibytes(process.rss_anon()?));
    Ok(())
}

/// Finds the longest accepted text by binary search. Also returns the error for a longer one.
async fn find_max_text_length(rows: &Collection<Large>, limit: usize) -> Result<(usize, String)> {
    let (mut fits, mut too_long, mut refusal) = (limit - MAX_ROW_OVERHEAD, limit + 1, None);
    rows.put(&Large::new(FIRST_ID, fits)).await?;
    while too_long - fits > 1 {
        let length = fits.midpoint(too_long);
        match rows.put(&Large::new(FIRST_ID, length)).await {
            Ok(_) => fits = length,
            Err(error @ Error::TooLarge { .. }) => (too_long, refusal) = (length, Some(error.to_string())),
            Err(error) => return Err(error.into()),
        }
    }
    Ok((fits, refusal.ok_or("no row was refused")?))
}

fn check_row(found: Option<Large>, id: u64, length: usize) -> Result<()> {
    match found == Some(Large::new(id, length)) {
        true => Ok(()),
        false => Err(format!("row {id} is not what was written").into()),
    }
}

fn check_row_count(what: &str, found: u64, count: u64) -> Result<()> {
    match found == count {
        true => Ok(()),
        false => Err(format!("{what}: {found} rows, not {count}").into()),
    }
}
