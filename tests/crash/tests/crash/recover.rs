//! Three brokers that lose more than a minority, and what `weir cluster recover` brings back; what their metrics say meanwhile.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crash_tests::binary;
use crash_tests::cluster::{Cluster, PATIENCE, create_topic, hurried, without_tie_breakers};

/// What a command prints, or else why it fails.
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

/// Asks until the answer has these words.
fn until(cluster: &Cluster, words: &str, ask: impl Fn() -> Result<String, String>) -> String {
    let begun = Instant::now();
    loop {
        match ask() {
            Ok(said) if said.contains(words) => return said,
            said => assert!(
                begun.elapsed() < PATIENCE,
                "no {words:?} in {said:?}: see {}",
                cluster.dir().display()
            ),
        }
        sleep(Duration::from_millis(200));
    }
}

fn until_said(cluster: &Cluster, args: &str, words: &str) -> String {
    until(cluster, words, || weir(cluster, args, ""))
}

fn await_whole(cluster: &Cluster) {
    let status = || weir(cluster, "cluster status --output json", "").map(|it| it.replace([' ', '\n'], ""));
    let spared = || status().map(|it| format!("{} {it}", it.matches(r#""needed_by":[]"#).count()));
    until(cluster, r#""lacking":[]"#, status);
    until(cluster, "3 {", spared);
}

fn await_metric(cluster: &Cluster, id: i32, line: &str) {
    until(cluster, &format!("\n{line}\n"), || {
        let (mut stream, mut text) = (TcpStream::connect(cluster.admin(id)).unwrap(), String::new());
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        stream.read_to_string(&mut text).unwrap();
        Ok(text)
    });
}

#[test]
fn one_node_of_three_is_left_and_the_cluster_is_made_of_it_again() {
    let mut cluster = Cluster::start(3, hurried);
    // So that each replica has what is answered.
    create_topic(cluster.any(), "orders", (1, 3), &[("min.insync.replicas", "3")]);
    await_whole(&cluster);
    weir(&cluster, "produce orders", "a\nb\n").unwrap();
    weir(&cluster, "config set min.insync.replicas=1 --topic orders", "").unwrap();
    // Its start waits until it has all the metadata.
    cluster.end(3);
    cluster.restart(3);
    for id in [1, 2] {
        cluster.kill(id);
        std::fs::remove_dir_all(cluster.dir().join(format!("data-{id}"))).unwrap();
    }
    until(&cluster, "--data-dir", || {
        Ok(weir(&cluster, "cluster recover", "").err().unwrap_or_default())
    });
    assert!(
        weir(&cluster, "cluster recover --data-dir data-3 --accept-loss", "").is_err(),
        "it runs"
    );
    cluster.kill(3);
    until_said(&cluster, "cluster recover --data-dir data-3", "nothing was changed");
    weir(&cluster, "cluster recover --data-dir data-3 --accept-loss", "").unwrap();
    cluster.restart(3);

    until_said(&cluster, "cluster recover", "orders-0");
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
        until_said(&cluster, &format!("cluster replace {id} --yes"), "is discarded");
        cluster.restart(id);
    }
    await_whole(&cluster);
    await_metric(&cluster, 3, r#"weir_peer_connected{node="1"} 1"#);
    await_metric(&cluster, 3, r#"weir_replication_lag_batches{node="1"} 0"#);

    cluster.kill(3);
    weir(&cluster, "produce orders", "d\n").unwrap();
    assert_eq!(until_said(&cluster, "consume orders --exit", "d"), "a\nb\nc\nd\n");
    cluster.stop();
}

#[test]
fn a_node_that_was_given_up_for_lost_comes_back_and_keeps_its_log_aside() {
    let mut cluster = Cluster::start(3, |id| [hurried(id), vec![without_tie_breakers()]].concat());
    create_topic(cluster.any(), "pair", (1, 2), &[]);
    await_whole(&cluster);
    weir(&cluster, "produce pair", "a\n").unwrap();
    await_whole(&cluster);
    let refused = weir(&cluster, "cluster recover other --accept-loss", "").unwrap_err();
    assert!(refused.contains("matches no partition without a leader"), "{refused}");
    let away = cluster.describe(1, "pair").partitions[0].replica_nodes[0].0;
    cluster.kill(away);
    until_said(&cluster, "cluster recover pair-0 --accept-loss", "pair-0");
    weir(&cluster, "produce pair", "b\n").unwrap();

    cluster.restart(away);
    await_whole(&cluster);
    cluster.await_first_leaders();
    assert_eq!(until_said(&cluster, "consume pair --exit", "b"), "a\nb\n");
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
