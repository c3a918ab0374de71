//! An encrypted data directory: what lies in it, restarts, changes of the key, wrong keys, conversions, and the tools for logs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use tempfile::{NamedTempFile, TempDir};

use crate::starter::{Weir, log, ready_line, said, serve};

/// Is in every key, value, header, group and setting.
const MARKER: &str = "Marmalade";
const PATIENCE: Duration = Duration::from_secs(90);

/// A file with keys, each of one byte over and over.
fn key_file(keys: &[u8]) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    let lines: Vec<String> = keys.iter().map(|key| format!("{key:02x}").repeat(32)).collect();
    std::fs::write(&file, lines.join("\n")).unwrap();
    file
}

fn name(key: &NamedTempFile) -> &str {
    key.path().to_str().unwrap()
}

fn setting(key: &NamedTempFile) -> String {
    format!("weir.encryption.key.file={}", name(key))
}

fn open(data: TempDir, setting: &str) -> Weir {
    Weir::open(data, &["--set", setting, "--set", "log.cleaner.backoff.ms=50"])
}

/// Kills the broker, if it still runs.
fn data_of(mut weir: Weir) -> TempDir {
    std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap())
}

fn stopped(mut weir: Weir) -> TempDir {
    assert_eq!(weir.stop(), Some(0));
    data_of(weir)
}

/// What a start says that has to be refused, and to change nothing.
fn refused(data: &TempDir, settings: &[&str]) -> String {
    let before = files(data.path());
    let mut command = serve(data.path());
    command.args(settings.iter().flat_map(|setting| ["--set", setting]));
    let mut process = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    if !ready_line(&mut process).0.is_empty() {
        process.kill().unwrap();
    }
    let said = said(process.wait_with_output().unwrap());
    assert!(said.code == Some(1) && files(data.path()) == before, "{}", said.err);
    said.err
}

/// Every file with its bytes, but the lock.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for path in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(files(&path));
        } else if !path.ends_with(".lock") {
            found.insert(path.clone(), std::fs::read(path).unwrap());
        }
    }
    found
}

fn with_marker(data: &TempDir) -> Vec<PathBuf> {
    let mut files = files(data.path());
    files.retain(|_, bytes| bytes.windows(MARKER.len()).any(|window| window == MARKER.as_bytes()));
    files.into_keys().collect()
}

/// Records, a table that is compacted, a group's offsets, and a setting in the metadata.
fn fill(weir: &Weir) {
    weir.ok(&["topic", "create", "t"], "");
    let records: String = (0..3_000)
        .map(|n| format!("{MARKER}{n}:{}\n", MARKER.repeat(20)))
        .collect();
    weir.ok(&["produce", "t", "-K", ":", "-H", &format!("h={MARKER}")], &records);
    weir.ok(
        &["group", "reset", MARKER, "--topic", "t", "--to-latest", "--execute"],
        "",
    );
    weir.ok(
        &["config", "set", "consumer.session.timeout.ms=50000", "--group", MARKER],
        "",
    );
    let compacted = [
        "cleanup.policy=compact",
        "kv.enable=true",
        "segment.ms=1",
        "min.cleanable.dirty.ratio=0.01",
    ];
    weir.ok(
        &[
            &["topic", "create", "rows"],
            &compacted.map(|it| ["--config", it]).concat()[..],
        ]
        .concat(),
        "",
    );
    let begun = Instant::now();
    for round in 0.. {
        weir.ok(&["kv", "put", "rows", MARKER, &format!("{{\"v\":\"{MARKER}\"}}")], "");
        if weir.ok(&["consume", "rows", "-e"], "").lines().count() <= round {
            break;
        }
        assert!(begun.elapsed() < PATIENCE, "nothing is compacted");
    }
}

fn check(weir: &Weir) {
    let values = weir.ok(&["consume", "t", "-e"], "");
    assert!(values == format!("{}\n", MARKER.repeat(20)).repeat(3_000));
    assert!(weir.ok(&["kv", "get", "rows", MARKER], "").contains(MARKER));
    assert!(weir.ok(&["group", "describe", MARKER], "").contains("3000"));
}

