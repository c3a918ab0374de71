use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::PrivateKeyDer;
use storage::disk::DirLock;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::{certificate, host, proc};

#[test]
fn picks_longest_mount_point_and_last_entry() {
    let mounts = "\
32 2 254:0 / / rw,relatime - ext4 /dev/vda rw
33 32 8:1 / /srv/my\\040data rw,relatime shared:1 - ext4 /dev/sda1 rw
34 33 8:2 / /srv/my\\040data rw,noatime shared:2 master:1 - xfs /dev/sda2 rw,nobarrier
35 32 0:29 / /srv/my rw - tmpfs tmpfs rw
broken";
    let of = |dir: &str| proc::mount_of(Path::new(dir), mounts).unwrap();
    let data = of("/srv/my data/weir");
    assert_eq!(
        (data.kind.as_str(), data.options.join(",").as_str()),
        ("xfs", "rw,noatime,rw,nobarrier")
    );
    assert_eq!(of("/srv/mystery").point, Path::new("/"));
}

#[test]
fn parses_proc_numbers_and_soft_limits() {
    let text = "anon_thp 9\nanon 5\nMemTotal:       2 kB\nUid:\t0\t0\t0\t0";
    let read = ["anon", "MemTotal:", "Uid:", "VmSwap:"].map(|name| proc::parse_numeric_field(text, name));
    assert_eq!(read, [Some(5), Some(2048), Some(0), None]);
    let limits =
        proc::parse_limits("Max file size    unlimited   unlimited  bytes\nMax open files   1024   4096   files");
    assert_eq!((limits.open_files, limits.file_bytes), (Some(1024), None));
}

#[test]
fn detects_broker_process_only_while_it_holds_the_lock() {
    let dir = tempfile::tempdir().unwrap();
    let look = || host::inspect(dir.path().canonicalize().unwrap(), &mut Vec::new());
    let lock = DirLock::acquire(dir.path()).unwrap();
    let held = look();
    assert_eq!(held.process.unwrap().id, std::process::id());
    assert!(held.syncs.unwrap().unwrap().median_ms > 0.0 && held.mount.is_some() && held.memory.is_some());
    drop(lock);
    assert!(look().process.is_none());
    assert_eq!(
        std::fs::read_dir(dir.path()).unwrap().count(),
        1,
        "the lock file, and nothing of the doctor's"
    );
}

#[tokio::test]
async fn reads_expiry_of_expired_certificate() {
    let key = rcgen::KeyPair::generate().unwrap();
    let mut params = rcgen::CertificateParams::new(["elsewhere".to_owned()]).unwrap();
    params.not_after = rcgen::date_time_ymd(2001, 1, 1);
    let chain = vec![params.self_signed(&key).unwrap().der().clone()];
    let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    let config = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, key);
    let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string().parse().unwrap();
    let serving = async { acceptor.accept(listener.accept().await?.0).await };
    let (_, end) = tokio::join!(serving, certificate::fetch_expiry(&address));
    assert_eq!(end.unwrap(), 978_307_200_000);
}
