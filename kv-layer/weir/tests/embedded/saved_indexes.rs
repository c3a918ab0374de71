//! A large unique index is saved at shutdown, and is still enforced after a restart.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use weir::{Collection, Error, Weir};

/// Enough rows for the index to be saved.
const ROWS: u32 = 11_000;

#[derive(Collection, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[collection("users")]
struct User {
    #[key]
    id: u32,
    #[index(unique)]
    email: String,
}

fn user(id: u32, email: u32) -> User {
    User {
        id,
        email: format!("{email}@x"),
    }
}

fn index_files(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir.join("users-0")).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    paths
        .filter(|path| path.extension().is_some_and(|suffix| suffix == "entries"))
        .collect()
}

/// Reopens the table, checks uniqueness, and changes row 0's email from `mail` to `mail + 1`.
async fn reopen_and_verify(dir: &Path, mail: u32) {
    let users = Weir::open(dir).unwrap().collection::<User>();
    for taken in [mail, 1, ROWS - 1] {
        let refused = users.put(&user(ROWS, taken)).await;
        assert!(matches!(refused, Err(Error::Exists { .. })), "{taken}: {refused:?}");
    }
    users.put(&user(0, mail + 1)).await.unwrap();
    let next = user(0, mail + 1);
    let found = users.find(|u| u.email.eq(&next.email)).first().await.unwrap();
    assert_eq!(found, Some(next));
    // The previous email is available again.
    users.put(&user(ROWS, mail)).await.unwrap();
    users.delete(ROWS).await.unwrap();
}

#[tokio::test]
async fn unique_index_is_enforced_after_restart() {
    let dir = tempfile::tempdir().unwrap();
    {
        let users = Weir::open(dir.path()).unwrap().collection::<User>();
        let rows: Vec<_> = (0..ROWS)
            .map(|id| user(id, if id == 0 { 1_000_000 } else { id }))
            .collect();
        for rows in rows.chunks(1_000) {
            users.put_many(rows).await.unwrap();
        }
    }
    let [file] = &index_files(dir.path())[..] else {
        panic!("one index is saved")
    };
    reopen_and_verify(dir.path(), 1_000_000).await;
    reopen_and_verify(dir.path(), 1_000_001).await;
    let mut damaged = std::fs::read(file).unwrap();
    let middle = damaged.len() / 2;
    damaged[middle] ^= 1;
    std::fs::write(file, damaged).unwrap();
    reopen_and_verify(dir.path(), 1_000_002).await;
    std::fs::write(file, "no index").unwrap();
    reopen_and_verify(dir.path(), 1_000_003).await;
    // Dropping an index deletes its file.
    let users = Weir::open(dir.path()).unwrap().collection::<User>();
    users.find(|u| u.email.eq("1@x")).await.unwrap();
    users.drop_index("email:unique").await.unwrap();
    let begun = Instant::now();
    while !index_files(dir.path()).is_empty() {
        assert!(begun.elapsed() < Duration::from_secs(60), "it is still there");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
