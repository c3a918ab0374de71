//! Classic, consumer, share and streams groups through the CLI.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::{Duration, Instant};

use client::{Cluster, Options};
use kafka_protocol::messages::streams_group_heartbeat_request::{Subtopology, TopicInfo, Topology};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, GroupId, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, UpdateFeaturesRequest,
};
use kafka_protocol::protocol::{Request, StrBytes};
use serde_json::{Value, json};

use crate::harness::{Weir, log, weir_with};

#[test]
fn offset_reset_skips_deleted_topic() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "here", "gone"], "");
    for topic in ["here", "gone"] {
        weir.ok(
            &["group", "reset", "g", "--topic", topic, "--to-latest", "--execute"],
            "",
        );
    }
    weir.ok(&["topic", "delete", "gone", "--yes"], "");
    let plan = weir.json(&["group", "reset", "g", "--all-topics", "--to-earliest", "--execute"]);
    assert_eq!(plan["partitions"].as_array().unwrap().len(), 1, "{plan}");
    let said = weir.cli(&["group", "reset", "g", "--topic", "here", "--to-offset", "-1"]);
    assert!(
        said.code == Some(2) && said.err.contains("-1 is not in 0.."),
        "{}",
        said.err
    );
}

#[test]
fn group_resumes_from_committed_offsets_and_splits_partitions() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t", "-p", "2"], "");
    let lines = |from: i32, to: i32| (from..to).map(|it| format!("{it}\n")).collect::<String>();
    weir.ok(&["produce", "t", "-p", "0"], &lines(0, 10));
    assert_eq!(weir.ok(&["consume", "t", "--group", "g", "-c", "4"], ""), lines(0, 4));
    assert_eq!(weir.ok(&["consume", "t", "--group", "g", "-e"], ""), lines(4, 10));
    assert_eq!(weir.ok(&["consume", "t", "--group", "g", "-e"], ""), "");
    assert_eq!(weir.json(&["group", "describe", "g"])[0]["lag"], 0);

    // Each of two members gets one partition, and each new record is read once.
    let follow = || {
        let mut command = weir_with(&weir, &["consume", "t", "--group", "g", "-f", "%p %s\\n"]);
        command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap()
    };
    let mut members = [follow(), follow()];
    let share = || {
        let group = weir.cli(&["group", "describe", "g", "--output", "json"]);
        let group: Value = serde_json::from_str(&group.out).unwrap_or_default();
        let members = group[0]["members"].as_array().cloned().unwrap_or_default();
        members
            .iter()
            .map(|it| it["partitions"].as_u64().unwrap_or(0))
            .collect::<Vec<_>>()
    };
    let begin = Instant::now();
    while share() != [1, 1] {
        assert!(begin.elapsed() < Duration::from_secs(120), "{:?}", share());
        std::thread::sleep(Duration::from_millis(100));
    }
    weir.ok(&["produce", "t", "-p", "0"], "a\n");
    weir.ok(&["produce", "t", "-p", "1"], "b\n");
    let mut found = members.each_mut().map(|member| {
        let mut line = String::new();
        BufReader::new(member.stdout.take().unwrap())
            .read_line(&mut line)
            .unwrap();
        line
    });
    found.sort_unstable();
    assert_eq!(found, ["0 a\n", "1 b\n"]);
    for member in &mut members {
        // With stdout closed, the consumer commits, leaves the group and exits.
        member.wait().unwrap();
    }
    assert_eq!(
        weir.json(&["group", "describe", "g"])[0]["members"],
        Value::Array(Vec::new())
    );
    let partitions = weir.cli(&["consume", "t:0", "--group", "g"]);
    assert_eq!(partitions.code, Some(2), "{}", partitions.err);
}

/// Sends a request to the coordinator of the group `g`.
fn call<R: Request>(weir: &Weir, request: &R) -> R::Response {
    let options = Options {
        bootstrap: vec![weir.kafka.parse().unwrap()],
        timeout: Duration::from_secs(60),
        client_id: "app".to_owned(),
        security: Default::default(),
        on_delay: None,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.unwrap().block_on(async {
        let cluster = Cluster::connect(options).await.unwrap();
        cluster.coordinator("g").await.unwrap().call(request).await.unwrap()
    })
}

/// Sends a full heartbeat for a member that subscribes to `t.*`.
fn heartbeat(weir: &Weir, epoch: i32) -> ConsumerGroupHeartbeatResponse {
    let request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(StrBytes::from_static_str("g")))
        .with_member_id(StrBytes::from_static_str("m"))
        .with_member_epoch(epoch)
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_regex(Some(StrBytes::from_static_str("t.*")))
        .with_topic_partitions(Some(Vec::new()));
    call(weir, &request)
}

