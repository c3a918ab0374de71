//! Tests the crate with a real broker and Kafka client.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use rskafka::client::ClientBuilder;
use rskafka::client::partition::{Compression, UnknownTopicHandling};
use rskafka::record::Record;
use weir_testing::{Settings, StartError};

#[tokio::test]
async fn produces_and_fetches_a_record() {
    let weir = weir_testing::start();
    let client = ClientBuilder::new(vec![weir.bootstrap_servers().to_owned()]);
    let client = client.build().await.unwrap();
    client
        .controller_client()
        .unwrap()
        .create_topic("orders", 1, 1, 10_000)
        .await
        .unwrap();
    let partition = client
        .partition_client("orders", 0, UnknownTopicHandling::Retry)
        .await
        .unwrap();
    let record = Record {
        key: None,
        value: Some(b"hello".to_vec()),
        headers: BTreeMap::new(),
        timestamp: chrono::DateTime::UNIX_EPOCH,
    };
    partition
        .produce(vec![record.clone()], Compression::NoCompression)
        .await
        .unwrap();
    let (records, _) = partition.fetch_records(0, 1..1_000, 10_000).await.unwrap();
    assert_eq!(records[0].record, record);
}

#[test]
fn brokers_start_in_parallel() {
    let start = || weir_testing::start().bootstrap_servers().to_owned();
    std::thread::scope(|scope| {
        for started in [(); 4].map(|()| scope.spawn(start)) {
            assert!(started.join().unwrap().starts_with("127.0.0.1:"));
        }
    });
}

#[test]
fn start_error_includes_broker_log() {
    let failed = Settings::new().set("num.partitions", "many").start();
    assert!(matches!(failed, Err(StartError::Ended(_, log)) if log.contains("num.partitions")));
}

#[test]
fn missing_binary_error_includes_path() {
    let failed = Settings::new().binary("/no/such/weir").start();
    assert!(matches!(failed, Err(StartError::NoBinary(text)) if text.contains("/no/such/weir")));
}

#[test]
fn drop_stops_the_broker() {
    let weir = weir_testing::start();
    let process = format!("/proc/{}", weir.pid());
    assert!(Path::new(&process).exists());
    drop(weir);
    assert!(!Path::new(&process).exists());
}

const AS_KILLED: &str = "WEIR_TESTING_AS_KILLED";

/// The child process of `broker_exits_when_test_process_is_killed`. Does nothing unless `AS_KILLED` is set.
#[test]
fn killed() {
    if std::env::var_os(AS_KILLED).is_some() {
        let weir = weir_testing::start();
        println!("broker {}", weir.pid());
        std::thread::sleep(Duration::from_secs(60));
    }
}

#[test]
fn broker_exits_when_test_process_is_killed() {
    use std::io::{BufRead as _, BufReader};
    let mut test = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "killed", "--nocapture"])
        .env(AS_KILLED, "1")
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(test.stdout.take().unwrap())
        .lines()
        .map_while(Result::ok);
    let mut brokers = lines.filter_map(|line| Some(line.split_once("broker ")?.1.to_owned()));
    let process = format!("/proc/{}", brokers.next().unwrap());
    test.kill().unwrap();
    test.wait().unwrap();
    let deadline = Instant::now() + Duration::from_secs(10);
    while is_running(&process) {
        assert!(Instant::now() < deadline, "{process} still runs");
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn is_running(process: &str) -> bool {
    std::fs::read_to_string(format!("{process}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}
