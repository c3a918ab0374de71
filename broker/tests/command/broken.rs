//! Connections that break at bad moments: no answered write is lost, and none is done twice.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use weir::Weir as Database;

use crate::starter::Weir;

/// Programs that count at the same time.
const COUNTERS: usize = 4;
/// How often each of them does.
const TIMES: i64 = 60;

/// Stands between programs and a broker, and breaks connections.
struct Breaker {
    address: String,
    calm: Arc<AtomicBool>,
    /// How many it has broken.
    broken: Arc<AtomicUsize>,
}

impl Breaker {
    fn start(broker: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let breaker = Breaker {
            address: listener.local_addr().unwrap().to_string(),
            calm: Arc::default(),
            broken: Arc::default(),
        };
        let (broker, calm, broken) = (broker.to_owned(), breaker.calm.clone(), breaker.broken.clone());
        // It ends with the test's process.
        thread::spawn(move || {
            for (number, client) in listener.incoming().map_while(Result::ok).enumerate() {
                let Ok(server) = TcpStream::connect(&broker) else {
                    continue;
                };
                let both = Arc::new((client, server));
                for (way, spread) in [(true, 7_919), (false, 104_729)] {
                    let (both, calm, broken) = (both.clone(), calm.clone(), broken.clone());
                    let most = 100 + number * spread % 3_000;
                    thread::spawn(move || {
                        let (from, to) = if way { (&both.0, &both.1) } else { (&both.1, &both.0) };
                        if pass(from, to, most, &calm) {
                            broken.fetch_add(1, Relaxed);
                        }
                        let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
                    });
                }
            }
        });
        breaker
    }
}

/// Passes on what one side says until that is so many bytes, wherever in a request or an answer that is. Whether it came to that.
fn pass(mut from: &TcpStream, mut to: &TcpStream, most: usize, calm: &AtomicBool) -> bool {
    let (mut bytes, mut passed) = ([0; 1 << 16], 0);
    while let Ok(length @ 1..) = from.read(&mut bytes) {
        let left = if calm.load(Relaxed) {
            length
        } else {
            most.saturating_sub(passed)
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
async fn no_answered_write_is_lost_and_none_is_doubled() {
    let weir = Weir::start_as(tempfile::tempdir().unwrap(), |_| {});
    let breaker = Breaker::start(&weir.kafka);
    breaker.calm.store(true, Relaxed);
    let db = Database::connect(&breaker.address).await.unwrap();
    db.kv("counts").put("began", "").await.unwrap();
    breaker.calm.store(false, Relaxed);
    let mut counters = Vec::new();
    for counter in 0..COUNTERS {
        let kv = db.kv("counts");
        counters.push(tokio::spawn(async move {
            for count in 1..=TIMES {
                // Both are repeated until they are answered.
                assert_eq!(kv.increment(format!("{counter}"), 1).await.unwrap(), count);
                kv.get("began").await.unwrap().unwrap();
            }
        }));
    }
    let direct = Database::connect(&weir.kafka).await.unwrap().kv("counts");
    for (counter, done) in counters.into_iter().enumerate() {
        done.await.unwrap();
        assert_eq!(direct.increment(format!("{counter}"), 0).await.unwrap(), TIMES);
    }
    assert!(breaker.broken.load(Relaxed) > 10);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watcher_misses_nothing_when_its_connection_breaks() {
    let weir = Weir::start_as(tempfile::tempdir().unwrap(), |_| {});
    let breaker = Breaker::start(&weir.kafka);
    let direct = Database::connect(&weir.kafka).await.unwrap().kv("news");
    breaker.calm.store(true, Relaxed);
    let db = Database::connect(&breaker.address).await.unwrap();
    let mut changes = db.kv("news").watch();
    changes.begin().await.unwrap();
    breaker.calm.store(false, Relaxed);
    let writes = async {
        for number in 0..200 {
            direct.put("n", number.to_string()).await.unwrap();
        }
    };
    let reads = async {
        for number in 0..200 {
            let change = tokio::time::timeout(Duration::from_secs(60), changes.next()).await;
            match change.expect("it goes on").unwrap().unwrap() {
                weir::KvChange::Put(row) => assert_eq!(row.value, number.to_string()),
                other => panic!("{other:?}"),
            }
        }
    };
    tokio::join!(writes, reads);
}
