use std::collections::BTreeMap;
use std::path::Path;

use files::{Destination, ImportOptions, Layout, Row, Rows, Settings, Spool};
use proptest::prelude::*;
use serde_json::Value;

use crate::session::{Access, Session};
use crate::{Address, Error, Extent, Position, Sink, Source, TableAddress, WriteOptions, changed, count_missing};

/// A key, and its value unless it is deleted.
pub(super) type Record = (String, Option<String>);
type Table = BTreeMap<String, Value>;

fn target(folder: &Path) -> TableAddress {
    let address = Address::named(&format!("sqlite:{}/test.db", folder.display()), None);
    address.unwrap().unwrap().table(None, "a \"b\".c?").unwrap()
}

pub(super) fn spooled(mut spool: Spool, records: &[Record]) -> Rows {
    for (key, value) in records {
        let key = key.as_bytes();
        match value.as_deref().map(str::as_bytes) {
            Some(value) => drop(spool.put(Row::new(key, value)).unwrap()),
            None => spool.delete(key).unwrap(),
        }
    }
    spool.finish().unwrap()
}

fn table_of(rows: &mut Rows) -> Table {
    let mut table = Table::new();
    let each = rows.each(|row| {
        let value = serde_json::from_slice(row.value).unwrap();
        table.insert(String::from_utf8(row.key.to_vec()).unwrap(), normalize(value));
        Ok(())
    });
    each.map(|()| table).unwrap()
}

/// Treats 1.0 as 1, because a float column returns 1 as 1.0.
fn normalize(value: Value) -> Value {
    match value {
        Value::Object(fields) => fields.into_iter().map(|(name, it)| (name, normalize(it))).collect(),
        Value::Number(number) if number.as_f64() == Some(1.0) => 1.into(),
        other => other,
    }
}

async fn read(target: &TableAddress, folder: &Path) -> Table {
    let reading = ImportOptions {
        folder: folder.to_owned(),
        ..ImportOptions::new(Destination::New(Settings::new()), 0)
    };
    let read = Source::open(target).await.unwrap().read(reading).await.unwrap();
    table_of(&mut read.spool.finish().unwrap())
}

/// Exports the log from `before` up to offset `end`, as a continuous export does.
async fn follow(folder: &Path, log: &[Record], before: Option<Position>, end: usize) -> Result<Position, Error> {
    let (spool, extent, from) = match &before {
        Some(before) => (
            Spool::of_changes(folder, 0),
            Extent::Changes,
            before.offsets[0] as usize,
        ),
        None => (Spool::new(folder, 0), Extent::Rows, 0),
    };
    let writing = WriteOptions {
        layout: Layout::of(&Settings::new(), 1).unwrap(),
        keys: Vec::new(),
        extent,
        allows_loss: false,
        before,
        after: Some(Position::new("t".into(), "id".into(), vec![end as i64], 0)),
    };
    let mut sink = Sink::open(&target(folder)).await?;
    let written = sink.write(spooled(spool.unwrap(), &log[from..end]), writing).await?;
    Ok(written.position.unwrap())
}

fn records() -> impl Strategy<Value = Vec<Record>> {
    let name = prop::sample::select(vec!["a", "A", "b", "_key", "_rest", "", r#"x\"); --"#]);
    let value = prop::sample::select(vec![
        "null",
        "true",
        "1",
        "1.5",
        "9007199254740993",
        "18446744073709551615",
        r#""""#,
        r#""1""#,
        r#""a\u0000b""#,
        r#""2030-01-31T08:00:00Z""#,
        "[1,null]",
        r#"{"a":{}}"#,
    ]);
    let object = prop::collection::btree_map(name, value, 0..4).prop_map(|fields| {
        let fields: Vec<_> = fields.iter().map(|(name, it)| format!("\"{name}\":{it}")).collect();
        format!("{{{}}}", fields.join(","))
    });
    prop::collection::vec(("[aAb'] ?", prop::option::weighted(0.8, object)), 1..25)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(std::env::var("WEIR_SEEDS").map_or(16, |it| it.parse().unwrap())))]

    /// Two exporters interleave, each from its last known position. A commit's acknowledgement may be lost.
    #[test]
    fn table_always_matches_log_at_stored_position(
        log in records(),
        turns in prop::collection::vec((0..2usize, 0..8usize, any::<bool>()), 1..8),
    ) {
        let folder = tempfile::tempdir().unwrap();
        let (folder, runtime) = (folder.path(), tokio::runtime::Builder::new_current_thread().enable_time().build());
        runtime.unwrap().block_on(async {
            let (mut known, mut stored): ([Option<Position>; 2], _) = ([None, None], None);
            for (who, more, hears) in turns {
                let from = known[who].as_ref().map_or(0, |it| it.offsets[0] as usize);
                match follow(folder, &log, known[who].clone(), log.len().min(from + more)).await {
                    Ok(position) => {
                        assert_eq!(known[who], stored, "it has written from a position that is past");
                        stored = Some(position);
                        if hears {
                            known[who].clone_from(&stored);
                        }
                    }
                    Err(Error::Overtaken) => {
                        assert_ne!(known[who], stored);
                        known[who] = Sink::open(&target(folder)).await.unwrap().position().await.unwrap();
                        assert_eq!(known[who], stored);
                    }
                    Err(other) => panic!("{other}"),
                }
                let end = stored.as_ref().unwrap().offsets[0] as usize;
                let expected = table_of(&mut spooled(Spool::new(folder, 0).unwrap(), &log[..end]));
                assert_eq!(read(&target(folder), folder).await, expected);
            }
        });
    }

    #[test]
    fn row_diff_matches_in_memory_model(new in records(), old in records()) {
        let folder = std::env::temp_dir();
        let new = [&old[..old.len() / 2], &new].concat();
        let [mut new, mut old] = [new, old].map(|records| spooled(Spool::new(&folder, 0).unwrap(), &records));
        let (mut expected, before) = (table_of(&mut new), table_of(&mut old));
        let missing = before.keys().filter(|key| !expected.contains_key(*key)).count();
        expected.retain(|key, value| before.get(key) != Some(value));
        prop_assert_eq!(table_of(&mut changed(&mut new, &mut old, &folder).unwrap()), expected);
        prop_assert_eq!(count_missing(&mut new, &mut old, &folder).unwrap(), missing as u64);
    }
}

#[tokio::test]
async fn read_after_writer_crash_fails_with_retriable_error() {
    let (folder, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut session = Session::open(&target(folder.path()).address, Access::Write)
        .await
        .unwrap();
    // More than the cache holds, so the file is written before the commit.
    let half = "CREATE TABLE t (b); PRAGMA cache_size = 1; BEGIN; INSERT INTO t VALUES (randomblob(1000000))";
    session.execute_batch(half).await.unwrap();
    for name in ["test.db", "test.db-journal"] {
        std::fs::copy(folder.path().join(name), copy.path().join(name)).unwrap();
    }
    let ask = async |access| {
        let mut session = Session::open(&target(copy.path()).address, access).await?;
        session.query("SELECT b FROM t", &[]).await
    };
    assert!(matches!(ask(Access::Read).await, Err(Error::Unreachable(said)) if said.contains("a writer crashed")));
    assert!(ask(Access::Write).await.unwrap().is_empty());
    assert!(ask(Access::Read).await.unwrap().is_empty());
}
