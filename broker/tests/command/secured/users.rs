//! Creating users and tokens, authenticating with them, and keeping credentials secret.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use kafka_protocol::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
};
use serde_json::json;
use tempfile::{NamedTempFile, TempDir, tempdir};

use super::eventually;
use super::wire::Conn;
use crate::harness::{CliOutput, Weir, captured, log, weir, weir_with};

/// Returns the command for a broker with SASL, ACLs and the initial user `admin`.
fn serve(data: &TempDir, admins_password: &str) -> Command {
    let mut command = weir();
    command
        .args([
            "serve",
            "--admin-user",
            "admin",
            "--admin-listen",
            "127.0.0.1:0",
            "--data-dir",
        ])
        .arg(data.path());
    for setting in [
        "listeners=SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "connection.failed.authentication.delay.ms=0",
    ] {
        command.args(["--set", setting]);
    }
    command
        .env("WEIR_ADMIN_PASSWORD", admins_password)
        .stderr(Stdio::null());
    command
}

fn sasl_config(mechanism: &str, user: &str, password: &str) -> String {
    format!("sasl.mechanism={mechanism}\nsasl.username={user}\nsasl.password={password}")
}

/// Runs a CLI command with the SASL settings `login`. `new` is the password for commands that set one.
fn cli_as(broker: &Weir, login: &str, args: &[&str], new: &str) -> CliOutput {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, format!("security.protocol=SASL_PLAINTEXT\n{login}")).unwrap();
    let mut command = weir_with(broker, args);
    command
        .env("WEIR_COMMAND_CONFIG", file.path())
        .env("WEIR_NEW_PASSWORD", new);
    captured(command.output().unwrap())
}

fn can_log_in(broker: &Weir, login: &str) -> bool {
    cli_as(broker, login, &["topic", "list"], "").code == Some(0)
}

fn mode_of_metadata(broker: &Weir) -> u32 {
    let metadata = fs::metadata(broker.data.path().join("__cluster_metadata-0")).unwrap();
    metadata.permissions().mode() & 0o777
}

#[test]
fn admin_user_is_created_once_and_manages_users() {
    let data = tempdir().unwrap();
    let without = captured(serve(&data, "").stderr(Stdio::piped()).output().unwrap());
    assert!(
        without.code == Some(1) && without.err.contains("--admin-password-file"),
        "{}",
        without.err
    );

    let mut broker = Weir::spawn(serve(&data, "first"), data);
    let admin = sasl_config("SCRAM-SHA-512", "admin", "first");
    assert_eq!(cli_as(&broker, &admin, &["user", "add", "alice"], "one").code, Some(0));
    for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"] {
        assert!(
            can_log_in(&broker, &sasl_config(mechanism, "alice", "one")),
            "{mechanism}"
        );
    }
    let alice = sasl_config("PLAIN", "alice", "one");
    assert_eq!(cli_as(&broker, &alice, &["user", "add", "eve"], "one").code, Some(1));
    assert_eq!(
        cli_as(&broker, &admin, &["user", "passwd", "admin"], "second").code,
        Some(0)
    );

    broker.process.kill().unwrap();
    broker.process.wait().unwrap();
    let data = std::mem::replace(&mut broker.data, tempdir().unwrap());
    let broker = Weir::spawn(serve(&data, "first"), data);
    assert!(!can_log_in(&broker, &admin) && can_log_in(&broker, &alice));
    let admin = sasl_config("SCRAM-SHA-256", "admin", "second");
    assert_eq!(
        cli_as(&broker, &admin, &["user", "delete", "alice", "--yes"], "").code,
        Some(0)
    );
    assert!(!can_log_in(&broker, &alice));
    assert_eq!(mode_of_metadata(&broker), 0o700);
}

