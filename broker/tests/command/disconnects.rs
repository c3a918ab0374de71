//! Connections that drop mid-request: no acknowledged write is lost or duplicated.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use weir::Weir as Database;

use crate::harness::Weir;

/// Number of concurrent clients, each incrementing its own counter.
const COUNTERS: usize = 4;
/// Increments per client.
const INCREMENTS: i64 = 60;

/// A TCP proxy that drops connections.
struct FlakyProxy {
    address: String,
    reliable: Arc<AtomicBool>,
    /// Number of connections dropped so far.
    dropped: Arc<AtomicUsize>,
}

impl FlakyProxy {
    fn start(broker: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = FlakyProxy {
            address: listener.local_addr().unwrap().to_string(),
            reliable: Arc::default(),
            dropped: Arc::default(),
        };
        let (broker, reliable, broken) = (broker.to_owned(), proxy.reliable.clone(), proxy.dropped.clone());
        // The thread runs until the test process exits.
        thread::spawn(move || {
            for (number, client) in listener.incoming().map_while(Result::ok).enumerate() {
                let Ok(server) = TcpStream::connect(&broker) else {
                    continue;
                };
                let both = Arc::new((client, server));
                for (way, spread) in [(true, 7_919), (false, 104_729)] {
                    let (both, reliable, broken) = (both.clone(), reliable.clone(), broken.clone());
                    let limit = 100 + number * spread % 3_000;
                    thread::spawn(move || {
                        let (from, to) = if way { (&both.0, &both.1) } else { (&both.1, &both.0) };
                        if forward(from, to, limit, &reliable) {
                            broken.fetch_add(1, Relaxed);
                        }
                        let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
                    });
                }
            }
        });
        proxy
    }
}

/// Forwards up to `limit` bytes, stopping even in the middle of a message. Returns whether the limit was reached.
fn forward(mut from: &TcpStream, mut to: &TcpStream, limit: usize, reliable: &AtomicBool) -> bool {
    let (mut bytes, mut passed) = ([0; 1 << 16], 0);
    while let Ok(length @ 1..) = from.read(&mut bytes) {
        let left = if reliable.load(Relaxed) {
            length
        } else {
            limit.saturating_sub(passed)
        };
        if to.write_all(&bytes[..length.min(left)]).is_err() {
            return false;
        }
        passed += length;
        if left < length {
            return true;
        }
    }
    false
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_writes_apply_exactly_once_despite_disconnects() {
    let weir = Weir::start_with(tempfile::tempdir().unwrap(), |_| {});
    let proxy = FlakyProxy::start(&weir.kafka);
    proxy.reliable.store(true, Relaxed);
    let db = Database::connect(&proxy.address).await.unwrap();
    db.kv("counts").put("began", "").await.unwrap();
    proxy.reliable.store(false, Relaxed);
    let mut counters = Vec::new();
    for counter in 0..COUNTERS {
        let kv = db.kv("counts");
        counters.push(tokio::spawn(async move {
            for count in 1..=INCREMENTS {
                // The client retries both requests until it gets a response.
                assert_eq!(kv.increment(format!("{counter}"), 1).await.unwrap(), count);
                kv.get("began").await.unwrap().unwrap();
            }
        }));
    }
    let direct = Database::connect(&weir.kafka).await.unwrap().kv("counts");
    for (counter, done) in counters.into_iter().enumerate() {
        done.await.unwrap();
        assert_eq!(direct.increment(format!("{counter}"), 0).await.unwrap(), INCREMENTS);
    }
    assert!(proxy.dropped.load(Relaxed) > 10);
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_misses_no_change_across_disconnects() {
    let weir = Weir::start_with(tempfile::tempdir().unwrap(), |_| {});
    let proxy = FlakyProxy::start(&weir.kafka);
    let direct = Database::connect(&weir.kafka).await.unwrap().kv("news");
    proxy.reliable.store(true, Relaxed);
    let db = Database::connect(&proxy.address).await.unwrap();
    let mut changes = db.kv("news").watch();
    changes.begin().await.unwrap();
    proxy.reliable.store(false, Relaxed);
    let writes = async {
        for number in 0..200 {
            direct.put("n", number.to_string()).await.unwrap();
        }
    };
    let reads = async {
        for number in 0..200 {
            let change = tokio::time::timeout(Duration::from_secs(60), changes.next()).await;
            match change.expect("the watch continues").unwrap().unwrap() {
                weir::KvChange::Put(row) => assert_eq!(row.value, number.to_string()),
                other => panic!("{other:?}"),
            }
        }
    };
    tokio::join!(writes, reads);
}
