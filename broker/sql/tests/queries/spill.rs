//! Queries that exceed their memory spill to disk.

use std::path::Path;
use std::sync::Arc;

use serde_json::{Value, json};
use storage::disk::{Disk, RealDisk};

use super::{LIMITS, Memory};
use sql::{Engine, Fault, Limits, SpillSpace};

const SMALL: Limits = Limits {
    memory_bytes: 2_400_000,
    ..LIMITS
};
const SORT: &str = "select n, right(s, 5) from (select n, s from t order by s desc, n offset 5995) q";

/// Runs a query over a table `t` of about 2.5 MB.
async fn run(engine: &Engine, query: &str) -> sql::Result<Value> {
    let source = Arc::new(Memory::default().table("numbers", "", (0..6_000).map(|n| json!({"n": n}))));
    let table = "select n, repeat('plaintext ', 40) || (n * 7919 % 5003)::text s from numbers";
    Ok(super::run(engine, &source, &format!("with t as ({table}) {query}")).await?["rows"].take())
}

fn engine(disk: impl Disk, dir: &Path, max_bytes: u64, reserve_bytes: u64) -> Engine {
    Engine::new(SMALL).with_spill_space(SpillSpace::new(
        Arc::new(disk),
        dir.to_owned(),
        max_bytes,
        reserve_bytes,
    ))
}

#[tokio::test]
async fn sorts_groups_and_joins_spill_without_changing_results() {
    let dir = tempfile::tempdir().unwrap();
    // The space suffices only if each query returns its share.
    let spilling = engine(RealDisk::new(8), dir.path(), 12 << 20, 0);
    for query in [
        SORT,
        "select distinct on (s) n from t order by s, n desc",
        "select count(*), sum(c * m) from (select count(*) c, max(n) m from t group by s) q",
        "select count(*), sum(l::int8 * m) from (select string_agg(n::text, '') l, avg(n) m from t group by s) q",
        "select count(*), sum(a.n - b.n) from t a left join t b on a.s = b.s and a.n < b.n",
        "select sum(n) from t a where not exists (select from t b where a.s = b.s and a.n < b.n)",
    ] {
        let refused = run(&Engine::new(SMALL), query).await;
        assert_eq!(refused.unwrap_err().fault, Fault::Memory, "{query}");
        let expected = run(&Engine::new(LIMITS), query).await.unwrap();
        assert_eq!(run(&spilling, query).await.unwrap(), expected, "{query}");
    }
    assert_eq!(dir.path().read_dir().unwrap().count(), 0);
}

#[tokio::test]
async fn spilling_respects_its_limit_and_the_disk_reserve() {
    let dir = tempfile::tempdir().unwrap();
    for (max_bytes, reserve_bytes, reason) in [(1 << 20, 0, "weir.sql.spill.bytes"), (1 << 30, u64::MAX, "free space")]
    {
        let engine = engine(RealDisk::new(8), dir.path(), max_bytes, reserve_bytes);
        let error = run(&engine, SORT).await.unwrap_err();
        assert!(
            error.fault == Fault::Memory && error.message.contains(reason),
            "{error}"
        );
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_file_has_no_name_and_is_encrypted_if_the_disk_is() {
    use std::{fs, time::Duration};
    use storage::disk::encrypted::{EncryptedDisk, Entropy, Keyring};

    let entropy = Entropy::of_the_system();
    let encrypted = EncryptedDisk::new(Arc::new(RealDisk::new(8)), Keyring::new(&entropy).unwrap(), entropy);
    for is_encrypted in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().canonicalize().unwrap();
        let engine = match is_encrypted {
            true => engine(encrypted.clone(), &path, 1 << 30, 0),
            false => engine(RealDisk::new(8), &path, 1 << 30, 0),
        };
        assert_eq!(run(&engine, SORT).await.unwrap()[4][1], json!("ext 0"));
        let spilled = async {
            loop {
                let mut descriptors = fs::read_dir("/proc/self/fd").unwrap().flatten().map(|it| it.path());
                let file = descriptors.find(|it| it.read_link().is_ok_and(|target| target.starts_with(&path)));
                match file.and_then(|file| fs::read(file).ok()) {
                    Some(bytes) if bytes.len() > 100_000 => break bytes,
                    _ => tokio::time::sleep(Duration::from_millis(10)).await,
                }
            }
        };
        // It never gets past the first sorted row, so the file stays open.
        let endless = "select (select max(g) from generate_series(1, 9000000000000000000) g) + n from (select n from t order by s) q";
        let bytes = tokio::select! {
            bytes = spilled => bytes,
            result = run(&engine, endless) => panic!("{result:?}"),
        };
        assert_eq!(bytes[..100_000].windows(9).any(|it| it == b"plaintext"), !is_encrypted);
        assert_eq!(path.read_dir().unwrap().count(), 0);
    }
}
