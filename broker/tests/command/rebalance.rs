//! `weir cluster rebalance` and continuous rebalancing, on real brokers.

use std::process::Stdio;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{Weir, captured, weir_with};

const TIMEOUT: Duration = Duration::from_secs(120);

/// Starts the brokers of one cluster. The first three bootstrap it.
struct Nodes {
    subnet: String,
    state: TempDir,
}

impl Nodes {
    fn bootstrap() -> (Self, Vec<Weir>) {
        let state = tempfile::tempdir().unwrap();
        let nodes = Nodes {
            subnet: crate::harness::unique_subnet(),
            state,
        };
        let brokers = thread::scope(|scope| {
            let nodes = &nodes;
            let starting = [1, 2, 3].map(|id| scope.spawn(move || nodes.start(id)));
            starting.map(|broker| broker.join().unwrap())
        });
        (nodes, brokers.into())
    }

    fn start(&self, id: i32) -> Weir {
        let address = |id| format!("{}.{id}:9392", self.subnet);
        let founders = [1, 2, 3].map(|id| format!("{id}@{}", address(id))).join(",");
        Weir::start_with(tempfile::tempdir().unwrap(), |command| {
            command.args(["--node-id", &id.to_string(), "--cluster", &founders]);
            command.args(["--peer-listen", &address(id)]);
            command.args(["--set", "weir.rebalance.disk.reserve.percent=0"]);
            command.args(["--set", "broker.session.timeout.ms=4000"]);
            command.env("XDG_STATE_HOME", self.state.path()).stderr(Stdio::null());
        })
    }
}

fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < TIMEOUT, "timed out waiting until {what}");
        thread::sleep(Duration::from_millis(100));
    }
}

fn dry_run(broker: &Weir) -> Value {
    broker.json(&["cluster", "rebalance", "--dry-run"])
}

/// Returns one statistic for each broker in a rebalance report.
fn column(report: &Value, when: &str, name: &str) -> Vec<u64> {
    let brokers = report["brokers"].as_array().unwrap().iter();
    brokers.map(|it| it[when][name].as_u64().unwrap()).collect()
}

fn partitions(broker: &Weir, topic: &str) -> Vec<Value> {
    broker.json(&["topic", "describe", topic])[0]["partitions"]
        .as_array()
        .unwrap()
        .clone()
}

fn is_led_by_preferred(broker: &Weir, topic: &str) -> bool {
    partitions(broker, topic)
        .iter()
        .all(|it| it["leader"] == it["replicas"][0])
}

fn is_unbalanced(broker: &Weir) -> bool {
    broker
        .cli(&["cluster", "health"])
        .out
        .contains("weir cluster rebalance")
}

fn sorted_lines(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    lines
}

#[test]
fn rebalance_fills_new_broker_after_cancelled_attempt() {
    let (nodes, mut brokers) = Nodes::bootstrap();
    brokers[0].ok(&["topic", "create", "t", "-p", "16", "-r", "3"], "");
    let written: String = (0..200).map(|number| format!("key{number}:{number}\n")).collect();
    for index in 0..16 {
        brokers[0].ok(&["produce", "t", "-p", &index.to_string()], &written);
    }
    wait_until("the preferred replicas lead", || is_led_by_preferred(&brokers[0], "t"));
    assert!(!is_unbalanced(&brokers[0]));
    brokers.push(nodes.start(4));
    let (first, new) = (&brokers[0], &brokers[3]);
    wait_until("the health check warns", || is_unbalanced(first));
    let plan = dry_run(new);
    assert_eq!(column(&plan, "before", "replicas"), [16, 16, 16, 0]);
    assert_eq!(column(&plan, "after", "replicas"), [12; 4]);
    assert_eq!(
        (&plan["copies"]["replicas"], &plan["running"]),
        (&json!(12), &Value::Null)
    );
    let text = first.ok(&["cluster", "rebalance", "--dry-run"], "");
    assert!(
        text.contains("0 -> 12") && text.contains("would move 12 replicas"),
        "{text}"
    );

    // At this rate the second move would start after many minutes.
    let mut slow = weir_with(first, &["cluster", "rebalance", "--throttle", "1"]);
    let slow = slow.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    wait_until("one replica has moved", || {
        dry_run(first)["running"]["moved"]["replicas"] == 1
    });
    assert_eq!(new.json(&["cluster", "rebalance", "--cancel"])["cancelled"], true);
    let slow = captured(slow.wait_with_output().unwrap());
    assert!(
        slow.code == Some(1) && slow.out.contains("cancelled after moving 1 replica"),
        "{}{}",
        slow.out,
        slow.err
    );
    assert_eq!(new.json(&["cluster", "rebalance", "--cancel"])["cancelled"], false);

    let report = first.json(&["cluster", "rebalance"]);
    assert_eq!(
        (&report["state"], &report["moved"]["replicas"]),
        (&json!("done"), &json!(11))
    );
    assert_eq!(column(&report, "after", "replicas"), [12; 4]);
    wait_until("each broker leads four", || {
        column(&dry_run(first), "before", "leaders") == [4; 4]
    });
    assert!(dry_run(first)["moves"] == json!([]) && !is_unbalanced(first));
    let read = first.ok(&["consume", "t", "--exit"], "");
    assert!(sorted_lines(&read) == sorted_lines(&written.repeat(16)));
}

