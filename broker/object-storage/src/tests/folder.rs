//! A folder that stands in for a bucket.

use std::fs::{self, File};
use std::time::{Duration, SystemTime};

use futures_util::TryStreamExt;
use object_store::{Error, ObjectStoreExt};
use tiered_storage::{OWNER, Store, StoreError};

use super::mock::{LENIENT, open};
use super::{get, put};
use crate::{RemoteStore, describe};

#[tokio::test]
async fn all_operations_fail_if_root_is_missing() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().join("mount");
    let location = open(root.to_str().unwrap(), LENIENT, &[]);
    let (store, path) = (&location.store, location.below("o"));
    let errors = [
        get(&location).await.unwrap_err(),
        put(&location, "x").await.unwrap_err(),
        describe(&store.delete(&path).await.unwrap_err()),
        describe(&store.list(Some(&location.path)).try_next().await.unwrap_err()),
        describe(&store.list_with_delimiter(Some(&location.path)).await.unwrap_err()),
    ];
    let expected = format!("the folder {} does not exist: create or mount it", root.display());
    assert_eq!(errors, [&*expected; 5]);

    fs::create_dir(&root).unwrap();
    let error = store.get(&path).await.unwrap_err();
    assert!(matches!(error, Error::NotFound { .. }) && error.to_string().ends_with("is empty: is it mounted?"));
}

#[tokio::test]
async fn removes_abandoned_staging_files_and_empty_directories() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().join("100% #1");
    fs::create_dir(&root).unwrap();
    let location = open(root.to_str().unwrap(), LENIENT, &[]);
    for name in ["a/0/data/x", "b/0/data/x"] {
        location.store.put(&location.below(name), "text".into()).await.unwrap();
    }
    let long_ago = SystemTime::now() - Duration::from_secs(7200);
    File::create(root.join("b/0/data/crashed#1"))
        .unwrap()
        .set_modified(long_ago)
        .unwrap();
    File::open(root.join("b/0/data/x"))
        .unwrap()
        .set_modified(long_ago)
        .unwrap();
    File::create(root.join("b/0/data/running#1")).unwrap();

    let listed = location
        .store
        .list(Some(&location.below("b")))
        .map_ok(|it| (it.location, it.size));
    assert_eq!(
        listed.try_collect::<Vec<_>>().await.unwrap(),
        [(location.below("b/0/data/x"), 4)]
    );
    fs::remove_file(root.join("b/0/data/running#1")).unwrap();
    for name in ["a/0/data/x", "b/0/data/x", "b/0/data/x"] {
        location.store.delete(&location.below(name)).await.unwrap();
    }
    assert_eq!(fs::read_dir(&root).unwrap().count(), 0);
}

#[tokio::test]
async fn remote_store_rejects_writes_to_unmounted_folder() {
    let dir = tempfile::tempdir().unwrap();
    let (root, unmounted) = (dir.path().join("mount"), dir.path().join("unmounted"));
    fs::create_dir(&root).unwrap();
    let location = open(root.to_str().unwrap(), LENIENT, &[]);
    let store = RemoteStore::new(location, tokio::runtime::Handle::current);
    store.put(OWNER, "a cluster".into()).await.unwrap();

    fs::rename(&root, &unmounted).unwrap();
    fs::create_dir(&root).unwrap();
    let put = store.put("t/0/data/x", "text".into()).await;
    assert!(
        matches!(&put, Err(StoreError::Failed(it)) if it.ends_with("is the folder mounted?")),
        "{put:?}"
    );
    assert_eq!(fs::read_dir(&root).unwrap().count(), 0);
    assert_eq!(store.get("t/0/data/x", None).await.map(drop), put);

    fs::rename(&unmounted, &root).unwrap();
    assert_eq!(store.get("t/0/data/x", None).await, Err(StoreError::NotFound));
    assert_eq!(store.put("t/0/data/x", "text".into()).await, Ok(()));
}