#[test]
fn consumer_group_survives_restart_and_supports_admin_commands() {
    let mut weir = Weir::start();
    weir.ok(&["topic", "create", "t", "-p", "2"], "");
    weir.ok(&["produce", "t", "-p", "0"], "a\nb\nc\n");
    let reset = ["group", "reset", "g", "--topic", "t", "--to-earliest", "--execute"];
    weir.ok(&reset, "");
    let begin = Instant::now();
    while heartbeat(&weir, 0).member_epoch != 2 {
        assert!(
            begin.elapsed() < Duration::from_secs(60),
            "the expression finds no topics"
        );
        std::thread::sleep(Duration::from_millis(20));
    }
    assert_eq!(weir.stop(), Some(0));
    let weir = Weir::open(std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap()), &[]);

    assert_eq!(weir.json(&["group", "list"])[0]["kind"], "consumer");
    let group = &weir.json(&["group", "describe", "g"])[0];
    let reported = json!([
        group["state"],
        group["assignor"],
        group["lag"],
        group["members"][0]["partitions"]
    ]);
    assert_eq!(reported, json!(["Stable", "uniform", 3, 2]));
    let delete = ["group", "delete", "g", "--yes"];
    assert_eq!(
        [weir.cli(&reset).code, weir.cli(&delete).code].map(|code| code == Some(0)),
        [false; 2]
    );
    let dump = log(&["dump", "--decode"], &weir.data.path().join("__consumer_offsets-1")).out;
    assert!(
        dump.contains(r#"consumer group "g", regular expression "t.*": topics ["t"]"#),
        "{dump}"
    );

    assert_eq!(heartbeat(&weir, -1).error_code, 0);
    weir.ok(&reset, "");
    weir.ok(&delete, "");
    assert_eq!(weir.json(&["group", "list"]), json!([]));
}

#[test]
fn group_version_0_allows_only_classic_groups() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t"], "");
    weir.ok(&["group", "reset", "g", "--topic", "t", "--to-latest", "--execute"], "");
    let downgrade = FeatureUpdateKey::default()
        .with_feature(StrBytes::from_static_str("group.version"))
        .with_upgrade_type(2);
    let request = UpdateFeaturesRequest::default().with_feature_updates(vec![downgrade]);
    assert_eq!(call(&weir, &request).error_code, 0);
    assert_eq!(heartbeat(&weir, 0).error_code, 35);
    assert_eq!(weir.json(&["group", "describe", "g"])[0]["kind"], "classic");
}

/// A heartbeat of a member of the share group `g` that subscribes to `t`.
fn share_heartbeat(weir: &Weir, member: &'static str, epoch: i32) -> ShareGroupHeartbeatResponse {
    let request = ShareGroupHeartbeatRequest::default()
        .with_group_id(GroupId(StrBytes::from_static_str("g")))
        .with_member_id(StrBytes::from_static_str(member))
        .with_member_epoch(epoch)
        .with_subscribed_topic_names(Some(vec![StrBytes::from_static_str("t").into()]));
    call(weir, &request)
}

#[test]
fn share_group_survives_restart_and_supports_admin_commands() {
    let mut weir = Weir::start();
    weir.ok(&["topic", "create", "t"], "");
    weir.ok(&["produce", "t"], "a\nb\nc\n");
    weir.ok(&["config", "set", "--group", "g", "share.assignment.interval.ms=0"], "");
    let reset = [
        "group",
        "reset",
        "g",
        "--share",
        "--topic",
        "t",
        "--to-offset",
        "1",
        "--execute",
    ];
    weir.ok(&reset, "");
    for member in ["m", "n"] {
        assert_eq!(share_heartbeat(&weir, member, 0).error_code, 0);
    }
    assert_eq!(weir.stop(), Some(0));
    let weir = Weir::open(std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap()), &[]);

    assert_eq!(weir.json(&["group", "list"])[0]["kind"], "share");
    let described = || {
        let group = &weir.json(&["group", "describe", "g"])[0];
        let offset = &group["offsets"][0];
        json!([group["state"], group["lag"], offset["committed"], offset["members"]])
    };
    assert_eq!(described(), json!(["Stable", 2, 1, ["m", "n"]]));
    // Group metrics are refreshed only every few seconds.
    let (begin, lag) = (
        Instant::now(),
        r#"weir_share_group_lag{group="g",topic="t",partition="0"} 2"#,
    );
    while !weir.metrics().lines().any(|line| line == lag) {
        assert!(begin.elapsed() < Duration::from_secs(60), "{}", weir.metrics());
        std::thread::sleep(Duration::from_millis(100));
    }
    let delete = ["group", "delete", "g", "--yes"];
    assert!(weir.cli(&reset).code != Some(0) && weir.cli(&delete).code != Some(0));
    let dump = log(&["dump", "--decode"], &weir.data.path().join("__consumer_offsets-1")).out;
    let states = r#"share group "g", states: initializing {}, initialized {"t": {0}}"#;
    assert!(dump.contains(states), "{dump}");

    for member in ["m", "n"] {
        assert_eq!(share_heartbeat(&weir, member, -1).error_code, 0);
    }
    weir.ok(
        &["group", "reset", "g", "--all-topics", "--shift-by", "1", "--execute"],
        "",
    );
    assert_eq!(described(), json!(["Empty", 1, 2, []]));
    weir.ok(&delete, "");
    assert_eq!(weir.json(&["group", "list"]), json!([]));
    // Deleting the group also deleted its share state, which would otherwise fence the new group's first epoch.
    weir.ok(&reset, "");
}

