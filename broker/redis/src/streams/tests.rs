use std::collections::BTreeSet;

use crate::collection::is_abandoned;
use crate::layout::part_of;
use crate::rows::tests::InMemory;
use crate::tests::{check, run};

fn stream_with_group(entries: usize) -> InMemory {
    let mut rows = InMemory::default();
    for ms in 1..=entries {
        run(&mut rows, &format!("XADD s {ms} f v"));
    }
    check(&mut rows, &[("XGROUP CREATE s g 0", "+OK")]);
    rows
}

#[test]
fn idle_entries_are_claimed_and_deleted_ones_dropped() {
    let mut rows = stream_with_group(3);
    run(&mut rows, "XREADGROUP GROUP g ana COUNT 2 STREAMS s >");
    rows.now_ms += 100;
    run(&mut rows, "XREADGROUP GROUP g bo STREAMS s >");
    rows.now_ms += 20;
    check(
        &mut rows,
        &[
            ("XPENDING s g IDLE 21 (1-0 + 9", "*1 *4 $3 2-0 $3 ana :120 :1"),
            ("XDEL s 1", ":1"),
            ("XCLAIM s g cy 121 2 3", "*0"),
            (
                "XAUTOCLAIM s g cy 120 -",
                "*3 $3 0-0 *1 *2 $3 2-0 *2 $1 f $1 v *1 $3 1-0",
            ),
            ("XPENDING s g - + 9", "*2 *4 $3 2-0 $2 cy :0 :2 *4 $3 3-0 $2 bo :20 :1"),
            ("XPENDING s g - + 9 ana", "*0"),
        ],
    );
    assert!(run(&mut rows, "XINFO CONSUMERS s g").contains("ana $7 pending :0 $4 idle :120"));
}

#[test]
fn large_pending_list_updates_few_records_and_leaks_none() {
    let mut rows = stream_with_group(3_000);
    let empty = rows.rows.len();
    for consumer in ["ana", "bo", "ana"] {
        run(
            &mut rows,
            &format!("XREADGROUP GROUP g {consumer} COUNT 1000 STREAMS s >"),
        );
    }
    let before = rows.rows.clone();
    check(&mut rows, &[("XACK s g 1500 1500", ":1")]);
    let changed = rows.rows.iter().filter(|(key, row)| before.get(*key) != Some(row));
    assert!(changed.count() <= 8);
    check(
        &mut rows,
        &[
            ("COPY s copy", ":1"),
            ("XGROUP DELCONSUMER copy g ana", ":2000"),
            ("XPENDING copy g", "*4 :999 $6 1001-0 $6 2000-0 *1 *2 $2 bo $3 999"),
        ],
    );
    let mut rows = InMemory {
        rows: before,
        ..InMemory::default()
    };
    check(
        &mut rows,
        &[
            ("XGROUP DESTROY s g", ":1"),
            ("XGROUP CREATE s g 0", "+OK"),
            ("XPENDING s g", "*4 :0 $-1 $-1 *-1"),
            ("XGROUP SETID s g 1", "+OK"),
            ("XGROUP SETID s g 2", "+OK"),
        ],
    );
    assert_eq!(rows.rows.len(), empty);
}

#[test]
fn groups_follow_rename_and_delete_without_changing_head_record() {
    let mut rows = InMemory::default();
    check(&mut rows, &[("XADD s 1 f v", "$3 1-0")]);
    let head = rows.rows[&b"s\0k"[..]].clone();
    check(&mut rows, &[("XGROUP CREATE s g 0", "+OK")]);
    run(&mut rows, "XREADGROUP GROUP g ana STREAMS s >");
    assert_eq!(rows.rows[&b"s\0k"[..]], head);
    check(
        &mut rows,
        &[
            ("RENAME s t", "+OK"),
            ("XPENDING t g - + 1", "*1 *4 $3 1-0 $3 ana :0 :1"),
            ("DEL t", ":1"),
        ],
    );
    let ids: BTreeSet<_> = rows.rows.keys().filter_map(|key| part_of(key)).collect();
    assert!(ids.iter().all(|id| is_abandoned(&mut rows, id) == Ok(true)));
    check(&mut rows, &[("XADD t 1 f v", "$3 1-0"), ("XINFO GROUPS t", "*0")]);
}

#[test]
fn approximate_trim_removes_multiples_of_100() {
    check(
        &mut stream_with_group(450),
        &[
            ("XTRIM s MAXLEN ~ 351", ":0"),
            ("XTRIM s MAXLEN ~ 10 LIMIT 199", ":100"),
            ("XTRIM s MINID ~ 350", ":200"),
            ("XTRIM s MAXLEN ~ 0", ":150"),
        ],
    );
}
