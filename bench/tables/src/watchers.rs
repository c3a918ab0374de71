//! Benchmarks many watchers on one table under write load.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::{Duration, Instant};

use bench::process::Process;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::sleep;
use weir::{Kv, KvChange, KvChanges, Weir};

use crate::CommonOptions;
use crate::measure::{Begun, Peak, Result, figure, in_time, mebibytes, middle};
use crate::server::Server;

const TOPIC: &str = "rows";
const VALUE: [u8; 100] = [b'v'; 100];
/// Time for freed memory to return to the OS.
const MEMORY_RELEASE_TIME: Duration = Duration::from_secs(20);
/// Number of sequential writes in the latency measurement.
const LATENCY_WRITES: u64 = 50;

#[derive(clap::Args)]
pub struct Options {
    /// Number of watchers
    #[arg(long, default_value_t = 1_000)]
    watchers: u64,
    /// Number of concurrent writers
    #[arg(long, default_value_t = 64)]
    writers: u64,
    /// Duration of the write load
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Watch through a broker over HTTP instead of in this process
    #[arg(long)]
    broker: bool,
}

/// Counts the changes received by all watchers.
#[derive(Default)]
struct ChangeCounter {
    changes: AtomicU64,
    awaited: AtomicU64,
    all: Notify,
}

impl ChangeCounter {
    /// Waits until the total reaches `changes`.
    async fn wait_for(&self, changes: u64) {
        self.awaited.store(changes, SeqCst);
        while self.changes.load(SeqCst) < changes {
            self.all.notified().await;
        }
    }

    fn add(&self, changes: u64) {
        let before = self.changes.fetch_add(changes, SeqCst);
        if (before + 1..=before + changes).contains(&self.awaited.load(SeqCst)) {
            self.all.notify_one();
        }
    }
}

pub async fn run(common: &CommonOptions, options: &Options) -> Result<()> {
    let dir = common.temp_dir()?;
    let server = options
        .broker
        .then(|| Server::weir(&common.weir, dir.path()))
        .transpose()?;
    let (db, process) = match &server {
        Some(server) => (Weir::connect(&server.address).await?, server.process()),
        None => (Weir::open(dir.path())?, Process::own()),
    };
    let rows = db.kv(TOPIC);
    rows.put("first", VALUE).await?;
    let (seen, before) = (Arc::new(ChangeCounter::default()), process.rss_anon()?);
    let mut watching = JoinSet::new();
    for _ in 0..options.watchers {
        match &server {
            Some(server) => {
                let stream = in_time("a watcher", open_http_watch(&server.address)).await??;
                watching.spawn(count_http_events(stream, seen.clone()));
            }
            None => {
                let mut changes = rows.watch();
                in_time("a watcher", changes.begin()).await??;
                watching.spawn(watch(changes, seen.clone()));
            }
        }
    }
    let (mut answered, mut delivery_ms) = (Vec::new(), Vec::new());
    for row in 0..LATENCY_WRITES {
        let begun = Instant::now();
        rows.put(row.to_string(), VALUE).await?;
        answered.push(begun.elapsed().as_secs_f64() * 1e3);
        wait_for_delivery(&mut watching, &seen, (row + 1) * options.watchers).await?;
        delivery_ms.push(begun.elapsed().as_secs_f64() * 1e3);
    }
    let watchers = format!("{} watchers", options.watchers);
    figure(
        &format!("{watchers}: milliseconds until a write is acknowledged"),
        middle(&mut answered),
    );
    figure(
        &format!("{watchers}: milliseconds until all have seen it"),
        middle(&mut delivery_ms),
    );
    let each = process.rss_anon()?.saturating_sub(before) as f64 / options.watchers as f64 / 1024.0;
    figure(&format!("{watchers}: memory of each, KiB"), each);

    let (begun, peak) = (Begun::now(process)?, Peak::of(process));
    let written = write(&rows, options).await?;
    let (took, so_far) = (
        begun.took()?,
        seen.changes.load(SeqCst) - LATENCY_WRITES * options.watchers,
    );
    figure(&format!("{watchers}: writes per second"), written as f64 / took.seconds);
    figure(
        &format!("{watchers}: changes delivered per second during the writes"),
        so_far as f64 / took.seconds,
    );
    wait_for_delivery(&mut watching, &seen, (LATENCY_WRITES + written) * options.watchers).await?;
    let all = begun.took()?;
    figure(
        &format!("{watchers}: seconds from the last write until all have seen it"),
        all.seconds - took.seconds,
    );
    let changes = (written * options.watchers) as f64;
    figure(
        &format!("{watchers}: changes delivered per CPU second"),
        changes / all.cpu,
    );
    figure(&format!("{watchers}: peak memory, MiB"), peak.mebibytes());
    watching.shutdown().await;
    sleep(MEMORY_RELEASE_TIME).await;
    figure(
        &format!("{watchers}: memory some time after they are gone, MiB"),
        mebibytes(process.rss_anon()?),
    );
    Ok(())
}

