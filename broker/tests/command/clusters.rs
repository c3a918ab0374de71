//! How the CLI connects to a cluster and reports failures; profiles, `--watch` and shell completion.

use std::path::Path;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::harness::{Weir, captured, weir};

#[test]
fn connection_failure_suggests_bootstrap_server_flag() {
    let alone = captured(weir().args(["topic", "list", "-b", "127.0.0.1:1"]).output().unwrap());
    assert_eq!(alone.code, Some(1));
    assert!(
        alone.err.contains("cannot connect to a broker at 127.0.0.1:1") && alone.err.contains("--bootstrap-server")
    );
    assert_eq!(weir().args(["topic", "lst"]).output().unwrap().status.code(), Some(2));
}

#[test]
fn standalone_broker_leads_all_partitions() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t", "-p", "2"], "");
    let status = weir.json(&["cluster", "status"]);
    assert_eq!(status["controller"], 1, "{status}");
    assert_eq!(status["nodes"][0]["leads"], 2, "{status}");
    assert_eq!(status["lacking"], serde_json::json!([]), "{status}");
}

/// An unreachable advertised address is a common mistake with containers. The CLI fails fast and names the setting,
/// also if the address leads to another cluster or service.
#[test]
fn cli_fails_fast_on_wrong_advertised_address() {
    // An overlong DNS label fails without a query to a name server.
    let unknown = format!("{}:9092", "x".repeat(64));
    let other = Weir::start();
    let mut first = Weir::start();
    first.ok(&["topic", "create", "written"], "");
    let mut data = std::mem::replace(&mut first.data, tempfile::tempdir().unwrap());
    drop(first);
    for (advertised, reason) in [
        (unknown.as_str(), "cannot resolve host"),
        ("127.0.0.1:1", "refused"),
        (&other.kafka, "another cluster"),
        (&other.admin, "does not speak the Kafka protocol"),
    ] {
        let mut weir = Weir::open(data, &["--advertise", advertised]);
        let begin = Instant::now();
        for command in [
            &["topic", "create", "t"][..],
            &["produce", "written"],
            &["consume", "written", "--exit"],
            &["group", "list"],
            &["group", "describe", "g"],
            &["config", "list", "--broker", "1"],
        ] {
            let said = captured(weir.run(command, b"a\n"));
            assert_eq!(said.code, Some(1), "{command:?}: {}", said.err);
            for part in [
                advertised,
                reason,
                &format!("the broker at {} advertises that address", weir.kafka),
                &format!("--advertise {}", weir.kafka),
            ] {
                assert!(said.err.contains(part), "{command:?}: {part}: {}", said.err);
            }
        }
        // A command that needs only the bootstrap connection succeeds with a warning.
        let listed = weir.cli(&["topic", "list"]);
        assert!(listed.code == Some(0) && listed.err.contains(reason), "{}", listed.err);
        let health = weir.cli(&["cluster", "health"]);
        assert!(
            health.code == Some(1) && health.out.contains("advertises"),
            "{}",
            health.out
        );
        // Well below the 30-second default timeout, even on a busy machine.
        assert!(begin.elapsed() < Duration::from_secs(20), "{:?}", begin.elapsed());
        data = std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap());
    }
}

