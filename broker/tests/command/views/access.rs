//! A view's owner, and what users without Read on the source can learn.

use std::time::Duration;

use client::{Cluster, Options};
use kafka_protocol::messages::AlterConfigsRequest;
use kafka_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use serde_json::json;

use super::{await_state, await_stopped, eventually, feed, get, rows, rows_at, run, run_err, wait};
use crate::harness::Weir;
use crate::redis::Client;
use crate::tables::http;

pub(super) const ACLS: [&str; 4] = [
    "--set",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "--set",
    "allow.everyone.if.no.acl.found=true",
];

fn broker_with_source() -> Weir {
    let weir = Weir::open(tempfile::tempdir().unwrap(), &ACLS);
    run(&weir, "topic create t");
    run(&weir, "acl allow ANONYMOUS all topic:t");
    weir
}

#[test]
fn a_view_is_paused_and_unreadable_while_its_owner_is_denied() {
    let weir = broker_with_source();
    feed(&weir, "produce t -K =", "a={}\n");
    run(&weir, "view create v --from t -c min.compaction.lag.ms=3600000");
    run(&weir, "kv create other");
    assert_eq!(rows(&weir, "v"), json!({"a": {}}));
    let revision = get(&weir, "/kv/v")["rows"][0]["revision"].clone();
    run(&weir, "acl deny ANONYMOUS read topic:t --host 127.0.0.1");
    feed(&weir, "produce t -K = -Z", "a=\nb={}\n");
    assert_eq!(http(&weir, "GET /kv/v/b?fresh&timeout_ms=1000", &[], "").status, 504);

    // A new leader does not know about the pause yet, and must not serve the rows meanwhile.
    let weir = Weir::open(super::kill(weir), &ACLS);
    assert_eq!(http(&weir, "GET /kv/v/a", &[], "").status, 503);
    assert!(await_state(&weir, "v", "paused").contains("owner User:ANONYMOUS is not allowed to read 't'"));
    let commit =
        r#"{"reads":[{"topic":"v","key":"b","revision":null}],"writes":[{"topic":"other","key":"k","put":{}}]}"#;
    for (request, body) in [
        ("GET /kv/v/a", ""),
        ("GET /kv/v/b", ""),
        ("GET /kv/v?count", ""),
        ("GET /kv/v?watch&current", ""),
        ("GET /kv/v?watch", ""),
        ("POST /kv", commit),
    ] {
        let answer = http(&weir, request, &[], body);
        assert!(
            answer.status == 503 && answer.body.contains("is paused"),
            "{request}: {}",
            answer.body
        );
    }
    Client::connect(&weir).check(&[
        ("SELECT v", "+OK"),
        ("GET a", "view 'v' is paused"),
        ("KEYS *", "view 'v' is paused"),
    ]);
    let folder = tempfile::tempdir().unwrap();
    assert!(run_err(&weir, &format!("kv snapshot v {}", folder.path().display())).contains("is paused"));
    assert!(
        weir.cli(&["cluster", "health", "--output", "json"])
            .out
            .contains("view_paused")
    );
    assert_eq!(rows_at(&weir, "/kv/v?stale"), json!({"a": {}}));
    assert_eq!(
        get(&weir, &format!("/kv/v/a?as_of={}", revision.as_str().unwrap())),
        json!({})
    );
    run_err(&weir, "config set weir.view.owner=User:root --topic v");

    run(&weir, "acl remove --denying --yes");
    wait(&weir, "v");
    assert_eq!(rows_at(&weir, "/kv/v"), json!({"b": {}}));
}

#[test]
fn followers_and_other_brokers_do_not_serve_a_paused_view() {
    let brokers = super::cluster::cluster(&ACLS);
    let first = &brokers[0];
    eventually(
        || match first.cli(&["topic", "create", "t", "-r", "3", "--if-not-exists"]) {
            said if said.code == Some(0) => Ok(()),
            said => Err(said.err),
        },
    );
    feed(first, "produce t -K =", "a={}\n");
    run(first, "view create v --from t");
    run(&brokers[1], "view create single --from t -r 1");
    for view in ["v", "single"] {
        assert_eq!(wait(first, view)["owner"], "User:ANONYMOUS");
    }
    run(first, "acl deny ANONYMOUS read topic:t");
    for view in ["v", "single"] {
        await_state(first, view, "paused");
        for broker in &brokers {
            eventually(|| match http(broker, &format!("GET /kv/{view}/a"), &[], "") {
                answer if answer.body.contains("is not allowed to read") => Ok(()),
                answer => Err(answer.body),
            });
        }
    }
}

