//! Unclean recovery with `weir cluster recover` after the loss of a majority, and the metrics during the outage.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crash_tests::binary;
use crash_tests::cluster::{Cluster, MAX_WAIT, create_topic, short_intervals, without_tie_breakers};

/// Runs a `weir` command. Returns stdout on success and stderr on failure.
fn weir(cluster: &Cluster, args: &str, input: &str) -> Result<String, String> {
    let addresses: Vec<String> = cluster.addresses.lock().values().map(ToString::to_string).collect();
    let mut command = Command::new(binary::weir().unwrap());
    if !addresses.is_empty() {
        command.env("WEIR_BOOTSTRAP", addresses.join(","));
    }
    command.args(args.split(' ')).current_dir(cluster.dir());
    let mut process = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    process.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let output = process.wait_with_output().unwrap();
    match output.status.success() {
        true => Ok(String::from_utf8(output.stdout).unwrap()),
        false => Err(String::from_utf8(output.stderr).unwrap()),
    }
}

/// Polls until the output contains `words`.
fn await_output(cluster: &Cluster, words: &str, ask: impl Fn() -> Result<String, String>) -> String {
    let begun = Instant::now();
    loop {
        match ask() {
            Ok(said) if said.contains(words) => return said,
            said => assert!(
                begun.elapsed() < MAX_WAIT,
                "no {words:?} in {said:?}: see {}",
                cluster.dir().display()
            ),
        }
        sleep(Duration::from_millis(200));
    }
}

fn await_cli_output(cluster: &Cluster, args: &str, words: &str) -> String {
    await_output(cluster, words, || weir(cluster, args, ""))
}

fn await_healthy(cluster: &Cluster) {
    let status = || weir(cluster, "cluster status --output json", "").map(|it| it.replace([' ', '\n'], ""));
    let spared = || status().map(|it| format!("{} {it}", it.matches(r#""needed_by":[]"#).count()));
    await_output(cluster, r#""lacking":[]"#, status);
    await_output(cluster, "3 {", spared);
}

fn await_metric(cluster: &Cluster, id: i32, line: &str) {
    await_output(cluster, &format!("\n{line}\n"), || {
        let (mut stream, mut text) = (TcpStream::connect(cluster.admin(id)).unwrap(), String::new());
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        stream.read_to_string(&mut text).unwrap();
        Ok(text)
    });
}

#[test]
fn recovers_cluster_from_one_surviving_node() {
    let mut cluster = Cluster::start(3, short_intervals);
    // min.insync.replicas=3 puts every acknowledged record on every replica.
    create_topic(cluster.any_addr(), "orders", (1, 3), &[("min.insync.replicas", "3")]);
    await_healthy(&cluster);
    weir(&cluster, "produce orders", "a\nb\n").unwrap();
    weir(&cluster, "config set min.insync.replicas=1 --topic orders", "").unwrap();
    // Restart node 3, because startup waits until its metadata is up to date.
    cluster.stop_node(3);
    cluster.restart(3);
    for id in [1, 2] {
        cluster.kill(id);
        std::fs::remove_dir_all(cluster.dir().join(format!("data-{id}"))).unwrap();
    }
    await_output(&cluster, "--data-dir", || {
        Ok(weir(&cluster, "cluster recover", "").err().unwrap_or_default())
    });
    assert!(
        weir(&cluster, "cluster recover --data-dir data-3 --accept-loss", "").is_err(),
        "the broker is running"
    );
    cluster.kill(3);
    await_cli_output(&cluster, "cluster recover --data-dir data-3", "nothing was changed");
    weir(&cluster, "cluster recover --data-dir data-3 --accept-loss", "").unwrap();
    cluster.restart(3);

    await_cli_output(&cluster, "cluster recover", "orders-0");
    await_metric(&cluster, 3, "weir_partitions_without_leader 1");
    assert!(
        weir(&cluster, "cluster replace 1 --yes", "").is_err(),
        "it may have more"
    );
    weir(&cluster, "cluster recover --accept-loss", "").unwrap();
    weir(&cluster, "produce orders", "c\n").unwrap();
    await_metric(&cluster, 3, "weir_partitions_under_replicated 1");
    await_metric(&cluster, 3, r#"weir_in_sync_replicas{topic="orders",partition="0"} 1"#);
    await_metric(&cluster, 3, r#"weir_peer_connected{node="1"} 0"#);
    for id in [1, 2] {
        await_cli_output(&cluster, &format!("cluster replace {id} --yes"), "is discarded");
        cluster.restart(id);
    }
    await_healthy(&cluster);
    await_metric(&cluster, 3, r#"weir_peer_connected{node="1"} 1"#);
    await_metric(&cluster, 3, r#"weir_replication_lag_batches{node="1"} 0"#);

    cluster.kill(3);
    weir(&cluster, "produce orders", "d\n").unwrap();
    assert_eq!(await_cli_output(&cluster, "consume orders --exit", "d"), "a\nb\nc\nd\n");
    cluster.stop();
}

#[test]
fn replica_returning_after_unclean_recovery_keeps_old_log_as_stray() {
    let mut cluster = Cluster::start(3, |id| [short_intervals(id), vec![without_tie_breakers()]].concat());
    create_topic(cluster.any_addr(), "pair", (1, 2), &[]);
    await_healthy(&cluster);
    weir(&cluster, "produce pair", "a\n").unwrap();
    await_healthy(&cluster);
    let refused = weir(&cluster, "cluster recover other --accept-loss", "").unwrap_err();
    assert!(refused.contains("matches no partition without a leader"), "{refused}");
    let away = cluster.describe(1, "pair").partitions[0].replica_nodes[0].0;
    cluster.kill(away);
    await_cli_output(&cluster, "cluster recover pair-0 --accept-loss", "pair-0");
    weir(&cluster, "produce pair", "b\n").unwrap();

    cluster.restart(away);
    await_healthy(&cluster);
    cluster.await_preferred_leaders();
    assert_eq!(await_cli_output(&cluster, "consume pair --exit", "b"), "a\nb\n");
    let names = std::fs::read_dir(cluster.dir().join(format!("data-{away}"))).unwrap();
    let kept = names.filter(|entry| {
        entry
            .as_ref()
            .unwrap()
            .file_name()
            .to_string_lossy()
            .ends_with("-stray")
    });
    assert_eq!(kept.count(), 1);
    cluster.stop();
}
