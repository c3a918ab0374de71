//! Certificates that config providers read from a mounted Kubernetes Secret.

use std::fs::{self, File};
use std::os::unix::fs::symlink;

use super::{TestCa, wait_until};
use crate::harness::{Weir, weir};

#[test]
fn certificates_from_config_providers_are_reloaded() {
    let (root, other) = (TestCa::new("root"), TestCa::new("other"));
    let secret = root.folder.path();
    // As the kubelet does: each file is a link through `..data`, which is swapped.
    let publish = |until_year: i32, trusted: &TestCa| {
        let version = secret.join(format!("..{until_year}"));
        let store = fs::read_to_string(root.issue("broker", &["127.0.0.1"], until_year)).unwrap();
        let (key, certificate) = store.split_at(store.find("-----BEGIN CERTIFICATE").unwrap());
        let properties = format!("ca={}", trusted.issuer.pem().replace(['\r', '\n'], " "));
        fs::create_dir(&version).unwrap();
        for (name, text) in [
            ("tls.key", key),
            ("tls.crt", certificate),
            ("trust", properties.as_str()),
        ] {
            fs::write(version.join(name), text).unwrap();
        }
        symlink(version, secret.join("..next")).unwrap();
        fs::rename(secret.join("..next"), secret.join("..data")).unwrap();
    };
    publish(2100, &root);
    for name in ["tls.key", "tls.crt", "trust"] {
        symlink(format!("..data/{name}"), secret.join(name)).unwrap();
    }
    let settings = format!(
        "listeners=SSL://127.0.0.1:0
        config.providers=dir,file
        config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
        config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
        ssl.client.auth=required
        ssl.keystore.key=${{dir:{secret}:tls.key}}
        listener.name.ssl.ssl.keystore.certificate.chain=${{dir:{secret}:tls.crt}}
        ssl.truststore.certificates=${{file:{secret}/trust:ca}}",
        secret = secret.display()
    );
    let (data, log, mut command) = (tempfile::tempdir().unwrap(), secret.join("log"), weir());
    command.args(["serve", "--admin-listen", "127.0.0.1:0", "--config"]);
    command.arg(root.file("server.properties", &settings));
    command.arg("--data-dir").arg(data.path());
    command.stderr(File::create(&log).unwrap());
    let broker = Weir::spawn(command, data);

    let run = |issuer: &TestCa, args: &[&str]| {
        let client = format!(
            "security.protocol=SSL\nssl.truststore.location={}\nssl.keystore.location={}",
            root.ca_path,
            issuer.issue("ana", &[], 2999)
        );
        let client = root.file("client.properties", &client);
        broker.cli(&[args, &["--command-config", &client]].concat())
    };
    let admits = |issuer| run(issuer, &["topic", "list"]).code == Some(0);
    let expires_at = |seconds: u64| {
        broker
            .metrics()
            .contains(&format!("seconds{{listener=\"SSL\"}} {seconds}\n"))
    };
    let logs = |text: &str| fs::read_to_string(&log).unwrap().contains(text);
    assert!(expires_at(4_102_444_800) && admits(&root));

    // A dynamic setting rebuilds the configuration, which must keep its config provider references.
    let set = run(
        &root,
        &[
            "config",
            "set",
            "--broker",
            "1",
            "listener.name.ssl.ssl.enabled.protocols=TLSv1.3",
        ],
    );
    assert_eq!(set.code, Some(0), "{}", set.err);
    wait_until("the setting applies", || logs("applied the listener's new settings"));

    publish(2101, &other);
    wait_until("the certificate is reloaded", || expires_at(4_133_980_800));
    assert!(admits(&other));
    let refused = run(&root, &["topic", "list"]);
    assert!(refused.code == Some(1), "{}", refused.err);
    wait_until("the client is named", || {
        logs("(CN=ana) has an untrusted issuer (CN=root)")
    });

    fs::remove_file(secret.join("tls.key")).unwrap();
    wait_until("the missing key is logged", || {
        logs("ssl.keystore.key: cannot read ${dir:")
    });
    assert!(admits(&other));
}
