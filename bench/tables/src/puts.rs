//! Durable puts from many writers, each of which waits for a response before its next put.

mod etcd;
mod plain;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use clap::ValueEnum;
use tokio::task::JoinSet;
use tokio::time::sleep;
use weir::Weir;

use crate::CommonOptions;
use crate::measure::{Begun, Result, figure, in_time, middle};
use crate::server::Server;
use etcd::Etcd;
use plain::{Plain, Protocol};

const VALUE_LEN: usize = 100;
const WARM_UP: Duration = Duration::from_secs(2);

#[derive(clap::Args)]
pub struct Options {
    /// Number of concurrent writers
    #[arg(long, default_value_t = 64)]
    writers: usize,
    /// Size of the key space
    #[arg(long, default_value_t = 1_000_000)]
    keys: u64,
    /// Rounds per server
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Duration of each round
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Servers to measure, in order
    #[arg(long, value_delimiter = ',', default_value = "weir-http,weir-redis,etcd,etcd-one")]
    servers: Vec<Kind>,
    /// The `etcd` binary
    #[arg(long, default_value = "etcd")]
    etcd: PathBuf,
}

/// A server and its client protocol.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Kind {
    /// Weir, with `PUT /kv/TOPIC/KEY`
    WeirHttp,
    /// Weir, with Redis `SET`
    WeirRedis,
    /// etcd, a connection for each writer
    Etcd,
    /// etcd, one connection for all writers
    EtcdOne,
}

impl Kind {
    fn title(self) -> &'static str {
        match self {
            Kind::WeirHttp => "Weir by HTTP",
            Kind::WeirRedis => "Weir by Redis' protocol",
            Kind::Etcd => "etcd",
            Kind::EtcdOne => "etcd by one connection",
        }
    }

    fn start(self, common: &CommonOptions, options: &Options, data: &Path) -> Result<Server> {
        match self {
            Kind::WeirHttp | Kind::WeirRedis => Server::weir(&common.weir, data),
            Kind::Etcd | Kind::EtcdOne => Server::etcd(&options.etcd, data),
        }
    }

    async fn writers(self, address: &str, count: usize) -> Result<Vec<Writer>> {
        let mut writers = Vec::with_capacity(count);
        if self == Kind::EtcdOne {
            let etcd = Etcd::connect(address).await?;
            writers.resize_with(count, || Writer::Etcd(etcd.clone()));
        }
        while writers.len() < count {
            writers.push(match self {
                Kind::WeirHttp => Writer::Plain(Plain::connect(address, Protocol::Http).await?),
                Kind::WeirRedis => Writer::Plain(Plain::connect(address, Protocol::Redis).await?),
                Kind::Etcd | Kind::EtcdOne => Writer::Etcd(Etcd::connect(address).await?),
            });
        }
        Ok(writers)
    }
}

enum Writer {
    Plain(Plain),
    Etcd(Etcd),
}

impl Writer {
    async fn put(&mut self, key: &str, value: &[u8]) -> Result<()> {
        match self {
            Writer::Plain(plain) => plain.put(key, value).await,
            Writer::Etcd(etcd) => etcd.put(key, value).await,
        }
    }
}

/// A server and its results.
struct ServerResults {
    kind: Kind,
    server: Server,
    /// Each round's puts per second, and per second of server CPU time.
    puts: [Vec<f64>; 2],
}

pub async fn run(common: &CommonOptions, options: &Options) -> Result<()> {
    let dir = common.temp_dir()?;
    let mut all = Vec::new();
    for (number, kind) in options.servers.iter().enumerate() {
        let server = kind.start(common, options, &dir.path().join(number.to_string()))?;
        if *kind == Kind::WeirHttp {
            // Create a bytes table first, because an HTTP put would create a JSON table.
            let db = Weir::connect(&server.address).await?;
            db.kv(plain::TOPIC).put("first", "").await?;
        }
        all.push(ServerResults {
            kind: *kind,
            server,
            puts: Default::default(),
        });
    }
    for _ in 0..options.rounds {
        for measured in &mut all {
            let puts = measure(measured.kind, &measured.server, options).await?;
            let name = measured.kind.title();
            eprintln!("{name:26}{:8.0} a second{:8.0} a CPU second", puts[0], puts[1]);
            for (of_all, puts) in measured.puts.iter_mut().zip(puts) {
                of_all.push(puts);
            }
        }
        // Alternate the order, so that no server always runs first.
        all.reverse();
    }
    all.sort_by_key(|measured| options.servers.iter().position(|kind| *kind == measured.kind));
    for (index, what) in ["per second", "per server CPU second"].into_iter().enumerate() {
        for measured in &mut all {
            let title = format!("durable puts {what}, {}", measured.kind.title());
            figure(&title, middle(&mut measured.puts[index]));
        }
    }
    Ok(())
}

async fn measure(kind: Kind, server: &Server, options: &Options) -> Result<[f64; 2]> {
    let (count, is_over) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
    let mut writers = JoinSet::new();
    for mut writer in kind.writers(&server.address, options.writers).await? {
        let (count, is_over, keys) = (count.clone(), is_over.clone(), options.keys);
        writers.spawn(async move {
            while !is_over.load(Relaxed) {
                let key = format!("{:016}", rand::random_range(0..keys));
                writer.put(&key, &rand::random::<[u8; VALUE_LEN]>()).await?;
                count.fetch_add(1, Relaxed);
            }
            Result::Ok(())
        });
    }
    sleep(WARM_UP).await;
    let (begun, before) = (Begun::now(server.process())?, count.load(Relaxed));
    sleep(Duration::from_secs(options.seconds)).await;
    let (took, done) = (begun.took()?, (count.load(Relaxed) - before) as f64);
    is_over.store(true, Relaxed);
    while let Some(ended) = in_time("the last puts", writers.join_next()).await? {
        ended??;
    }
    Ok([done / took.seconds, done / took.cpu])
}
