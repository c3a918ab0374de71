//! Hints that the CLI gives for common mistakes.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::time::{Duration, Instant};

use crate::harness::{Weir, captured, weir, weir_with};

#[test]
fn errors_suggest_the_correct_usage() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t.a"], "");
    for (command, advice) in [
        (
            &["topic", "alter", "t.a", "--unset", "retentin.ms"][..],
            "did you mean retention.ms?",
        ),
        (
            &["topic", "create", "x", "--config", "retention.ms=3d"],
            "the unit is milliseconds: write 3d as 259200000",
        ),
        (
            &["config", "set", "retention.ms=1h", "--topic", "t.a"],
            "the unit is milliseconds: write 1h as 3600000",
        ),
        (
            &["config", "set", "num.partition=1", "--broker", "1"],
            "did you mean num.partitions?",
        ),
        (&["topic", "create", "t_a"], "differs from that topic's in more than"),
        (&["topic", "create", "--topic", "x"], "pass the topic without --topic"),
        (
            &["topic", "--create", "x"],
            "actions are subcommands, as in `weir topic create NAME`",
        ),
        (
            &["consume", "t.a", "--from-beginning"],
            "starts at the beginning unless --offset",
        ),
        (&["consume", "t.a", "--max-messages", "3"], "use --count N"),
        (&["group", "describe", "--group", "g"], "pass the group without --group"),
        (&["config", "set", "--entity-type", "topics"], "use --topic NAME"),
        (
            &["produce", "t.a", "--compression-level", "9"],
            "no effect with --compression none",
        ),
        (
            &["produce", "t.a", "-z", "gzip", "--compression-level", "99"],
            "gzip supports levels 1 to 9",
        ),
    ] {
        let said = weir.cli(command);
        assert!(
            said.code != Some(0) && said.err.contains(advice),
            "{command:?}: {}",
            said.err
        );
        assert!(!said.err.contains("as a value"), "{command:?}: {}", said.err);
    }
    assert_eq!(weir.json(&["topic", "list"]).as_array().unwrap().len(), 1);
}

#[test]
fn topic_create_continues_after_a_failed_topic() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "b"], "");
    let said = weir.cli(&["topic", "create", "a", "b", "c", "d/"]);
    assert_eq!(said.code, Some(1));
    assert!(said.out.contains("a ") && said.out.contains("c "), "{}", said.out);
    assert!(
        said.err.contains("'b' already exists") && said.err.contains("'d/'"),
        "{}",
        said.err
    );
    assert_eq!(weir.json(&["topic", "list"]).as_array().unwrap().len(), 3);
}

/// A container's health check runs the CLI with the broker's environment.
#[test]
fn cli_ignores_broker_env_vars_and_broker_ignores_empty_ones() {
    let broker = Weir::start_with(tempfile::tempdir().unwrap(), |command| {
        command.env("WEIR_CONFIG", "").env("WEIR_DEFAULTS", "");
    });
    let mut command = weir_with(&broker, &["topic", "list"]);
    command.env("WEIR_CONFIG", "/none").env("WEIR_LOG_FORMAT", "text");
    let said = captured(command.output().unwrap());
    assert_eq!(said.code, Some(0), "{}", said.err);
}

#[test]
fn empty_listing_prints_a_hint() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t"], "");
    for (command, reason) in [
        (&["topic", "list", "zzz"][..], "no topic has \"zzz\" in its name"),
        (
            &["config", "list", "--all-brokers", "--all"],
            "`weir config list --all --broker ID`",
        ),
        (&["config", "list", "--topic", "t"], "--all includes the defaults"),
    ] {
        let said = weir.cli(command);
        assert!(
            said.code == Some(0) && said.err.contains(reason),
            "{command:?}: {}",
            said.err
        );
    }
}

/// A SASL listener responds to ApiVersions and closes the connection on other requests.
#[test]
fn cli_fails_fast_if_listener_requires_sasl() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let mut frame = || {
                let mut length = [0; 4];
                stream.read_exact(&mut length).ok()?;
                let mut frame = vec![0; u32::from_be_bytes(length) as usize];
                stream.read_exact(&mut frame).ok()?;
                // An ApiVersions v0 response that lists versions 0 to 9 for every API.
                let apis = (0..60_i16).flat_map(|key| [key, 0, 9]).flat_map(i16::to_be_bytes);
                let is_old = frame[2..4] == [0, 0];
                let code: i16 = if is_old { 0 } else { 35 };
                let body = [&frame[4..8], &code.to_be_bytes(), &60_i32.to_be_bytes()].concat();
                let body: Vec<u8> = body.into_iter().chain(apis).collect();
                let answer = [&(body.len() as u32).to_be_bytes()[..], &body].concat();
                (frame[..2] == [0, 18]).then(|| stream.write_all(&answer).ok())?
            };
            while frame().is_some() {}
        }
    });
    for command in [
        &["topic", "list"][..],
        &["topic", "create", "t"],
        &["config", "set", "retention.ms=1", "--topic", "t"],
        &["group", "delete", "g", "--yes"],
    ] {
        let begin = Instant::now();
        let said = captured(weir().args(command).args(["-b", &address]).output().unwrap());
        assert!(
            said.code == Some(1) && said.err.contains("requires SASL authentication"),
            "{command:?}: {}",
            said.err
        );
        assert!(
            !said.err.contains("check whether the change was applied"),
            "{}",
            said.err
        );
        // Half of the default timeout.
        assert!(begin.elapsed() < Duration::from_secs(15), "{:?}", begin.elapsed());
    }
}

#[test]
fn a_refused_broker_setting_is_not_called_unknown() {
    let weir = Weir::start();
    for setting in ["log.retention.ms=soon", "listener.name.internal.max.connections=many"] {
        let said = weir.cli(&["config", "set", "--all-brokers", setting]);
        assert!(
            said.code == Some(1) && !said.err.contains("has no setting"),
            "{}",
            said.err
        );
    }
}