#[test]
fn share_version_0_disables_share_groups() {
    let weir = Weir::start();
    let downgrade = FeatureUpdateKey::default()
        .with_feature(StrBytes::from_static_str("share.version"))
        .with_upgrade_type(2);
    let request = UpdateFeaturesRequest::default().with_feature_updates(vec![downgrade]);
    assert_eq!(call(&weir, &request).error_code, 0);
    assert_eq!(share_heartbeat(&weir, "m", 0).error_code, 35);
    weir.ok(&["cluster", "upgrade"], "");
    assert_ne!(share_heartbeat(&weir, "m", 0).error_code, 35);
}

/// Sends a heartbeat for a Streams application that counts the records of `t`.
fn streams_heartbeat(weir: &Weir, member_epoch: i32) -> StreamsGroupHeartbeatResponse {
    let subtopology = Subtopology::default()
        .with_source_topics(vec![StrBytes::from("t").into()])
        .with_state_changelog_topics(vec![TopicInfo::default().with_name(StrBytes::from("counts").into())]);
    let request = StreamsGroupHeartbeatRequest::default()
        .with_group_id(GroupId("g".into()))
        .with_member_id("m".into())
        .with_member_epoch(member_epoch)
        .with_rebalance_timeout_ms(60_000)
        .with_topology((member_epoch == 0).then(|| Topology::default().with_subtopologies(vec![subtopology])))
        .with_active_tasks(Some(Vec::new()))
        .with_standby_tasks(Some(Vec::new()))
        .with_warmup_tasks(Some(Vec::new()));
    call(weir, &request)
}

#[test]
fn streams_group_survives_restart_and_supports_admin_commands() {
    let mut weir = Weir::start();
    weir.ok(&["topic", "create", "t", "-p", "2"], "");
    weir.ok(&["produce", "t", "-p", "0"], "a\nb\nc\n");
    weir.ok(
        &["config", "set", "--group", "g", "streams.initial.rebalance.delay.ms=0"],
        "",
    );
    let reset = ["group", "reset", "g", "--topic", "t", "--to-earliest", "--execute"];
    weir.ok(&reset, "");
    let begin = Instant::now();
    while streams_heartbeat(&weir, 0).active_tasks.unwrap().is_empty() {
        assert!(begin.elapsed() < Duration::from_secs(60), "no tasks are assigned");
        std::thread::sleep(Duration::from_millis(20));
    }
    assert_eq!(weir.stop(), Some(0));
    let weir = Weir::open(std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap()), &[]);

    assert_eq!(weir.json(&["group", "list"])[0]["kind"], "streams");
    let group = &weir.json(&["group", "describe", "g"])[0];
    let reported = json!([
        group["state"],
        group["kind"],
        group["lag"],
        group["members"][0]["partitions"]
    ]);
    assert_eq!(reported, json!(["Stable", "streams", 3, 2]));
    let delete = ["group", "delete", "g", "--yes"];
    assert!(weir.cli(&reset).code != Some(0) && weir.cli(&delete).code != Some(0));
    let dump = log(&["dump", "--decode"], &weir.data.path().join("__consumer_offsets-1")).out;
    assert!(
        dump.contains(r#"streams group "g", target of "m": {Active "" [0, 1]}"#),
        "{dump}"
    );

    assert_eq!(streams_heartbeat(&weir, -1).error_code, 0);
    weir.ok(&reset, "");
    weir.ok(&delete, "");
    assert_eq!(weir.json(&["group", "list"]), json!([]));

    let downgrade = FeatureUpdateKey::default()
        .with_feature(StrBytes::from_static_str("streams.version"))
        .with_upgrade_type(2);
    call(
        &weir,
        &UpdateFeaturesRequest::default().with_feature_updates(vec![downgrade]),
    );
    assert_eq!(streams_heartbeat(&weir, 0).error_code, 35);
}
