use super::Severity::{self, Advice, Problem, Warning};
use super::run_all;
use crate::doctor::facts::{Broker, Facts, Host, Memory, Mount, Process, SyncLatency, Topic};

const GIB: u64 = 1 << 30;
const DAY_MS: i64 = 86_400_000;

/// Three healthy brokers, and the host of the first.
fn healthy_facts() -> Facts {
    let settings = [
        ("listeners", "CLIENTS://:9092,LOCAL://127.0.0.1:9094,NODES://:9093"),
        (
            "listener.security.protocol.map",
            "CLIENTS:SASL_SSL,LOCAL:PLAINTEXT,NODES:PLAINTEXT",
        ),
        ("controller.listener.names", "NODES"),
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("default.replication.factor", "3"),
        ("log.retention.hours", "168"),
        ("offsets.retention.minutes", "10080"),
        ("socket.request.max.bytes", "1000"),
    ];
    let broker = |id| Broker {
        id,
        replicas: 100,
        settings: settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        clock_skew_secs: Some(1),
        certificates: [("CLIENTS".to_owned(), 30 * DAY_MS)].into(),
        ..Broker::default()
    };
    let mut host = Host {
        broker: Some(0),
        mode: Some(0o750),
        kernel: Some("6.1.0-9-amd64".to_owned()),
        mount: Some(Mount {
            point: "/var/lib/weir".into(),
            kind: "xfs".to_owned(),
            options: vec!["rw".to_owned(), "relatime".to_owned()],
        }),
        bytes: Some((50 * GIB, 1000 * GIB)),
        inodes: Some((0, 0)),
        syncs: Some(Ok(SyncLatency::default())),
        process: Some(Process::default()),
        memory: Some(Memory {
            bytes: 4 * GIB,
            available_bytes: GIB,
            swap_bytes: 0,
            swappiness: Some(60),
        }),
        metrics: Some("weir_sync_failures_total 0".to_owned()),
        ..Host::default()
    };
    host.limits.open_files = Some(1 << 20);
    let topic = Topic {
        name: "orders".to_owned(),
        replicas: 3,
        has_tie_breakers: false,
        min_in_sync: Some(2),
        write_caching: true,
        is_compressed_table: false,
    };
    Facts {
        brokers: (0..3).map(broker).collect(),
        topics: vec![topic],
        hosts: vec![host],
        ..Facts::default()
    }
}

fn set(facts: &mut Facts, name: &str, value: &str) {
    for broker in &mut facts.brokers {
        broker.settings.insert(name.to_owned(), value.to_owned());
    }
}

/// Asserts that applying `change` to healthy facts yields exactly this finding.
#[track_caller]
fn expect_finding(severity: Severity, kind: &str, change: impl FnOnce(&mut Facts)) {
    let mut facts = healthy_facts();
    change(&mut facts);
    let found = run_all(&facts);
    let said: Vec<_> = found.iter().map(|it| (it.severity, it.kind.as_str())).collect();
    assert_eq!(said, [(severity, kind)], "{found:#?}");
}

#[track_caller]
fn expect_on_host(severity: Severity, kind: &str, change: impl FnOnce(&mut Host)) {
    expect_finding(severity, kind, |facts| change(&mut facts.hosts[0]));
}

#[test]
fn healthy_or_unknown_facts_yield_no_findings() {
    assert_eq!(run_all(&healthy_facts()), []);
    let mut unknown = healthy_facts();
    (unknown.brokers[1], unknown.hosts[0]) = (Broker::default(), Host::default());
    assert_eq!(run_all(&unknown), []);
}

#[test]
fn reports_disk_and_filesystem_problems() {
    for (severity, kind, filesystem) in [
        (Problem, "data_in_memory", "tmpfs"),
        (Problem, "data_in_container", "overlay"),
        (Warning, "filesystem_remote", "nfs4"),
        (Warning, "filesystem_remote", "fuse.sshfs"),
    ] {
        expect_on_host(severity, kind, |it| {
            it.mount.as_mut().unwrap().kind = filesystem.to_owned()
        });
    }
    for (severity, kind, option) in [(Problem, "syncs_unsafe", "nobarrier"), (Warning, "mount_slow", "sync")] {
        expect_on_host(severity, kind, |it| {
            it.mount.as_mut().unwrap().options.push(option.to_owned())
        });
    }
    for (median_ms, slowest_ms) in [(21.0, 30.0), (1.0, 1500.0)] {
        expect_on_host(Warning, "disk_slow", |it| {
            it.syncs = Some(Ok(SyncLatency { median_ms, slowest_ms }))
        });
    }
    expect_on_host(Problem, "disk_refuses", |it| it.syncs = Some(Err("no".to_owned())));
    expect_on_host(Problem, "disk_full", |it| {
        (it.broker, it.bytes) = (None, Some((100 << 20, GIB)))
    });
    expect_on_host(Warning, "disk_low", |it| {
        (it.broker, it.bytes) = (None, Some((GIB, 20 * GIB)))
    });
    expect_on_host(Warning, "inodes_low", |it| it.inodes = Some((900, 1 << 20)));
    expect_on_host(Advice, "kernel_old", |it| it.kernel = Some("5.4.0-1".to_owned()));
    expect_on_host(Advice, "filesystem_shared", |it| {
        it.mount.as_mut().unwrap().point = "/".into()
    });
    expect_on_host(Advice, "data_readable", |it| it.mode = Some(0o755));
}