#[test]
fn a_backup_carries_users_only_on_request_and_encrypted() {
    let files = tempdir().unwrap();
    let path = |name: &str| files.path().join(name).to_str().unwrap().to_owned();
    let (old_key, new_key) = ("11".repeat(32), "22".repeat(32));
    fs::write(path("key"), &old_key).unwrap();
    fs::write(path("wrong"), &new_key).unwrap();
    fs::write(path("rotated"), format!("{new_key}\n{old_key}\n")).unwrap();
    let refused = Weir::start().cli(&["backup", &path("none"), "--users"]);
    assert!(
        refused.code == Some(1) && refused.err.contains("has no weir.backup.users.key.file"),
        "{}",
        refused.err
    );

    let old = Weir::open(
        tempdir().unwrap(),
        &["--set", &format!("weir.backup.users.key.file={}", path("key"))],
    );
    old.ok(&["user", "add", "alice"], "secret\n");
    assert!(
        old.ok(&["backup", &path("without")], "")
            .contains("not backed up without --users")
    );
    old.ok(&["backup", &path("with"), "--users"], "");
    let manifest = fs::read_dir(path("with/backups"))
        .unwrap()
        .next()
        .unwrap()
        .unwrap()
        .path();
    let name_in_hex: String = "alice".bytes().map(|byte| format!("{byte:02x}")).collect();
    assert!(!fs::read_to_string(manifest).unwrap().contains(&name_in_hex));

    let restore = |backup: &str, key: Option<&str>| {
        let (data, mut command) = (tempdir().unwrap(), weir());
        command
            .args(["restore", &path(backup), "--output=json", "--data-dir"])
            .arg(data.path());
        command.args(key.map(|key| format!("--users-key-file={}", path(key))));
        (captured(command.output().unwrap()), data)
    };
    for (backup, key, reason) in [
        ("with", "wrong", "no key in"),
        ("without", "key", "was taken without --users"),
    ] {
        let (said, data) = restore(backup, Some(key));
        assert!(said.code == Some(1) && said.err.contains(reason), "{}", said.err);
        assert_eq!(fs::read_dir(data.path()).unwrap().count(), 0);
    }
    for key in [Some("rotated"), None] {
        let (said, data) = restore("with", key);
        let restored: serde_json::Value = serde_json::from_str(&said.out).expect(&said.err);
        assert_eq!(restored["users"], u8::from(key.is_some()));
        assert_eq!(said.out.contains("restore them with --users-key-file"), key.is_none());
        let new = Weir::spawn(serve(&data, "first"), data);
        for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
            assert_eq!(
                can_log_in(&new, &sasl_config(mechanism, "alice", "secret")),
                key.is_some()
            );
        }
    }
}

#[test]
fn user_command_reads_passwords_from_stdin_or_file_and_explains_errors() {
    let broker = Weir::start();
    broker.ok(&["user", "add", "alice", "--iterations", "5000"], "secret\n");
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, "other\r\n").unwrap();
    broker.ok(
        &[
            "user",
            "passwd",
            "alice",
            "--password-file",
            file.path().to_str().unwrap(),
        ],
        "",
    );
    let credentials = ["SCRAM-SHA-256", "SCRAM-SHA-512"].map(|it| json!({"mechanism": it, "iterations": 5000}));
    assert_eq!(
        broker.json(&["user", "list"]),
        json!([{"name": "alice", "credentials": credentials}])
    );
    assert_eq!(
        broker.json(&["user", "add", "alice", "--if-not-exists"])[0]["done"],
        false
    );
    for (args, input, words) in [
        (&["user", "add", "alice"][..], "x", "weir user passwd alice"),
        (&["user", "add", "bob"], "", "standard input contains no valid password"),
        (
            &["user", "add", "bob"],
            "two\nlines\n",
            "standard input contains no valid password",
        ),
        (&["user", "passwd", "alicee"], "x", "did you mean alice?"),
        (&["user", "delete", "alice"], "", "--yes"),
    ] {
        let said = captured(broker.run(args, input.as_bytes()));
        assert!(
            said.code != Some(0) && said.err.contains(words),
            "{args:?}: {}",
            said.err
        );
    }
}

#[test]
fn password_setting_is_hidden_in_output() {
    let broker = Weir::start();
    let set = captured(broker.run(
        &["config", "set", "--broker", "1", "ssl.keystore.password=hunter2"],
        b"",
    ));
    assert!(
        set.out.contains("(hidden)") && !set.out.contains("hunter2"),
        "{}{}",
        set.out,
        set.err
    );
}

#[test]
fn log_dump_hides_secrets_by_default() {
    let data = tempdir().unwrap();
    let broker = Weir::spawn(serve(&data, "first"), data);
    let setting = "listener.name.sasl_plaintext.plain.sasl.jaas.config=\
                   org.apache.kafka.common.security.plain.PlainLoginModule required user_bob=\"hunter2\";";
    let set = cli_as(
        &broker,
        &sasl_config("PLAIN", "admin", "first"),
        &["config", "set", "--broker", "1", setting],
        "",
    );
    assert_eq!(set.code, Some(0), "{}{}", set.out, set.err);
    fs::write(broker.data.path().join("cluster.secret"), "hunter2").unwrap();
    // Four values are hidden: the user's two credentials, the setting and the secret file.
    let hidden = |args: &[&str]| {
        log(args, broker.data.path())
            .out
            .lines()
            .filter(|it| it.contains("(hidden"))
            .count()
    };
    assert_eq!(hidden(&["dump", "--records"]), 4);
    assert_eq!(hidden(&["dump", "--decode", "--output", "json"]), 4);
    assert_eq!(hidden(&["dump", "--decode", "--output", "json", "--show-secrets"]), 0);
    let shown = |args: &[&str]| log(args, broker.data.path()).out.matches("hunter2").count();
    assert_eq!(
        (
            shown(&["dump", "--decode"]),
            shown(&["dump", "--decode", "--show-secrets"])
        ),
        (0, 2)
    );
}