/// Counts changes, and checks that their offsets strictly increase.
async fn watch(mut changes: KvChanges, seen: Arc<ChangeCounter>) -> Result<()> {
    let mut last = -1;
    while let Some(change) = changes.next().await {
        match change? {
            KvChange::Put(row) if row.revision.offset > last => last = row.revision.offset,
            other => return Err(format!("unexpected {other:?} after {last}").into()),
        }
        seen.add(1);
    }
    Ok(())
}

/// Opens a watch over HTTP.
async fn open_http_watch(address: &str) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(address).await?;
    let request = format!("GET /kv/{TOPIC}?watch HTTP/1.1\r\nHost: localhost\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut head = Vec::new();
    while !head.windows(4).any(|end| end == b"\r\n\r\n") {
        if stream.read_buf(&mut head).await? == 0 {
            break;
        }
    }
    match head.starts_with(b"HTTP/1.1 200") {
        true => Ok(stream),
        false => Err(String::from_utf8_lossy(&head).into()),
    }
}

/// Counts events without parsing them, so that the broker is the bottleneck. Each event has exactly one `{`, because
/// the values are not JSON objects.
async fn count_http_events(mut stream: TcpStream, seen: Arc<ChangeCounter>) -> Result<()> {
    let mut text = vec![0; 16 << 10];
    loop {
        let length = stream.read(&mut text).await?;
        if length == 0 {
            return Ok(());
        }
        let events = text[..length].iter().filter(|byte| **byte == b'{').count();
        seen.add(events as u64);
    }
}

/// Waits until the watchers have received `changes` changes in total. Fails if a watcher ends.
async fn wait_for_delivery(watching: &mut JoinSet<Result<()>>, seen: &ChangeCounter, changes: u64) -> Result<()> {
    let all = async {
        tokio::select! {
            () = seen.wait_for(changes) => Ok(()),
            Some(ended) = watching.join_next() => {
                ended??;
                Err("a watcher has ended".into())
            }
        }
    };
    let done = in_time("the last change", all).await;
    done.map_err(|late| format!("{late}; {} of {changes} changes were seen", seen.changes.load(SeqCst)))?
}

/// Writes distinct keys for `options.seconds`, and returns the number written.
async fn write(rows: &Kv, options: &Options) -> Result<u64> {
    let (end, count) = (
        Instant::now() + Duration::from_secs(options.seconds),
        Arc::new(AtomicU64::new(0)),
    );
    let mut writing = JoinSet::new();
    for _ in 0..options.writers {
        let (rows, count) = (rows.clone(), count.clone());
        writing.spawn(async move {
            while Instant::now() < end {
                let row = LATENCY_WRITES + count.fetch_add(1, Relaxed);
                rows.put(row.to_string(), VALUE).await?;
            }
            Ok::<_, weir::Error>(())
        });
    }
    while let Some(ended) = in_time("the last writes", writing.join_next()).await? {
        ended??;
    }
    Ok(count.load(Relaxed))
}