#[test]
fn rebalance_fails_on_standalone_broker() {
    let broker = Weir::start();
    for more in [&[][..], &["--dry-run"], &["--cancel"]] {
        let said = broker.cli(&[&["cluster", "rebalance"], more].concat());
        assert!(
            said.code == Some(1) && said.err.contains("not part of a cluster"),
            "{}",
            said.err
        );
    }
}

/// The controller is killed during a throttled file transfer, and stays dead.
#[test]
fn rebalance_survives_controller_loss_and_recreates_its_replicas() {
    if std::env::var("WEIR_TEST_SIZE").as_deref() != Ok("full") {
        return;
    }
    let (nodes, mut brokers) = Nodes::bootstrap();
    brokers[0].ok(&["topic", "create", "t", "-p", "2", "-r", "3"], "");
    let written = format!("{}\n", "x".repeat(100_000)).repeat(180);
    for index in ["0", "1"] {
        brokers[0].ok(&["produce", "t", "-p", index], &written);
    }
    brokers.extend([4, 5].map(|id| nodes.start(id)));
    let mut slow = weir_with(
        &brokers[4],
        &["cluster", "rebalance", "--throttle=1000", "--output=json"],
    );
    let slow = slow.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    wait_until("the rebalance has started", || {
        dry_run(&brokers[4])["running"]["planned"]["replicas"] == 2
    });
    thread::sleep(Duration::from_secs(5));
    let running = dry_run(&brokers[4])["running"].clone();
    assert_eq!(running["moved"]["replicas"], 0, "the transfer is not throttled");

    let controller = brokers[4].json(&["cluster"])["controller"].as_u64().unwrap();
    drop(brokers.remove(controller as usize - 1));
    let last = &brokers[3];
    wait_until("the next controller waits for it", || {
        let job = &dry_run(last)["running"];
        job["id"] == running["id"] && job["waiting_for"] == json!([controller])
    });
    last.ok(
        &["config", "set", "--all-brokers", "weir.rebalance.dead.broker.ms=0"],
        "",
    );
    last.ok(&["cluster", "rebalance", "--throttle=1000000000"], "");
    let slow = captured(slow.wait_with_output().unwrap());
    assert_eq!(slow.code, Some(0), "{}{}", slow.out, slow.err);
    let replicas = column(&dry_run(last), "before", "replicas");
    assert_eq!(
        (replicas[controller as usize - 1], replicas.iter().sum::<u64>()),
        (0, 6)
    );
    assert!(last.ok(&["consume", "t", "--exit"], "") == written.repeat(2));

    let settings = ["weir.rebalance.enable=true", "weir.rebalance.interval.ms=500"];
    last.ok(&[&["config", "set", "--all-brokers"][..], &settings].concat(), "");
    last.ok(&["config", "set", "--broker", "5", "cordoned.log.dirs=*"], "");
    wait_until("the controller has emptied the cordoned broker", || {
        let plan = dry_run(last);
        column(&plan, "before", "replicas")[4] == 0 && plan["running"].is_null()
    });
}