#[test]
fn nothing_plain_is_stored_and_all_is_there_after_a_kill_and_under_a_new_key() {
    let (old, both, new) = (key_file(&[1]), key_file(&[2, 1]), key_file(&[2]));
    let weir = open(tempfile::tempdir().unwrap(), &setting(&old));
    fill(&weir);
    check(&weir);
    let data = data_of(weir);
    assert_eq!(with_marker(&data), [] as [PathBuf; 0]);

    assert!(refused(&data, &[]).contains("is encrypted: set weir.encryption.key.file"));
    assert!(refused(&data, &[&setting(&new)]).contains("is encrypted with another key"));
    assert!(refused(&data, &["weir.encryption.key.command=false"]).contains("cannot get a key from the key command"));
    assert!(refused(&data, &["weir.encryption.key.file="]).contains("is empty"));
    let beside = format!("weir.encryption.key.file={}/weir.meta", data.path().display());
    assert!(refused(&data, &[&beside]).contains("protects nothing"));
    // No earlier release reads a format above 100.
    let meta = std::fs::read_to_string(data.path().join("weir.meta")).unwrap();
    assert!(meta.starts_with("format=10"), "{meta}");
    let (keyring, aside) = (data.path().join("weir.keyring"), data.path().join("aside"));
    std::fs::rename(&keyring, &aside).unwrap();
    assert!(refused(&data, &[&setting(&old)]).contains("no weir.keyring"));
    assert!(refused(&data, &[]).contains("is encrypted"));
    std::fs::rename(&aside, &keyring).unwrap();

    let weir = open(data, &setting(&both));
    check(&weir);
    let data = stopped(weir);
    assert_eq!(with_marker(&data), [] as [PathBuf; 0]);
    assert!(refused(&data, &[&setting(&old)]).contains("is encrypted with another key"));
    let weir = open(data, &format!("weir.encryption.key.command=cat {}", name(&new)));
    check(&weir);
    let described = weir.ok(&["config", "list", "--broker", "1"], "");
    assert!(described.contains("weir.encryption.key.command") && !described.contains(name(&new)));
}

#[test]
fn a_plain_directory_is_encrypted_looked_after_and_decrypted() {
    let key = key_file(&[1]);
    let with_key = |args: &[&str], path: &Path| log(&[args, &["--key-file", name(&key)]].concat(), path);
    let weir = open(tempfile::tempdir().unwrap(), "num.partitions=1");
    fill(&weir);
    assert!(with_key(&["encrypt"], weir.data.path()).err.contains("is in use"));
    let data = stopped(weir);
    let plain = files(data.path());
    for dir in ["t-0", "rows-0", "__consumer_offsets-", "__cluster_metadata-0"] {
        assert!(
            with_marker(&data)
                .iter()
                .any(|path| path.to_str().unwrap().contains(dir)),
            "{dir}"
        );
    }
    assert!(refused(&data, &[&setting(&key)]).contains("weir log encrypt"));

    let encrypted = with_key(&["encrypt"], data.path());
    assert!(
        encrypted.code == Some(0) && !encrypted.out.contains("left"),
        "{}{}",
        encrypted.out,
        encrypted.err
    );
    assert_eq!(with_marker(&data), [] as [PathBuf; 0]);
    assert_eq!(with_key(&["verify"], data.path()).code, Some(0));
    let dumped = with_key(&["dump", "--records"], data.path());
    assert!(dumped.code == Some(0) && dumped.out.contains(MARKER), "{}", dumped.err);
    let (partition, segment) = (
        data.path().join("t-0"),
        data.path().join("t-0/00000000000000000000.log"),
    );
    for (args, path) in [
        (&["dump"][..], &segment),
        (&["verify"], &partition),
        (&["repair", "--accept-loss"], &partition),
    ] {
        let said = log(args, path);
        assert!(
            said.code == Some(1) && said.err.contains("--key-file"),
            "{args:?}: {}",
            said.err
        );
    }
    assert_eq!(with_key(&["decrypt"], data.path()).code, Some(0));
    std::fs::remove_file(data.path().join("weir.keyring.old")).unwrap();
    assert!(files(data.path()) == plain);

    assert_eq!(with_key(&["encrypt"], data.path()).code, Some(0));
    let weir = open(data, &setting(&key));
    check(&weir);
    let data = stopped(weir);
    let mut bytes = std::fs::read(&segment).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(&segment, bytes).unwrap();
    assert!(with_key(&["verify"], &partition).out.contains("damaged"));
    assert_eq!(with_key(&["repair", "--accept-loss"], &partition).code, Some(0));
    assert_eq!(with_key(&["verify"], data.path()).code, Some(0));
    assert_eq!(with_marker(&data), [] as [PathBuf; 0]);
}
