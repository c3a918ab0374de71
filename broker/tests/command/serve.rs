//! Broker startup and shutdown.

use std::fs::File;
use std::io::{BufReader, Read, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::harness::{Weir, ready_field, ready_line, serve, weir};

#[test]
fn keeps_serving_when_stderr_is_full() {
    let full = File::options().write(true).open("/dev/full").unwrap();
    let mut weir = Weir::start_with(tempfile::tempdir().unwrap(), |command| {
        command.args(["--log", "debug"]).stderr(full);
    });
    weir.assert_serving();
    // An invalid request makes the broker write a log line.
    let mut bad = weir.connect();
    bad.write_all(b"\0\0\0\x0a\x7f\x12\0\0\0\0\0\x07\xff\xff").unwrap();
    assert_eq!(bad.read(&mut [0; 1]).unwrap(), 0);
    weir.assert_serving();
    assert_eq!(weir.stop(), Some(0));
}

#[test]
fn startup_error_names_unresolvable_host() {
    let data = tempfile::tempdir().unwrap();
    let mut command = serve(data.path());
    command.args(["--set", "max.connections.per.ip.overrides=no-such-host.invalid:1"]);
    let output = command.output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        !output.status.success() && said.contains("no-such-host.invalid"),
        "{said}"
    );
}

#[test]
fn misconfigured_new_node_does_not_start_standalone() {
    let data = tempfile::tempdir().unwrap();
    let mut command = serve(data.path());
    command.args([
        "--node-id",
        "2",
        "--set",
        "controller.quorum.bootstrap.servers=127.0.0.1:9093",
    ]);
    let output = command.output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        !output.status.success() && said.contains("list of all brokers"),
        "{said}"
    );
    assert_eq!(std::fs::read_dir(data.path()).unwrap().count(), 0);
}

fn has_sigterm_handler(process: &Child) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{}/status", process.id())).unwrap();
    let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:")).unwrap();
    u64::from_str_radix(caught.trim(), 16).unwrap() & 1 << (Signal::TERM.as_raw() - 1) != 0
}

#[test]
fn sigterm_aborts_slow_startup() {
    let data = tempfile::tempdir().unwrap();
    // Reading this FIFO blocks forever, because it has no writer.
    let boot_id = data.path().join("boot-id");
    assert!(Command::new("mkfifo").arg(&boot_id).status().unwrap().success());
    let mut command = serve(data.path());
    let process = command.env("WEIR_BOOT_ID_FILE", &boot_id).stderr(Stdio::piped());
    let mut process = process.spawn().unwrap();
    let begin = Instant::now();
    while !has_sigterm_handler(&process) {
        assert!(begin.elapsed() < Duration::from_secs(60) && process.try_wait().unwrap().is_none());
        std::thread::sleep(Duration::from_millis(5));
    }
    kill_process(Pid::from_child(&process), Signal::TERM).unwrap();
    let output = process.wait_with_output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        output.status.code() == Some(0) && said.contains("while opening the logs"),
        "{said}"
    );
}

#[test]
fn shuts_down_cleanly_with_idle_connections() {
    let mut weir = Weir::start();
    let mut idle = weir.connect();
    weir.assert_serving();
    assert_eq!(weir.stop(), Some(0));
    assert_eq!(idle.read(&mut [0; 1]).unwrap_or(0), 0);
}

#[test]
fn each_listener_advertises_its_own_address() {
    let data = tempfile::tempdir().unwrap();
    let dir = data.path().to_owned();
    let weir = Weir::start_with(data, |command| {
        *command = weir();
        command
            .args(["serve", "--admin-listen", "127.0.0.1:0", "--data-dir"])
            .arg(dir);
        for setting in [
            "listeners=INSIDE://127.0.0.1:0,OUTSIDE://127.0.0.1:0",
            "listener.security.protocol.map=INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT",
            "advertised.listeners=INSIDE://127.0.0.1:1,OUTSIDE://127.0.0.1:2",
        ] {
            command.args(["--set", setting]);
        }
    });
    let listeners = ready_field(&weir.ready, "listeners=");
    let listeners: Vec<_> = listeners.split(',').map(|it| it.split_once("://").unwrap()).collect();
    assert_eq!(listeners.len(), 2);
    for ((name, address), (wanted, port)) in listeners.into_iter().zip([("INSIDE", 1), ("OUTSIDE", 2)]) {
        assert_eq!(name, wanted);
        let cluster = weir.json(&["-b", address, "cluster"]);
        assert_eq!(cluster["brokers"][0]["port"], port, "{name}: {cluster}");
    }
}

/// Starts a broker with `--ephemeral` in `dir`.
fn ephemeral(dir: &std::path::Path) -> (Child, BufReader<ChildStdout>) {
    let mut command = weir();
    command.args(["serve", "--stop-with-stdin"]);
    command.arg(format!("--ephemeral={}", dir.display()));
    let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let (ready, output) = ready_line(&mut process);
    assert!(ready.starts_with("weir ready kafka=127.0.0.1:"), "{ready:?}");
    assert_eq!(std::fs::read_dir(dir).unwrap().count(), 1);
    (process, output)
}

#[test]
fn ephemeral_data_is_removed_on_sigterm_eof_and_kill() {
    let ends: [fn(&mut Child) -> bool; 3] = [
        |process| {
            kill_process(Pid::from_child(process), Signal::TERM).unwrap();
            process.wait().unwrap().success()
        },
        |process| {
            drop(process.stdin.take());
            process.wait().unwrap().success()
        },
        |process| {
            process.kill().unwrap();
            !process.wait().unwrap().success()
        },
    ];
    for (number, end) in ends.into_iter().enumerate() {
        let dir = tempfile::tempdir().unwrap();
        let (mut process, _output) = ephemeral(dir.path());
        assert!(end(&mut process), "{number}");
        // After a kill, the cleanup process removes the directory asynchronously.
        let deadline = Instant::now() + Duration::from_secs(20);
        while std::fs::read_dir(dir.path()).unwrap().count() > 0 {
            assert!(Instant::now() < deadline, "{number}: it is still there");
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

#[test]
fn ephemeral_conflicts_with_data_dir() {
    for stays in [["--data-dir", "data"], ["--set", "log.dirs=data"]] {
        let mut command = weir();
        let output = command.args(["serve", "--ephemeral"]).args(stays).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!output.status.success() && said.contains("--ephemeral"), "{said}");
    }
}
