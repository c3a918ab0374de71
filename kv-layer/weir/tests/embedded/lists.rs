//! A start reads lists of keys in the place of the log, and the log where a list is missing or wrong.

use std::path::{Path, PathBuf};

use weir::{Error, Weir};

/// Enough for a list: some bytes are read as fast as one.
const ROWS: usize = 6;
const LONG: usize = 900 << 10;

fn lists(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir.join("rows-0")).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    paths
        .filter(|path| path.extension().is_some_and(|suffix| suffix == "keys"))
        .collect()
}

/// Opens the table, looks at all rows, writes one more and stops in order.
async fn live(dir: &Path, life: usize) -> Result<(), Error> {
    let kv = Weir::open(dir)?.kv("rows");
    assert_eq!(kv.len().await?, (ROWS + life) as u64);
    let keys: Vec<_> = (0..ROWS).map(|row| row.to_string()).collect();
    for (row, value) in kv.get_many(&keys).await?.into_iter().enumerate() {
        assert!(value.is_some_and(|value| value.len() == LONG && value.iter().all(|byte| *byte == row as u8)));
    }
    assert_eq!(kv.get("gone").await?, None);
    kv.put(format!("life {life}"), "").await?;
    Ok(())
}

#[tokio::test]
async fn a_list_of_keys_is_used_if_it_is_good_and_made_anew_if_not() {
    let dir = tempfile::tempdir().unwrap();
    {
        let kv = Weir::open(dir.path()).unwrap().kv("rows");
        kv.put("gone", "1").await.unwrap();
        for row in 0..ROWS {
            kv.put(row.to_string(), vec![row as u8; LONG]).await.unwrap();
        }
        kv.delete("gone").await.unwrap();
    }
    let [list] = &lists(dir.path())[..] else {
        panic!("there is no list of keys")
    };
    let good = std::fs::read(list).unwrap();
    live(dir.path(), 0).await.unwrap();
    // Whatever byte is wrong, and wherever it ends.
    for (life, at) in [0, 25, good.len() / 2, good.len() - 150, good.len() - 1]
        .into_iter()
        .enumerate()
    {
        let mut wrong = good.clone();
        wrong[at] ^= 0x10;
        std::fs::write(list, &wrong).unwrap();
        live(dir.path(), 2 * life + 1).await.unwrap();
        std::fs::write(list, &good[..at]).unwrap();
        live(dir.path(), 2 * life + 2).await.unwrap();
    }
    std::fs::remove_file(list).unwrap();
    live(dir.path(), 11).await.unwrap();
    assert_eq!(lists(dir.path()).len(), 1, "a list that is missing is made anew");
}
