//! Startup loads `.keys` files instead of replaying the log, and falls back to the log if one is missing or corrupt.

use std::path::{Path, PathBuf};

use weir::{Error, Weir};

/// Enough data to get a key list; a small log is just as fast to replay.
const ROWS: usize = 6;
const VALUE_BYTES: usize = 900 << 10;

fn key_list_files(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir.join("rows-0")).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    paths
        .filter(|path| path.extension().is_some_and(|suffix| suffix == "keys"))
        .collect()
}

/// Opens the table, verifies all rows, writes one more and shuts down cleanly.
async fn reopen_and_verify(dir: &Path, life: usize) -> Result<(), Error> {
    let kv = Weir::open(dir)?.kv("rows");
    assert_eq!(kv.len().await?, (ROWS + life) as u64);
    let keys: Vec<_> = (0..ROWS).map(|row| row.to_string()).collect();
    for (row, value) in kv.get_many(&keys).await?.into_iter().enumerate() {
        assert!(value.is_some_and(|value| value.len() == VALUE_BYTES && value.iter().all(|byte| *byte == row as u8)));
    }
    assert_eq!(kv.get("gone").await?, None);
    kv.put(format!("life {life}"), "").await?;
    Ok(())
}

#[tokio::test]
async fn corrupt_or_missing_key_list_is_rebuilt() {
    let dir = tempfile::tempdir().unwrap();
    {
        let kv = Weir::open(dir.path()).unwrap().kv("rows");
        kv.put("gone", "1").await.unwrap();
        for row in 0..ROWS {
            kv.put(row.to_string(), vec![row as u8; VALUE_BYTES]).await.unwrap();
        }
        kv.delete("gone").await.unwrap();
    }
    let [list] = &key_list_files(dir.path())[..] else {
        panic!("there is no list of keys")
    };
    let good = std::fs::read(list).unwrap();
    reopen_and_verify(dir.path(), 0).await.unwrap();
    // Corrupt and truncate the file at several positions.
    for (life, at) in [0, 25, good.len() / 2, good.len() - 150, good.len() - 1]
        .into_iter()
        .enumerate()
    {
        let mut wrong = good.clone();
        wrong[at] ^= 0x10;
        std::fs::write(list, &wrong).unwrap();
        reopen_and_verify(dir.path(), 2 * life + 1).await.unwrap();
        std::fs::write(list, &good[..at]).unwrap();
        reopen_and_verify(dir.path(), 2 * life + 2).await.unwrap();
    }
    std::fs::remove_file(list).unwrap();
    reopen_and_verify(dir.path(), 11).await.unwrap();
    assert_eq!(
        key_list_files(dir.path()).len(),
        1,
        "a list that is missing is made anew"
    );
}
