//! Benchmarks a database with many tables, which one process creates and another reopens.

use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use bench::process::Process;
use clap::ValueEnum;
use tokio::task::JoinSet;
use weir::{Kv, Weir};

use crate::CommonOptions;
use crate::measure::{Result, figure, mebibytes};

/// Number of tables accessed concurrently.
const CONCURRENCY: usize = 64;

#[derive(clap::Args)]
pub struct Options {
    /// Number of tables
    #[arg(long, default_value_t = 5_000)]
    tables: u64,
    /// Rows per table
    #[arg(long, default_value_t = 10)]
    rows: u64,
    /// Run only this step, with the data directly in `--dir`
    #[arg(long, hide = true)]
    step: Option<Step>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Step {
    Make,
    Open,
}

pub async fn run(common: &CommonOptions, options: &Options) -> Result<()> {
    match options.step {
        Some(Step::Make) => create_tables(&common.dir, options).await,
        Some(Step::Open) => open(&common.dir, options).await,
        None => {
            let dir = common.temp_dir()?;
            ["make", "open"].into_iter().try_for_each(|step| {
                let mut command = Command::new(std::env::current_exe()?);
                command.args(["many", "--tables", &options.tables.to_string()]);
                command.args([
                    "--rows",
                    &options.rows.to_string(),
                    "--threads",
                    &common.threads.to_string(),
                ]);
                command.args(["--step", step, "--dir"]);
                match command.arg(dir.path()).status()?.success() {
                    true => Ok(()),
                    false => Err(format!("'{step}' failed").into()),
                }
            })
        }
    }
}

async fn create_tables(dir: &Path, options: &Options) -> Result<()> {
    let db = Weir::open(dir)?;
    let (begun, rows) = (Instant::now(), options.rows);
    let fill = move |table: Kv| async move {
        let rows = (0..rows).map(|row| (row.to_string(), table.topic().to_owned()));
        table.put_many(rows).await.map(drop)
    };
    // Time each tenth separately, because creation may slow down as tables accumulate.
    let tenth = options.tables.div_ceil(10);
    let mut rates = Vec::new();
    for first in (0..options.tables).step_by(tenth as usize) {
        let (tables, begun) = (first..(first + tenth).min(options.tables), Instant::now());
        let count = (tables.end - tables.start) as f64;
        for_each_table(&db, tables, fill).await?;
        rates.push(count / begun.elapsed().as_secs_f64());
        eprintln!("{:8.0} tables per second", rates[rates.len() - 1]);
    }
    figure("seconds to create all tables", begun.elapsed().as_secs_f64());
    figure("tables created per second, the first tenth", rates[0]);
    figure("tables created per second, the last tenth", rates[rates.len() - 1]);
    report_resource_usage("after creation")?;
    close(db);
    Ok(())
}

async fn open(dir: &Path, options: &Options) -> Result<()> {
    let begun = Instant::now();
    let db = Weir::open(dir)?;
    figure("seconds to open the database", begun.elapsed().as_secs_f64());
    report_resource_usage("after opening")?;
    let (begun, last) = (Instant::now(), (options.rows - 1).to_string());
    let read = move |table: Kv| {
        let last = last.clone();
        async move {
            match table.get(last).await? {
                Some(value) if value == table.topic() => Ok(()),
                _ => Err(weir::Error::invalid(format!("{} has lost a row", table.topic()))),
            }
        }
    };
    for_each_table(&db, 0..options.tables, read).await?;
    figure("seconds to read a row of each", begun.elapsed().as_secs_f64());
    report_resource_usage("after that")?;
    let begun = Instant::now();
    for_each_table(&db, 0..options.tables, |table| async move {
        table.put("0", "new").await.map(drop)
    })
    .await?;
    figure("seconds to write a row of each", begun.elapsed().as_secs_f64());
    report_resource_usage("after that")?;
    close(db);
    Ok(())
}

/// Runs `work` on each table, `CONCURRENCY` at a time.
async fn for_each_table<F: Future<Output = weir::Result<()>> + Send + 'static>(
    db: &Weir,
    tables: Range<u64>,
    work: impl Fn(Kv) -> F + Clone + Send + 'static,
) -> Result<()> {
    let mut running = JoinSet::new();
    for first in tables.clone().take(CONCURRENCY) {
        let (db, work, tables) = (db.clone(), work.clone(), first..tables.end);
        running.spawn(async move {
            for table in tables.step_by(CONCURRENCY) {
                work(db.kv(&format!("table-{table}"))).await?;
            }
            Ok::<_, weir::Error>(())
        });
    }
    while let Some(ended) = running.join_next().await {
        ended??;
    }
    Ok(())
}

fn report_resource_usage(when: &str) -> Result<()> {
    figure(&format!("memory {when}, MiB"), mebibytes(Process::own().rss_anon()?));
    let files = std::fs::read_dir("/proc/self/fd")?.count();
    figure(&format!("open files {when}"), files as f64);
    Ok(())
}

fn close(db: Weir) {
    let begun = Instant::now();
    drop(db);
    figure("seconds to close the database", begun.elapsed().as_secs_f64());
}
