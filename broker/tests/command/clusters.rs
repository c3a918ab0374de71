//! How a tool finds its cluster, and what it says when it cannot; profiles, a watch, names for the shell.

use std::path::Path;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::starter::{Weir, said, weir};

#[test]
fn without_a_broker_it_is_said_what_to_do() {
    let alone = said(weir().args(["topic", "list", "-b", "127.0.0.1:1"]).output().unwrap());
    assert_eq!(alone.code, Some(1));
    assert!(
        alone.err.contains("cannot connect to a broker at 127.0.0.1:1") && alone.err.contains("--bootstrap-server")
    );
    assert_eq!(weir().args(["topic", "lst"]).output().unwrap().status.code(), Some(2));
}

#[test]
fn a_broker_by_itself_leads_what_it_has() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t", "-p", "2"], "");
    let status = weir.json(&["cluster", "status"]);
    assert_eq!(status["controller"], 1, "{status}");
    assert_eq!(status["nodes"][0]["leads"], 2, "{status}");
    assert_eq!(status["lacking"], serde_json::json!([]), "{status}");
}

/// An advertised address that nobody can reach, the classic of containers, is told at once, with what to set. So is one that
/// leads elsewhere, as that of the broker which a new one is tried beside.
#[test]
fn a_wrong_advertised_address_is_told_at_once() {
    // No name server is asked for a part of a name that is too long.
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
            let said = said(weir.run(command, b"a\n"));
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
        // What needs no other connection works, and says what it lacks.
        let listed = weir.say(&["topic", "list"]);
        assert!(listed.code == Some(0) && listed.err.contains(reason), "{}", listed.err);
        let health = weir.say(&["cluster", "health"]);
        assert!(
            health.code == Some(1) && health.out.contains("advertises"),
            "{}",
            health.out
        );
        // Well below the thirty seconds that anything may take, however busy the machine is.
        assert!(begin.elapsed() < Duration::from_secs(20), "{:?}", begin.elapsed());
        data = std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap());
    }
}

/// The file of another broker may come with that one's address: clients would write there without a word.
#[test]
fn an_advertised_address_of_another_cluster_is_told_at_the_start() {
    let other = Weir::start();
    let log = tempfile::NamedTempFile::new().unwrap();
    let _weir = Weir::start_as(tempfile::tempdir().unwrap(), |command| {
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
fn options_may_stand_before_the_command_and_profiles_name_clusters() {
    let broker = Weir::start();
    broker.ok(&["topic", "create", "t"], "");
    let config = tempfile::tempdir().unwrap();
    let run = |args: &[&str], variables: &[(&str, &str)]| {
        let mut command = weir();
        command
            .env("XDG_CONFIG_HOME", config.path())
            .envs(variables.iter().copied());
        said(command.args(args).output().unwrap())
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
fn a_watch_tells_what_has_changed() {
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
            assert!(begin.elapsed() < Duration::from_secs(120), "it does not say {text}");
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

/// What a shell offers for the last word of a line.
fn completed(line: &[&str]) -> String {
    let mut command = weir();
    command
        .env("WEIR_COMPLETE", "bash")
        .env("_CLAP_COMPLETE_INDEX", (line.len() - 1).to_string());
    command
        .env("_CLAP_IFS", "\n")
        .env("_CLAP_COMPLETE_COMP_TYPE", "9")
        .env("_CLAP_COMPLETE_SPACE", "false");
    let said = said(command.arg("--").args(line).output().unwrap());
    assert_eq!(said.code, Some(0), "{line:?}: {}", said.err);
    said.out
}

#[test]
fn shells_complete_names_of_the_cluster() {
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
    // A shell is not kept waiting, so on a busy machine the names may be there at another try.
    let offers = |line: &[&str], names: &str| {
        let is_found = (0..100).any(|_| completed(line) == names);
        assert!(is_found, "{line:?}: {}", completed(line));
    };
    offers(&["weir", "topic", "describe", "-b", here, "ord"], "orders");
    offers(&["weir", "-b", here, "consume", "o"], "orders\nother");
    offers(&["weir", "group", "describe", "-b", here, "b"], "billing");
    let begin = Instant::now();
    assert_eq!(
        completed(&["weir", "topic", "describe", "-b", "127.0.0.1:1", "ord"]),
        ""
    );
    assert!(begin.elapsed() < Duration::from_secs(20), "{:?}", begin.elapsed());
    let script = weir.ok(&["completions", "bash", "--dynamic"], "");
    assert!(script.contains("WEIR_COMPLETE"), "{script}");
}

/// What an error advises can be pasted.
#[test]
fn commands_that_errors_name_work() {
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
        let said = weir.say(wrong);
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