/// A copied config file may advertise the original broker, and clients would silently write there.
#[test]
fn broker_warns_if_it_advertises_another_cluster() {
    let other = Weir::start();
    let log = tempfile::NamedTempFile::new().unwrap();
    let _weir = Weir::start_with(tempfile::tempdir().unwrap(), |command| {
        command
            .args(["--advertise", &other.kafka])
            .stderr(log.reopen().unwrap());
    });
    let expected = format!(
        "the advertised address is {}, but it leads to a broker of another cluster",
        other.kafka
    );
    let began = Instant::now();
    loop {
        let said = std::fs::read_to_string(log.path()).unwrap();
        if said.contains(&expected) {
            break;
        }
        assert!(began.elapsed() < Duration::from_secs(60), "{said}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn global_options_and_profiles_select_the_cluster() {
    let broker = Weir::start();
    broker.ok(&["topic", "create", "t"], "");
    let config = tempfile::tempdir().unwrap();
    let run = |args: &[&str], variables: &[(&str, &str)]| {
        let mut command = weir();
        command
            .env("XDG_CONFIG_HOME", config.path())
            .envs(variables.iter().copied());
        captured(command.args(args).output().unwrap())
    };
    let listed = |args: &[&str], variables: &[(&str, &str)]| {
        let said = run(&[args, &["topic", "list"]].concat(), variables);
        assert_eq!(said.code, Some(0), "{args:?}: {}", said.err);
        serde_json::from_str::<Value>(&said.out).unwrap()[0]["name"] == "t"
    };
    assert!(listed(&["-b", &broker.kafka, "--output", "json"], &[]));
    let add = |name: &str, address: &str| run(&["profile", "add", name, "-b", address], &[]);
    assert_eq!(add("here", &broker.kafka).code, Some(0));
    assert_eq!(add("nowhere", "127.0.0.1:1").code, Some(0));
    assert!(add("here", "h").err.contains("--replace"));
    assert!(listed(
        &["--profile", "here", "--output", "json"],
        &[("WEIR_BOOTSTRAP", "127.0.0.1:1")]
    ));
    assert!(listed(&["--output", "json"], &[("WEIR_PROFILE", "here")]));
    assert_eq!(run(&["profile", "use", "nowhere"], &[]).code, Some(0));
    assert!(
        run(&["topic", "list"], &[])
            .err
            .contains("cannot connect to a broker at 127.0.0.1:1")
    );
    assert!(listed(&["--output", "json"], &[("WEIR_BOOTSTRAP", &broker.kafka)]));
    assert_eq!(run(&["profile", "use", "here"], &[]).code, Some(0));
    assert!(listed(&["--output", "json"], &[]));
    let all: Value = serde_json::from_str(&run(&["profile", "list", "--output", "json"], &[]).out).unwrap();
    assert_eq!(
        (all[0]["name"].as_str(), all[0]["current"].as_bool()),
        (Some("here"), Some(true))
    );
    let missing = run(&["profile", "remove", "heer"], &[]);
    assert!(
        missing.code == Some(1) && missing.err.contains("did you mean here?"),
        "{}",
        missing.err
    );
    assert_eq!(run(&["profile", "remove", "here"], &[]).code, Some(0));
}

#[test]
fn health_watch_prints_only_changes() {
    let mut weir = Weir::start();
    let folder = tempfile::tempdir().unwrap();
    let (out, err) = (folder.path().join("out"), folder.path().join("err"));
    let mut watch = self::weir();
    watch.args(["cluster", "health", "--watch", "1", "-b", &weir.kafka]);
    let file = |path| std::fs::File::create(path).unwrap();
    let mut watch = watch.stdout(file(&out)).stderr(file(&err)).spawn().unwrap();
    let until = |path: &Path, text: &str| {
        let begin = Instant::now();
        while !std::fs::read_to_string(path).unwrap().contains(text) {
            assert!(
                begin.elapsed() < Duration::from_secs(120),
                "the output does not contain {text}"
            );
            std::thread::sleep(Duration::from_millis(50));
        }
    };
    // The verdict depends on this machine's free disk space.
    until(&out, "(1 broker, ");
    weir.process.kill().unwrap();
    until(&err, "cannot connect to a broker");
    kill_process(Pid::from_child(&watch), Signal::INT).unwrap();
    assert_eq!(watch.wait().unwrap().code(), Some(1));
    let said = std::fs::read_to_string(&out).unwrap();
    // A warning about a nearly full disk changes with the free space, and is then printed again.
    assert!(
        said.matches("(1 broker, ").count() == 1 || said.contains(" free"),
        "{said}"
    );
}

/// Returns the shell completions for the last word of `line`.
fn completions(line: &[&str]) -> String {
    let mut command = weir();
    command
        .env("WEIR_COMPLETE", "bash")
        .env("_CLAP_COMPLETE_INDEX", (line.len() - 1).to_string());
    command
        .env("_CLAP_IFS", "\n")
        .env("_CLAP_COMPLETE_COMP_TYPE", "9")
        .env("_CLAP_COMPLETE_SPACE", "false");
    let said = captured(command.arg("--").args(line).output().unwrap());
    assert_eq!(said.code, Some(0), "{line:?}: {}", said.err);
    said.out
}

#[test]
fn shell_completes_topic_and_group_names() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "orders", "other"], "");
    weir.ok(
        &[
            "group",
            "reset",
            "billing",
            "--topic",
            "orders",
            "--to-latest",
            "--execute",
        ],
        "",
    );
    let here = weir.kafka.as_str();
    // Completion has a short timeout, so retry on a busy machine.
    let offers = |line: &[&str], names: &str| {
        let is_found = (0..100).any(|_| completions(line) == names);
        assert!(is_found, "{line:?}: {}", completions(line));
    };
    offers(&["weir", "topic", "describe", "-b", here, "ord"], "orders");
    offers(&["weir", "-b", here, "consume", "o"], "orders\nother");
    offers(&["weir", "group", "describe", "-b", here, "b"], "billing");
    let begin = Instant::now();
    assert_eq!(
        completions(&["weir", "topic", "describe", "-b", "127.0.0.1:1", "ord"]),
        ""
    );
    assert!(begin.elapsed() < Duration::from_secs(20), "{:?}", begin.elapsed());
    let script = weir.ok(&["completions", "bash", "--dynamic"], "");
    assert!(script.contains("WEIR_COMPLETE"), "{script}");
}

#[test]
fn commands_suggested_in_errors_succeed() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t"], "");
    for wrong in [
        &["config", "get", "nosuch", "--topic", "t"][..],
        &["config", "set", "nosuch=1", "--topic", "t"],
        &["config", "get", "nosuch", "--broker", "1"],
        &["topic", "create", "copied", "--replication-factor", "3"],
        &["topic", "describe", "nosuch"],
        &["group", "describe", "nosuch"],
        &["produce", "missing"],
    ] {
        let said = weir.cli(wrong);
        assert!(said.code != Some(0), "{wrong:?}");
        let named: Vec<_> = said.err.split('`').skip(1).step_by(2).collect();
        assert!(!named.is_empty(), "{wrong:?}: {}", said.err);
        for command in named {
            let words: Vec<_> = command.split_whitespace().collect();
            assert_eq!(words[0], "weir", "{command}");
            weir.ok(&words[1..], "");
        }
    }
}
