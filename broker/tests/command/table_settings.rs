//! Table settings: the memory limit, the partitioner and key types.

use crate::harness::Weir;

fn create_table(weir: &Weir, topic: &str, partitions: &str, settings: &[&str]) {
    let mut command = vec!["topic", "create", topic, "-p", partitions];
    let table = ["cleanup.policy=compact", "kv.enable=true"];
    for setting in table.iter().chain(settings) {
        command.extend(["-c", setting]);
    }
    weir.ok(&command, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn new_keys_are_refused_while_the_memory_is_full() {
    let bounded = |command: &mut std::process::Command| {
        command.args(["--set", "weir.tables.memory.bytes=2000"]);
    };
    let mut weir = Weir::start_with(tempfile::tempdir().unwrap(), bounded);
    create_table(&weir, "t", "1", &[]);
    // A row takes about 50 bytes of memory.
    let mut puts = (0..200).map(|n| weir.cli(&["kv", "put", "t", &format!("k{n}"), "{}"]));
    let refused = puts.find(|said| said.code != Some(0)).unwrap().err;
    assert!(refused.contains("weir.tables.memory.bytes=2000"), "{refused}");
    weir.ok(&["kv", "put", "t", "k0", "{\"n\":1}"], "");
    let scrape = weir.metrics();
    let series = [
        "\nweir_tables_memory_max_bytes 2000\n",
        "{limit=\"weir.tables.memory.bytes\"} ",
    ];
    assert!(series.iter().all(|series| scrape.contains(series)), "{scrape}");
    weir.ok(&["kv", "del", "t", "k0"], "");
    weir.ok(&["kv", "put", "t", "new", "{}"], "");
    weir.stop();
}

#[test]
fn producers_cannot_fill_an_unloaded_table_beyond_the_memory_limit() {
    // This limit fits 1,818 keys.
    let limit = ["--set", "weir.tables.memory.bytes=100000"];
    let mut weir = Weir::open(tempfile::tempdir().unwrap(), &limit);
    create_table(&weir, "t", "1", &[]);
    let rows = |keys: std::ops::Range<u32>| keys.map(|key| format!("{key}:{{}}\n")).collect::<String>();
    weir.ok(&["produce", "t", "-K", ":"], &rows(0..1000));
    assert!(weir.metrics().contains("\nweir_tables_memory_bytes 0\n"));
    // Now the log has more offsets than keys fit in memory, so the table is loaded.
    weir.ok(&["produce", "t", "-K", ":"], &rows(0..1000));
    assert!(weir.metrics().contains("\nweir_tables_memory_bytes 55000\n"));
    let refused = weir.run(
        &["produce", "t", "-K", ":", "--timeout", "2"],
        rows(1000..6000).as_bytes(),
    );
    assert!(!refused.status.success());

    weir.stop();
    let weir = Weir::open(std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap()), &limit);
    let count = weir.json(&["kv", "stats", "t"])["rows"].as_u64().unwrap();
    assert!((1000..=2045).contains(&count), "{count}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_follow_configured_partitioner() {
    let mut weir = Weir::start_with(tempfile::tempdir().unwrap(), |_| {});
    create_table(&weir, "java", "5", &[]);
    create_table(&weir, "c", "5", &["kv.partitioner=crc32"]);
    let rows: String = (0..20).map(|n| format!("k{n}:{{\"n\":{n}}}\n")).collect();
    for topic in ["java", "c"] {
        weir.ok(&["produce", topic, "-K", ":"], &rows);
        for n in 0..20 {
            let row = weir.ok(&["kv", "get", topic, &format!("k{n}")], "");
            assert_eq!(row, format!("{{\"n\":{n}}}\n"));
        }
        // A write through the table API overwrites the row that the producer wrote.
        weir.ok(&["kv", "put", topic, "k7", "{}"], "");
        assert_eq!(weir.json(&["kv", "stats", topic])["rows"], 20);
    }
    // The CRC-32 of "123456789" is 3421780262, so partition 2; murmur2 picks another partition.
    let refused = |topic: &str, partition: &str| {
        let said = weir.run(&["produce", topic, "-K", ":", "-p", partition], b"123456789:{}\n");
        assert!(!said.status.success());
        String::from_utf8_lossy(&said.stderr).into_owned()
    };
    weir.ok(&["produce", "c", "-K", ":", "-p", "2"], "123456789:{}\n");
    let said = refused("c", "1");
    assert!(said.contains("partition 2") && said.contains("CRC-32"), "{said}");
    let said = refused("java", "2");
    assert!(said.contains("partitioner=murmur2_random"), "{said}");

    for setting in ["kv.partitioner=murmur2", "kv.key=string", "kv.value=bytes"] {
        let refused = weir.cli(&["config", "set", setting, "--topic", "c"]);
        assert!(
            refused.err.contains("set kv.enable=false, then change them"),
            "{setting}: {}",
            refused.err
        );
    }
    weir.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn key_type_determines_encoding_order_and_validation() {
    let mut weir = Weir::start_with(tempfile::tempdir().unwrap(), |_| {});
    let put = |topic: &str, keys: &[&str]| {
        for key in keys {
            weir.ok(&["kv", "put", topic, key, "{}"], "");
        }
    };
    let scan = |topic: &str, more: &[&str]| {
        let rows = weir.ok(&[&["kv", "scan", topic], more].concat(), "");
        let keys = rows.lines().map(|line| line.split('\t').next().unwrap().to_owned());
        keys.collect::<Vec<_>>()
    };
    // Keys in Kafka's LongSerializer format are written and shown as decimal numbers.
    create_table(&weir, "long", "3", &["kv.key=long"]);
    put("long", &["10", "9", "-1"]);
    assert_eq!(scan("long", &[]), ["-1", "9", "10"]);
    assert_eq!(scan("long", &["--prefix", "1"]), ["10"]);
    assert_eq!(weir.ok(&["kv", "get", "long", "9"], ""), "{}\n");
    let records = weir.ok(&["consume", "long", "-e", "--output", "json"], "");
    assert_eq!(records.lines().count(), 3);
    assert!(!records.contains("\"key\":\"9\""), "{records}");
    let watched = weir.ok(&["kv", "watch", "long", "--current", "--prefix", "9", "-n", "1"], "");
    assert!(watched.contains("\"key\":\"9\""), "{watched}");

    create_table(&weir, "lines", "1", &["kv.key=string/int"]);
    weir.ok(&["produce", "lines", "-K", ":"], "a/10:{}\na/9:{}\nb/1:{}\n");
    assert_eq!(scan("lines", &[]), ["a/9", "a/10", "b/1"]);
    assert_eq!(scan("lines", &["--prefix", "a/", "-n", "1"]), ["a/9"]);
    let refused = weir.run(&["produce", "lines", "-K", ":"], b"a:{}\n");
    let refused = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(refused.contains("does not match kv.key=string/int"), "{refused}");
    let refused = weir.cli(&["kv", "put", "lines", "a/x", "{}"]);
    assert!(refused.err.contains("an integer"), "{}", refused.err);

    // An auto-created table has `kv.key=bytes`, and an unknown key type is rejected.
    put("made", &["a"]);
    assert_eq!(weir.ok(&["config", "get", "kv.key", "--topic", "made"], ""), "bytes\n");
    let refused = weir.cli(&["topic", "create", "x", "-c", "kv.key=number"]);
    assert!(refused.err.contains("kv.key must be string, int"), "{}", refused.err);
    weir.stop();
}