#[test]
fn oauth_token_authenticates_until_it_expires() {
    let (key, files) = (Ed25519KeyPair::generate().unwrap(), tempdir().unwrap());
    let encode = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
    let keys = json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": encode(key.public_key().as_ref())}]});
    let (keys_file, token_file) = (files.path().join("keys"), files.path().join("token"));
    fs::write(&keys_file, keys.to_string()).unwrap();
    let data = tempdir().unwrap();
    let mut command = serve(&data, "first");
    command.args([
        "--set",
        "listener.name.sasl_plaintext.sasl.enabled.mechanisms=OAUTHBEARER",
        "--set",
    ]);
    command.arg(format!(
        "sasl.oauthbearer.jwks.endpoint.url=file:{}",
        keys_file.display()
    ));
    let broker = Weir::spawn(command, data);
    let login = format!(
        "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file:{}",
        token_file.display()
    );
    for (expires, is_good) in [(1_u64 << 36, true), (1, false)] {
        let claims = json!({"sub": "admin", "exp": expires}).to_string();
        let signed = format!("{}.{}", encode(br#"{"alg":"EdDSA"}"#), encode(claims.as_bytes()));
        fs::write(
            &token_file,
            format!("{signed}.{}", encode(key.sign(signed.as_bytes()).as_ref())),
        )
        .unwrap();
        let said = cli_as(&broker, &login, &["user", "list"], "");
        assert_eq!(said.out.contains("admin"), is_good, "{}", said.err);
    }
}

/// All nodes try to create the admin user concurrently, and each forwards token requests to the controller.
#[test]
fn users_and_delegation_tokens_replicate_to_all_nodes() {
    let subnet = crate::harness::unique_subnet();
    let nodes = [1, 2, 3].map(|node| format!("{node}@{subnet}.{node}:9391")).join(",");
    let secret = NamedTempFile::new().unwrap();
    fs::write(&secret, "a secret of three brokers").unwrap();
    let starting = [1, 2, 3].map(|node| {
        let data = tempdir().unwrap();
        let mut command = serve(&data, "first");
        command.args(["--node-id", &node.to_string(), "--cluster", &nodes]);
        command.args(["--set", "delegation.token.secret.key=key"]);
        command.args(["--set", "delegation.token.expiry.check.interval.ms=50"]);
        command.arg("--cluster-secret-file").arg(secret.path());
        std::thread::spawn(move || Weir::spawn(command, data))
    });
    let brokers = starting.map(|broker| broker.join().unwrap());
    let everywhere = |login: &str, is_let_in: bool| {
        for broker in &brokers {
            eventually(
                || can_log_in(broker, login) == is_let_in,
                || format!("{login}: not {is_let_in}"),
            );
        }
    };
    everywhere(&sasl_config("SCRAM-SHA-256", "admin", "first"), true);
    for broker in &brokers {
        let mut admin = Conn::plain(&broker.kafka);
        assert_eq!(admin.log_in("admin", "first").error_code, 0);
        let token = admin.call(3, &CreateDelegationTokenRequest::default()).unwrap();
        assert_eq!((token.error_code, &*token.principal_name), (0, "admin"));
        let login = format!(
            "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{}\" \
             password=\"{}\" tokenauth=\"true\";",
            token.token_id.as_str(),
            BASE64_STANDARD.encode(&token.hmac)
        );
        everywhere(&login, true);
        let ended = admin
            .call(2, &ExpireDelegationTokenRequest::default().with_hmac(token.hmac))
            .unwrap();
        assert_eq!(ended.error_code, 0);
        everywhere(&login, false);
        let all = DescribeDelegationTokenRequest::default().with_owners(None);
        eventually(
            || admin.call(3, &all).unwrap().tokens.is_empty(),
            || "the token is not removed".to_owned(),
        );
    }
}

#[cfg(target_os = "linux")]
#[test]
fn sigterm_at_the_password_prompt_restores_the_echo() {
    use std::io::Read;

    use rustix::process::{Pid, Signal, kill_process};
    use rustix::termios::{LocalModes, tcgetattr};

    let (broker, terminal) = (Weir::start(), fs::File::open("/dev/ptmx").unwrap());
    let echoes = || tcgetattr(&terminal).unwrap().local_modes.contains(LocalModes::ECHO);
    let mut command = weir_with(&broker, &["user", "add", "ana"]);
    command.stdin(terminal.try_clone().unwrap()).stderr(Stdio::piped());
    let mut process = command.env_remove("WEIR_NEW_PASSWORD").spawn().unwrap();
    let mut prompt = [0; 8];
    process.stderr.as_mut().unwrap().read_exact(&mut prompt).unwrap();
    assert_eq!((&prompt, echoes()), (b"Password", false));
    kill_process(Pid::from_child(&process), Signal::TERM).unwrap();
    assert_eq!(process.wait().unwrap().code(), Some(143));
    assert!(echoes());
}
