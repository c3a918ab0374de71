//! Tests of the store adapter for tiered storage.

use std::fs;

use tiered_storage::{Owner, Store};
use tokio::runtime::Handle;

use super::mock::{LENIENT, Mock, Reply, open};
use crate::RemoteStore;

fn owner(id: u8) -> Owner {
    Owner::decode(&format!("format=1\nstore.id={id:032}\ncluster.id=c\n")).unwrap()
}

#[tokio::test]
async fn replace_owner_fails_after_concurrent_change() {
    for (conditional, second_read, succeeds, conditions) in [
        (200, 1, true, &["", "e"][..]),
        (412, 9, false, &["", "e", ""]),
        // The store has no conditional writes.
        (501, 1, true, &["", "e", "e", "", ""]),
    ] {
        let mock = Mock::start(
            move |number, request| match (&request.line[..3], request.header("if-match")) {
                ("GET", _) => Reply::object(
                    request,
                    owner(if number == 0 { 1 } else { second_read }).encode().as_bytes(),
                    "e",
                ),
                (_, "") => Reply::ok(),
                _ => Reply::new(conditional, "").with("etag", "f"),
            },
        );
        let store = RemoteStore::new(mock.s3(LENIENT), Handle::current);
        assert_eq!(store.replace_owner(Some(owner(1)), owner(2)).await.is_ok(), succeeds);
        assert_eq!(mock.header("if-match"), conditions);
    }
}

#[tokio::test]
async fn a_folder_replaces_only_the_expected_owner() {
    let folder = tempfile::tempdir().unwrap();
    let store = RemoteStore::new(open(folder.path().to_str().unwrap(), LENIENT, &[]), Handle::current);
    for (expected, new, stored) in [
        (Some(1), 2, None),
        (None, 1, Some(1)),
        (None, 2, Some(1)),
        (Some(9), 2, Some(1)),
        (Some(1), 2, Some(2)),
    ] {
        let replaced = store.replace_owner(expected.map(owner), owner(new)).await;
        assert_eq!(replaced.is_ok(), stored == Some(new));
        let files = fs::read_dir(folder.path())
            .unwrap()
            .map(|it| fs::read_to_string(it.unwrap().path()).unwrap());
        assert!(files.eq(stored.map(|id| owner(id).encode())));
    }
}

#[tokio::test]
async fn a_range_after_the_end_is_a_short_read() {
    let (folder, mock) = (
        tempfile::tempdir().unwrap(),
        Mock::start(|_, _| Reply::error(416, "InvalidRange")),
    );
    fs::write(folder.path().join("o"), "short").unwrap();
    for location in [mock.s3(LENIENT), open(folder.path().to_str().unwrap(), LENIENT, &[])] {
        let read = RemoteStore::new(location, Handle::current).get("o", Some(5..9)).await;
        assert_eq!(read, Ok("".into()));
    }
}

#[tokio::test]
async fn archived_object_has_descriptive_error() {
    for (status, code) in [(403, "InvalidObjectState"), (409, "BlobArchived")] {
        let mock = Mock::start(move |_, _| Reply::error(status, code));
        assert!(
            super::get(&mock.s3(LENIENT))
                .await
                .unwrap_err()
                .starts_with("the object is archived")
        );
    }
}