#[tokio::test]
async fn the_owner_cannot_be_forged_or_removed() {
    let weir = broker_with_source();
    run(
        &weir,
        "view create v --from t -c weir.view.owner=User:root -c weir.view.owner.host=127.0.0.9",
    );
    let configs = || weir.json(&["topic", "describe", "v"])[0]["configs"].clone();
    let created = configs();
    assert_eq!(created["weir.view.owner"], "User:ANONYMOUS");
    assert_eq!(created["weir.view.owner.host"], "127.0.0.1");
    for command in [
        "config set weir.view.owner=User:root --topic v",
        "config set weir.view.owner.host=127.0.0.9 --topic v",
        "config set weir.view.owner=User:ANONYMOUS --topic t",
        "topic alter v --unset weir.view.owner",
    ] {
        assert!(run_err(&weir, command).contains("cannot change the owner"), "{command}");
    }
    let over_http = http(
        &weir,
        "POST /kv/v",
        &[],
        r#"{"settings":{"weir.view.owner":"User:root"}}"#,
    );
    assert!(over_http.body.contains("cannot change the owner"), "{}", over_http.body);

    // AlterConfigs replaces all settings.
    let options = Options {
        bootstrap: vec![weir.kafka.parse().unwrap()],
        timeout: Duration::from_secs(120),
        client_id: "test".to_owned(),
        security: Default::default(),
        on_delay: None,
    };
    let cluster = Cluster::connect(options).await.unwrap();
    for (owner, error_code) in [(None, 0), (Some(("weir.view.owner", "User:root")), 40)] {
        let settings = created
            .as_object()
            .unwrap()
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str().unwrap()));
        let settings = settings
            .filter(|(name, _)| !name.contains("owner"))
            .chain(owner)
            .map(|(name, value)| {
                AlterableConfig::default()
                    .with_name(name.to_owned().into())
                    .with_value(Some(value.to_owned().into()))
            });
        let resource = AlterConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name("v".into());
        let request = AlterConfigsRequest::default().with_resources(vec![resource.with_configs(settings.collect())]);
        let response = cluster.any().await.unwrap().call(&request).await.unwrap();
        assert_eq!(response.responses[0].error_code, error_code);
    }
    assert_eq!(configs(), created);
}

#[test]
fn a_user_with_read_on_the_source_can_take_a_view_over() {
    let weir = broker_with_source();
    run(&weir, "view create v --from t");
    let sasl = [
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        "listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_ana=\"ana-password\";",
    ];
    let weir = Weir::open(
        super::kill(weir),
        &[&ACLS[..], sasl.map(|it| ["--set", it]).as_flattened()].concat(),
    );
    let login = tempfile::NamedTempFile::new().unwrap();
    let properties = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
        sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username=\"ana\" password=\"ana-password\";";
    std::fs::write(&login, properties).unwrap();
    let as_ana = |command: &str| format!("{command} --command-config {}", login.path().display());
    let take_over = as_ana("config set weir.view.owner=User:ana --topic v");
    assert!(run_err(&weir, &take_over).contains("cannot change the owner"));
    run(&weir, &as_ana("acl allow ana all topic:t"));
    run(&weir, &as_ana("acl deny ANONYMOUS read topic:t"));
    feed(&weir, &as_ana("produce t -K ="), "a={}\n");
    run(&weir, &take_over);
    assert!(run(&weir, &as_ana("view wait v --max-wait 2m")).contains("User:ana"));
}

#[test]
fn topic_describe_lists_only_views_that_the_user_may_describe() {
    let weir = broker_with_source();
    run(&weir, "topic create u");
    for view in ["shown --from t", "hidden --from t", "unrelated --from u"] {
        run(&weir, &format!("view create {view}"));
    }
    run(&weir, "acl deny ANONYMOUS all topic:hidden");
    let described = weir.json(&["topic", "describe", "t"]);
    for views in [&described[0]["views"], &get(&weir, "/views?source=t")["views"]] {
        assert_eq!(
            json!([views[0]["name"], views[0]["owner"], views[1]]),
            json!(["shown", "User:ANONYMOUS", null])
        );
    }
    assert!(run(&weir, "topic describe t").contains("shown"));
}

#[test]
fn errors_do_not_quote_source_records() {
    let weir = broker_with_source();
    feed(&weir, "produce t -K =", "secret={\"id\":\"secret\"}\nb=\"secret\"\n");
    run(
        &weir,
        "view create stops --from t --key id --key-type int --on-error stop",
    );
    run(
        &weir,
        "view create skips --from t --key id --key-type int --on-error skip",
    );
    let detailed = await_stopped(&weir, "stops");
    assert_eq!(wait(&weir, "skips")["skipped"], 2);
    run(&weir, "acl deny ANONYMOUS read topic:t");
    assert_eq!(await_stopped(&weir, "stops"), "t-0 at offset 0: invalid record");
    assert!(detailed.ends_with("the key is not valid for kv.key=int"), "{detailed}");
    for shown in [
        run(&weir, "view list --output json"),
        weir.cli(&["cluster", "health", "--output", "json"]).out,
        http(&weir, "GET /kv/stops/1", &[], "").body,
    ] {
        assert!(shown.contains("invalid record") && !shown.contains("kv.key"), "{shown}");
    }
    for view in ["stops", "skips"] {
        let log = run(&weir, &format!("consume {view} -e --output json"));
        assert!(log.contains("kv.key") && !log.contains("secret"), "{log}");
    }
}

#[test]
fn a_reader_of_a_filtered_view_cannot_learn_excluded_keys() {
    let weir = broker_with_source();
    feed(&weir, "produce t -K =", "shown={\"n\":2}\nsecret={\"n\":1}\n");
    run(&weir, "view create v --from t --where n>1");
    let source_id = wait(&weir, "v")["definition"]["source_id"].as_str().unwrap().to_owned();
    feed(&weir, "produce t -K = -Z", "secret=\nlast={\"n\":2}\n");
    wait(&weir, "v");
    run(&weir, "acl deny ANONYMOUS all topic:t");
    let log = run(&weir, "consume v -e --output json");
    assert!(log.contains("last") && !log.contains("secret"), "{log}");
    assert!(!run(&weir, "view describe v --output json").contains(&source_id));
}
