//! Encryption at rest: file contents, restarts, key rotation, wrong keys, conversion, and the `weir log` tools.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use tempfile::{NamedTempFile, TempDir};

use crate::harness::{Weir, captured, log, ready_line, serve};

/// Plaintext that the test puts in every key, value, header, group id and setting.
const MARKER: &str = "Marmalade";
const TIMEOUT: Duration = Duration::from_secs(90);

/// Writes a key file with one key per byte of `keys`, each being that byte repeated.
fn key_file(keys: &[u8]) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    let lines: Vec<String> = keys.iter().map(|key| format!("{key:02x}").repeat(32)).collect();
    std::fs::write(&file, lines.join("\n")).unwrap();
    file
}

fn key_path(key: &NamedTempFile) -> &str {
    key.path().to_str().unwrap()
}

fn key_setting(key: &NamedTempFile) -> String {
    format!("weir.encryption.key.file={}", key_path(key))
}

fn open(data: TempDir, setting: &str) -> Weir {
    Weir::open(data, &["--set", setting, "--set", "log.cleaner.backoff.ms=50"])
}

/// Kills the broker if it is running, and returns its data directory.
fn into_data_dir(mut weir: Weir) -> TempDir {
    std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap())
}

fn stop_cleanly(mut weir: Weir) -> TempDir {
    assert_eq!(weir.stop(), Some(0));
    into_data_dir(weir)
}

/// Asserts that the broker fails to start and changes no file. Returns its stderr.
fn start_error(data: &TempDir, settings: &[&str]) -> String {
    let before = files(data.path());
    let mut command = serve(data.path());
    command.args(settings.iter().flat_map(|setting| ["--set", setting]));
    let mut process = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    if !ready_line(&mut process).0.is_empty() {
        process.kill().unwrap();
    }
    let said = captured(process.wait_with_output().unwrap());
    assert!(said.code == Some(1) && files(data.path()) == before, "{}", said.err);
    said.err
}

/// Returns the contents of every file except the lock file.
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

fn files_with_marker(data: &TempDir) -> Vec<PathBuf> {
    let mut files = files(data.path());
    files.retain(|_, bytes| bytes.windows(MARKER.len()).any(|window| window == MARKER.as_bytes()));
    files.into_keys().collect()
}

/// Writes records, a compacted table, committed offsets and a dynamic setting.
fn write_test_data(weir: &Weir) {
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
        assert!(begun.elapsed() < TIMEOUT, "nothing is compacted");
    }
}

fn assert_test_data(weir: &Weir) {
    let values = weir.ok(&["consume", "t", "-e"], "");
    assert!(values == format!("{}\n", MARKER.repeat(20)).repeat(3_000));
    assert!(weir.ok(&["kv", "get", "rows", MARKER], "").contains(MARKER));
    assert!(weir.ok(&["group", "describe", MARKER], "").contains("3000"));
}

#[test]
fn stores_no_plaintext_and_survives_kill_and_key_rotation() {
    let (old, both, new) = (key_file(&[1]), key_file(&[2, 1]), key_file(&[2]));
    let weir = open(tempfile::tempdir().unwrap(), &key_setting(&old));
    write_test_data(&weir);
    assert_test_data(&weir);
    let data = into_data_dir(weir);
    assert_eq!(files_with_marker(&data), [] as [PathBuf; 0]);

    assert!(start_error(&data, &[]).contains("is encrypted: set weir.encryption.key.file"));
    assert!(start_error(&data, &[&key_setting(&new)]).contains("is encrypted with another key"));
    assert!(
        start_error(&data, &["weir.encryption.key.command=false"]).contains("cannot get a key from the key command")
    );
    assert!(start_error(&data, &["weir.encryption.key.file="]).contains("is empty"));
    let beside = format!("weir.encryption.key.file={}/weir.meta", data.path().display());
    assert!(start_error(&data, &[&beside]).contains("protects nothing"));
    let meta = std::fs::read_to_string(data.path().join("weir.meta")).unwrap();
    assert!(meta.starts_with("format=108\n"), "{meta}");
    let (keyring, aside) = (data.path().join("weir.keyring"), data.path().join("aside"));
    std::fs::rename(&keyring, &aside).unwrap();
    assert!(start_error(&data, &[&key_setting(&old)]).contains("no weir.keyring"));
    assert!(start_error(&data, &[]).contains("is encrypted"));
    std::fs::rename(&aside, &keyring).unwrap();

    let weir = open(data, &key_setting(&both));
    assert_test_data(&weir);
    let data = stop_cleanly(weir);
    assert_eq!(files_with_marker(&data), [] as [PathBuf; 0]);
    assert!(start_error(&data, &[&key_setting(&old)]).contains("is encrypted with another key"));
    let weir = open(data, &format!("weir.encryption.key.command=cat {}", key_path(&new)));
    assert_test_data(&weir);
    let described = weir.ok(&["config", "list", "--broker", "1"], "");
    assert!(described.contains("weir.encryption.key.command") && !described.contains(key_path(&new)));
}

#[test]
fn log_tools_encrypt_verify_repair_and_decrypt_directory() {
    let key = key_file(&[1]);
    let with_key = |args: &[&str], path: &Path| log(&[args, &["--key-file", key_path(&key)]].concat(), path);
    let weir = open(tempfile::tempdir().unwrap(), "num.partitions=1");
    write_test_data(&weir);
    assert!(with_key(&["encrypt"], weir.data.path()).err.contains("is in use"));
    let data = stop_cleanly(weir);
    let plain = files(data.path());
    for dir in ["t-0", "rows-0", "__consumer_offsets-", "__cluster_metadata-0"] {
        assert!(
            files_with_marker(&data)
                .iter()
                .any(|path| path.to_str().unwrap().contains(dir)),
            "{dir}"
        );
    }
    assert!(start_error(&data, &[&key_setting(&key)]).contains("weir log encrypt"));

    let encrypted = with_key(&["encrypt"], data.path());
    assert!(
        encrypted.code == Some(0) && !encrypted.out.contains("left"),
        "{}{}",
        encrypted.out,
        encrypted.err
    );
    assert_eq!(files_with_marker(&data), [] as [PathBuf; 0]);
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
    let weir = open(data, &key_setting(&key));
    assert_test_data(&weir);
    let data = stop_cleanly(weir);
    let mut bytes = std::fs::read(&segment).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(&segment, bytes).unwrap();
    assert!(with_key(&["verify"], &partition).out.contains("damaged"));
    assert_eq!(with_key(&["repair", "--accept-loss"], &partition).code, Some(0));
    assert_eq!(with_key(&["verify"], data.path()).code, Some(0));
    assert_eq!(files_with_marker(&data), [] as [PathBuf; 0]);
}