#[test]
fn reports_limit_memory_and_clock_problems() {
    expect_on_host(Problem, "open_files", |it| {
        it.process.as_mut().unwrap().open_files = 900_000
    });
    expect_on_host(Warning, "open_files", |it| it.limits.open_files = Some(150));
    expect_on_host(Advice, "open_files", |it| it.limits.open_files = Some(1024));
    expect_on_host(Problem, "file_size_limit", |it| it.limits.file_bytes = Some(GIB - 1));
    expect_on_host(Warning, "address_limit", |it| it.limits.address_bytes = Some(GIB));
    expect_on_host(Warning, "page_cache_small", |it| {
        it.memory.as_mut().unwrap().available_bytes = 1 << 20
    });
    expect_on_host(Warning, "swapped", |it| {
        it.process.as_mut().unwrap().swapped_bytes = GIB
    });
    expect_on_host(Advice, "swappiness", |it| it.memory.as_mut().unwrap().swap_bytes = GIB);
    expect_on_host(Advice, "runs_as_root", |it| it.process.as_mut().unwrap().is_root = true);
    expect_on_host(Warning, "clock_set_back", |it| {
        it.clock.journal_written_ms = Some(DAY_MS)
    });
    expect_on_host(Warning, "clock_unsynchronized", |it| {
        it.clock.is_synchronized = Some(false)
    });
    expect_on_host(Advice, "clock_slow", |it| it.clock.source = Some("hpet".to_owned()));
    expect_finding(Warning, "clocks_differ", |it| it.brokers[2].clock_skew_secs = Some(-3));
    expect_on_host(Problem, "syncs_failed", |it| {
        it.metrics = Some("weir_sync_failures_total 1".to_owned())
    });
}

#[test]
fn reports_conflicting_settings() {
    for (severity, kind, name, value) in [
        (Warning, "replicas_above_brokers", "default.replication.factor", "4"),
        (Warning, "batch_above_request", "message.max.bytes", "1001"),
        (Warning, "cleaner_off", "log.cleaner.enable", "false"),
        (Warning, "tables_above_memory", "weir.tables.memory.bytes", "5000000000"),
        (Advice, "offsets_expire_first", "log.retention.minutes", "10081"),
        (Advice, "scrub_off", "weir.scrub.bytes.per.second", "0"),
    ] {
        expect_finding(severity, kind, |it| set(it, name, value));
    }
    expect_finding(Problem, "min_insync_above_replicas", |it| {
        it.topics[0].min_in_sync = Some(4)
    });
    expect_finding(Warning, "min_insync_is_all", |it| it.topics[0].min_in_sync = Some(3));
    expect_finding(Warning, "few_replicas", |it| it.topics[0].replicas = 2);
    expect_finding(Warning, "racks_partly", |it| it.brokers[0].rack = Some("a".to_owned()));
    expect_finding(Warning, "settings_differ", |it| {
        _ = it.brokers[1].settings.remove("log.retention.hours")
    });
    for (severity, kind, brokers) in [(Warning, "two_brokers", 2), (Advice, "caching_alone", 1)] {
        expect_finding(severity, kind, |it| {
            set(it, "default.replication.factor", "1");
            it.brokers.truncate(brokers);
            (it.topics[0].replicas, it.topics[0].min_in_sync) = (brokers, Some(1));
        });
    }
}

#[test]
fn reports_insecure_settings_and_expiring_certificates() {
    let map = "listener.security.protocol.map";
    for (severity, kind, name, value) in [
        (Problem, "listener_open", map, "CLIENTS:PLAINTEXT"),
        (Problem, "listener_open", "listeners", "PLAINTEXT://10.0.0.1:9092"),
        (Warning, "listener_unencrypted", map, "clients:SASL_PLAINTEXT"),
        (Warning, "listener_anonymous", map, "CLIENTS:SSL"),
        (
            Warning,
            "nodes_unencrypted",
            "controller.quorum.voters",
            "0@a:9093,1@b:9093",
        ),
        (Warning, "nodes_unencrypted", "weir.peer.plaintext.allowed", "true"),
        (Warning, "no_authorizer", "authorizer.class.name", ""),
        (Advice, "open_by_default", "allow.everyone.if.no.acl.found", "true"),
    ] {
        expect_finding(severity, kind, |it| set(it, name, value));
    }
    let mut facts = healthy_facts();
    set(&mut facts, map, "CLIENTS:SSL,NODES:SSL");
    set(&mut facts, "controller.quorum.voters", "0@a:9093,1@b:9093");
    set(&mut facts, "listener.name.clients.ssl.client.auth", "required");
    assert_eq!(run_all(&facts), []);
    for (severity, day) in [(Warning, 1), (Warning, 23), (Problem, 24), (Problem, 31)] {
        expect_finding(severity, "certificate_ends", |it| it.now_ms = day * DAY_MS);
    }
}

#[test]
fn sorts_findings_by_severity_and_merges_duplicates() {
    let mut facts = healthy_facts();
    set(&mut facts, "weir.scrub.bytes.per.second", "0");
    facts.topics[0].replicas = 2;
    facts.hosts[0].limits.file_bytes = Some(1);
    let found = run_all(&facts);
    let said: Vec<_> = found.iter().map(|it| (it.kind.as_str(), it.subject.as_str())).collect();
    let all = "broker 0, broker 1, broker 2";
    assert_eq!(
        said,
        [
            ("file_size_limit", "broker 0"),
            ("few_replicas", "orders"),
            ("scrub_off", all)
        ]
    );
}
