//! The `weir` crate behaves the same against a broker as with an embedded database.

use weir::Weir as Database;

#[path = "../../../kv-layer/weir/examples/jobs.rs"]
#[expect(dead_code, reason = "it is a program, too")]
mod jobs;
#[path = "../../../kv-layer/weir/examples/remote.rs"]
#[expect(dead_code, reason = "it is a program, too")]
mod renames;
#[path = "../../../kv-layer/weir/examples/users.rs"]
#[expect(dead_code, reason = "it is a program, too")]
mod users;

use crate::harness::Weir;
use crate::shared::run_all;

async fn start_and_connect() -> (Database, Weir) {
    let weir = Weir::start_with(tempfile::tempdir().unwrap(), |_| {});
    (Database::connect(&weir.kafka).await.unwrap(), weir)
}

run_all!(crate::remote::start_and_connect());

#[tokio::test(flavor = "multi_thread")]
async fn examples_print_same_output_embedded_and_remote() {
    let (remote, _weir) = start_and_connect().await;
    let mut printed = Vec::new();
    for db in [Database::memory().unwrap(), remote] {
        let mut out = Vec::new();
        users::run(&db, &mut out).await.unwrap();
        renames::run(&db, 2, &mut out).await.unwrap();
        jobs::run(&db, &mut out).await.unwrap();
        printed.push(String::from_utf8(out).unwrap());
    }
    assert!(printed[0].contains("anna"), "{}", printed[0]);
    assert_eq!(printed[0], printed[1]);
}

#[tokio::test]
async fn connect_errors_give_hints_and_dead_addresses_are_skipped() {
    let closed = std::net::TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let refused = Database::connect(closed.to_string()).await.unwrap_err().to_string();
    assert!(refused.contains("weir serve"), "{refused}");
    let weir = Weir::start_with(tempfile::tempdir().unwrap(), |command| {
        command.args(["--set", "weir.doors=kafka"]);
    });
    let refused = Database::connect(&weir.kafka).await.unwrap_err().to_string();
    assert!(refused.contains("weir.doors"), "{refused}");
    // The client uses the first reachable address.
    let (db, weir) = start_and_connect().await;
    drop(db);
    let both = Database::connect(format!("{closed}, {}", weir.kafka)).await.unwrap();
    both.kv("t").put("a", "1").await.unwrap();
}
