use proptest::prelude::*;
use security::Identity;
use serde_json::Value;

use super::*;
use node::SystemClock;

fn audit(target: Option<AuditTarget>) -> Audit {
    let config = AccessConfig {
        policy: None,
        max_rules: 1,
        audit_to: target,
        audit_lines_per_second: 0,
    };
    Audit::new(&config, Arc::new(SystemClock::default()))
}

fn act<'a>(what: &'a str, resource: &'a str) -> AdminOperation<'a> {
    AdminOperation {
        what,
        resource,
        ..AdminOperation::default()
    }
}

fn connection(identity: Identity) -> ConnectionInfo {
    let address = "[::ffff:127.0.0.1]:1".parse().unwrap();
    ConnectionInfo::new(0, address, address, "CLIENTS".into()).of(identity)
}

fn take_all(audit: &Audit) -> Vec<Value> {
    let mut all = Vec::new();
    while let Some(lines) = Some(audit.waiting(true)).filter(|lines| !lines.is_empty()) {
        all.extend(lines.iter().map(|line| serde_json::from_str::<Value>(line).unwrap()));
        audit.written(lines.len());
    }
    all
}

#[test]
fn denial_flood_is_counted_and_does_not_displace_admin_events() {
    let (audit, client) = (audit(Some(AuditTarget::Log)), connection(Identity::anonymous()));
    let failed = AdminOperation {
        ending: Ending::Failed("no"),
        ..AdminOperation::default()
    };
    for _ in 0..5_000 {
        audit.refused(
            &client,
            None,
            (Operation::Read, ResourceType::Topic),
            "t",
            Verdict::NotAllowed,
        );
        audit.login_refused(&client, Some("mallory"), "wrong password");
        audit.record_operation(Kind::AdminOperation, &client, failed);
    }
    audit.record_operation(Kind::AdminOperation, &client, act("DeleteTopics", "Topic:orders"));
    let lines = take_all(&audit);
    assert_eq!(lines.len(), 3 * 1_000 + 1 + 3);
    let act = &lines[3_000];
    assert_eq!(
        [&act["resource"], &act["outcome"], &act["address"]],
        ["Topic:orders", "done", "127.0.0.1"]
    );
    let dropped = lines[3_001..]
        .iter()
        .map(|line| (line["kind"].as_str().unwrap(), line["count"].as_u64().unwrap()));
    assert_eq!(
        dropped.collect::<Vec<_>>(),
        [("failure", 4_000), ("refusal", 4_000), ("login", 4_000)]
    );
    let mut out = TextWriter::default();
    audit.collect(&mut out);
    assert!(
        out.finish()
            .contains("weir_audit_left_out_total{kind=\"refusal\"} 4000\n")
    );
}

#[test]
fn records_nothing_for_peer_nodes_or_when_disabled() {
    for (target, identity) in [
        (Some(AuditTarget::Log), Identity::node()),
        (None, Identity::anonymous()),
    ] {
        let audit = audit(target);
        audit.record_operation(
            Kind::AdminOperation,
            &connection(identity),
            act("CreateTopics", "Topic:t"),
        );
        assert!(take_all(&audit).is_empty());
    }
}

#[test]
fn queue_enforces_rate_and_capacity() {
    let mut queue = Queue::new(100);
    let offer = |queue: &mut Queue, now_ms| {
        let admitted = (0..2_000).filter(|_| queue.try_admit(Kind::Login, now_ms)).count();
        (0..admitted).for_each(|_| queue.push(Some(Kind::Login), "{}".into()));
        admitted
    };
    assert_eq!(offer(&mut queue, 0), 1_000);
    assert_eq!(offer(&mut queue, 500), 0, "nothing was written");
    queue.remove(1_000);
    assert_eq!(offer(&mut queue, 500), 50);
    assert_eq!(offer(&mut queue, 1_500), 100);
    assert_eq!(queue.take_drop_counts(1_500, false), [(Kind::Login, 8_000 - 1_150)]);
}

#[test]
fn recreates_file_after_rotation() {
    let dir = tempfile::tempdir().unwrap();
    let (path, moved) = (dir.path().join("audit"), dir.path().join("audit.1"));
    file::append(&path, &["a".into()]).unwrap();
    file::append(&path, &["b".into(), "c".into()]).unwrap();
    std::fs::rename(&path, &moved).unwrap();
    file::append(&path, &["d".into()]).unwrap();
    assert_eq!(
        [moved, path].map(|it| std::fs::read_to_string(it).unwrap()),
        ["a\nb\nc\n", "d\n"]
    );
}

proptest! {
    #[test]
    fn escaped_text_round_trips_as_json(text in "(?s)[\\x00-\\xa0\"\\\\\u{2028}\u{202e}😀]{0,40}") {
        let mut line = Line::new(0, "act");
        line.add_string("user", &text);
        let line = line.finish();
        let is_plain = |it: char| !it.is_control() && !['\u{2028}', '\u{202e}'].contains(&it);
        prop_assert!(line.chars().all(is_plain));
        let expected = serde_json::json!({"time": "1970-01-01T00:00:00.000Z", "event": "act", "user": text});
        prop_assert_eq!(serde_json::from_str::<Value>(&line).unwrap(), expected);
    }
}
