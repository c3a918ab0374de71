//! A data directory stays protected: against a start with fewer settings, and against the other users of the machine.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use tempfile::{TempDir, tempdir};

use crate::harness::{Weir, captured, ready_line, serve, weir};

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

fn stop(mut weir: Weir) -> TempDir {
    assert_eq!(weir.stop(), Some(0));
    std::mem::replace(&mut weir.data, tempdir().unwrap())
}

/// Starts a broker without settings, and returns its error.
fn refusal(data: &Path) -> String {
    let mut command = serve(data);
    let mut process = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let (ready, _) = ready_line(&mut process);
    if !ready.is_empty() {
        process.kill().unwrap();
    }
    let said = captured(process.wait_with_output().unwrap());
    assert_eq!(said.code, Some(1), "{ready}{}", said.err);
    said.err
}

#[test]
fn start_without_protective_settings_is_refused_until_they_are_explicit() {
    let protected = [
        "--set=log.retention.ms=-1",
        "--set=super.users=User:ANONYMOUS",
        "--set",
        AUTHORIZER,
    ];
    let broker = Weir::open(tempdir().unwrap(), &protected);
    broker.ok(&["acl", "deny", "eve", "read", "topic:t"], "");
    let data = stop(broker);
    let error = refusal(data.path());
    let remedy = "--set authorizer.class.name= --set log.retention.ms=604800000";
    assert!(error.contains(AUTHORIZER) && error.contains(remedy), "{error}");
    let data = stop(Weir::open(data, &protected));

    // A restored directory, or one of an earlier release, has only the ACLs.
    fs::remove_file(data.path().join("weir.settings")).unwrap();
    assert!(refusal(data.path()).contains("ACLs would not be enforced"));

    let data = stop(Weir::open(data, &Vec::from_iter(remedy.split(' '))));
    Weir::open(data, &[]).assert_serving();
}

#[test]
fn start_without_secured_listeners_is_refused() {
    let data = tempdir().unwrap();
    let mut command = weir();
    command.arg("serve").arg("--data-dir").arg(data.path());
    command.args(["--admin-listen=127.0.0.1:0", "--admin-user=admin"]);
    command.args([
        "--set=listeners=SASL_PLAINTEXT://127.0.0.1:0",
        "--set=sasl.enabled.mechanisms=PLAIN",
    ]);
    command.env("WEIR_ADMIN_PASSWORD", "secret").stderr(Stdio::null());
    let data = stop(Weir::spawn(command, data));
    assert!(refusal(data.path()).contains("without listeners=SASL_PLAINTEXT://"));
    // The broker's registration shows the same.
    fs::remove_file(data.path().join("weir.settings")).unwrap();
    assert!(refusal(data.path()).contains("without listeners=SASL_PLAINTEXT://"));
}

fn tree(path: &Path) -> Vec<PathBuf> {
    let children = fs::read_dir(path).into_iter().flatten();
    let descendants = children.flat_map(|entry| tree(&entry.unwrap().path()));
    descendants.chain([path.to_owned()]).collect()
}

fn open_to_others(dir: &Path) -> Vec<PathBuf> {
    let is_open = |path: &PathBuf| fs::metadata(path).unwrap().permissions().mode() & 0o077 != 0;
    tree(dir).into_iter().filter(is_open).collect()
}

fn open_up(dir: &Path) {
    for path in tree(dir) {
        let mode = if path.is_dir() { 0o755 } else { 0o644 };
        fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_and_existing_data_is_private() {
    let (data, exports) = (tempdir().unwrap(), tempdir().unwrap());
    let database = weir::Weir::open(data.path()).unwrap();
    database.kv("t").put("a", "{}").await.unwrap();
    drop(database);
    assert_eq!(open_to_others(data.path()), [] as [PathBuf; 0]);

    open_up(data.path());
    let broker = Weir::open(data, &[]);
    broker.ok(&["topic", "create", "new"], "");
    let export = exports.path().join("t.jsonl");
    broker.ok(&["kv", "export", "t", export.to_str().unwrap()], "");
    assert_eq!(open_to_others(&export), [] as [PathBuf; 0]);
    let data = stop(broker);
    assert_eq!(open_to_others(data.path()), [] as [PathBuf; 0]);

    // A directory that is shared with other files keeps its permissions, and so do they.
    let foreign = data.path().join("notes.txt");
    fs::write(&foreign, "").unwrap();
    open_up(data.path());
    drop(weir::Weir::open(data.path()).unwrap());
    assert_eq!(open_to_others(data.path()), [foreign, data.path().to_owned()]);
}
