//! Embedded key-value tables: restarts, cancelled writes and crashes.

#![expect(clippy::print_stdout, reason = "the child process prints its acknowledged writes")]

use std::io::{BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::task::{Context, Waker};
use std::thread;

use weir::{Error, Weir};

use crate::shared::{User, block_on, user};

/// Passes the data directory to the child process that will be killed.
const CHILD_DIR_VAR: &str = "WEIR_TEST_KILLED_DIR";
const KILLS: u32 = 5;
/// Writer threads in the child process.
const WRITERS: usize = 4;

#[test]
fn rows_survive_restart() {
    let dir = tempfile::tempdir().unwrap();
    let db = Weir::open(dir.path()).unwrap();
    block_on(async {
        let kv = db.kv("sessions");
        kv.put_many([("a", "1"), ("b", "1"), ("x", "1")]).await.unwrap();
        kv.put("a", "3!").await.unwrap();
        assert!(kv.delete("b").await.unwrap());
        assert_eq!(kv.increment("n", -2).await.unwrap(), -2);
    });
    let locked = Weir::open(dir.path()).unwrap_err();
    assert!(
        matches!(&locked, Error::Locked(what) if what.contains("is in use by this program already")),
        "{locked}"
    );
    drop(db);
    let db = Weir::open(dir.path()).unwrap();
    block_on(async {
        let kv = db.kv("sessions");
        let mut rows: Vec<_> = kv.scan().await.unwrap().map(Result::unwrap).collect();
        rows.sort_by(|one, other| one.key.cmp(&other.key));
        let rows: Vec<_> = rows
            .iter()
            .map(|row| (&row.key[..], &row.value[..], row.revision.offset))
            .collect();
        let expected: [(&[u8], &[u8], i64); 3] = [(b"a", b"3!", 3), (b"n", b"-2", 5), (b"x", b"1", 2)];
        assert_eq!(rows, expected);
        assert_eq!(kv.len().await.unwrap(), 3);
    });
}

#[test]
fn drop_releases_directory_on_application_thread_named_like_library_threads() {
    let dir = tempfile::tempdir().unwrap();
    let reopen = move || {
        drop(Weir::open(dir.path()).unwrap());
        Weir::open(dir.path()).unwrap();
    };
    let application = thread::Builder::new().name("weir-app".to_owned());
    application.spawn(reopen).unwrap().join().unwrap();
}

#[test]
fn drop_releases_directory_if_cache_has_last_handle() {
    let dir = tempfile::tempdir().unwrap();
    let cache = Weir::open(dir.path()).unwrap().collection::<User>().cached(1);
    block_on(cache.put(&user("ana", 1))).unwrap();
    block_on(cache.get("ana")).unwrap();
    drop(cache);
    Weir::open(dir.path()).unwrap();
}

#[test]
fn cancelled_writes_leave_table_consistent() {
    let db = Weir::memory().unwrap();
    let kv = db.kv("t");
    block_on(kv.put("a", "1")).unwrap();
    for round in 0..100 {
        let mut write = Box::pin(kv.put("a", round.to_string()));
        // Start the write and drop it. It may still be applied.
        let _ = write.as_mut().poll(&mut Context::from_waker(Waker::noop()));
    }
    block_on(kv.put("b", "2")).unwrap();
    assert_eq!(block_on(kv.get("a")).unwrap().as_deref(), Some(&b"99"[..]));
}

/// The child process. Prints each acknowledged write.
fn write_until_killed(dir: &Path) {
    let db = Weir::open(dir).unwrap();
    thread::scope(|scope| {
        for writer in 0..WRITERS {
            let kv = db.kv("t");
            scope.spawn(move || {
                loop {
                    let count = block_on(kv.increment(format!("{writer}"), 1)).unwrap();
                    println!("\ncount {writer} {count}");
                }
            });
        }
    });
}

#[test]
fn acknowledged_writes_survive_kills() {
    if let Some(dir) = std::env::var_os(CHILD_DIR_VAR) {
        return write_until_killed(Path::new(&dir));
    }
    let dir = tempfile::tempdir().unwrap();
    let mut answered = [0; WRITERS];
    for kill in 0..KILLS {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "kv::acknowledged_writes_survive_kills", "--nocapture"])
            .env(CHILD_DIR_VAR, dir.path())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        for (seen, line) in lines
            .map_while(Result::ok)
            .filter(|line| line.starts_with("count "))
            .enumerate()
        {
            if seen == 200 * (kill as usize + 1) {
                child.kill().unwrap();
            }
            // The last line may be truncated.
            let mut words = line.split(' ').skip(1).filter_map(|word| word.parse::<i64>().ok());
            if let (Some(writer), Some(count)) = (words.next(), words.next()) {
                answered[writer as usize] = count.max(answered[writer as usize]);
            }
        }
        let status = child.wait().unwrap();
        assert_eq!(status.signal(), Some(9), "it ended by itself");
        let db = Weir::open(dir.path()).unwrap();
        for (writer, answered) in answered.iter_mut().enumerate() {
            let found = block_on(db.kv("t").increment(format!("{writer}"), 0)).unwrap();
            // One more write may have been applied without being acknowledged.
            assert!(
                (*answered..=*answered + 1).contains(&found),
                "{writer}: {found}, answered {answered}"
            );
            *answered = found;
        }
    }
}
