//! Command tests over in-memory rows. `compat-tests/redis` compares the replies with a real Redis.

mod trims;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proptest::prelude::*;

use super::collection::is_abandoned;
use super::commands::{Command, Handler};
use super::import_order::Pass;
use super::layout::{MARK, part_of};
use super::reply::Replies;
use super::rows::tests::InMemory;
use super::rows::{Halt, Rows};
use super::subscriptions::{Listener, Source};

fn split_args(text: &str) -> Vec<Bytes> {
    text.split(' ')
        .map(|word| Bytes::copy_from_slice(word.as_bytes()))
        .collect()
}

/// Runs a command and returns its reply on one line.
pub(crate) fn run(rows: &mut InMemory, text: &str) -> String {
    let (words, mut out) = (split_args(text), Replies::default());
    let command = Command::of(&words).unwrap_or_else(|halt| panic!("{text}: {halt:?}"));
    let Handler::Rows(does) = command.does else {
        panic!("{text} is not about rows")
    };
    match does(rows, &words, &mut out) {
        Ok(()) => String::from_utf8_lossy(out.bytes()).trim_end().replace("\r\n", " "),
        Err(Halt::Error(error)) => format!("-{error}"),
        Err(halt) => panic!("{text}: {halt:?}"),
    }
}

pub(crate) fn check(rows: &mut InMemory, cases: &[(&str, &str)]) {
    for (command, expected) in cases {
        assert_eq!(run(rows, command), *expected, "{command}");
    }
}

#[test]
fn replies_match_recorded_redis_replies() {
    let mut rows = InMemory::default();
    for line in include_str!("tests/replies.txt")
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        let (command, reply) = line.split_once(" => ").unwrap();
        check(&mut rows, &[(&command.replace("\\n", "\n"), reply)]);
    }
}

#[test]
fn dense_hyperloglog_count_matches_redis() {
    let elements = Vec::from_iter((0..20_000).map(|number| number.to_string())).join(" ");
    let add = format!("PFADD k {elements}");
    check(
        &mut InMemory::default(),
        &[(&add, ":1"), ("PFCOUNT k", ":19891"), ("STRLEN k", ":12304")],
    );
}

#[test]
fn zrangestore_charges_selected_members_to_memory_budget() {
    let mut rows = InMemory::default();
    let members = Vec::from_iter((0..1_000).map(|number| format!("1 {number:0100}"))).join(" ");
    check(
        &mut rows,
        &[
            (&format!("ZADD z {members}"), ":1000"),
            ("ZRANGESTORE out z 0 -1", ":1000"),
        ],
    );
    assert!(rows.charged_bytes >= 100_000, "{}", rows.charged_bytes);
}

#[test]
fn set_honors_its_options() {
    let mut rows = InMemory::default();
    check(
        &mut rows,
        &[
            ("SET k a XX", "$-1"),
            ("SET k a NX", "+OK"),
            ("SET k b NX", "$-1"),
            ("SET k b GET", "$1 a"),
            ("SET k c NX GET", "$1 b"),
            ("SET k c EX 10", "+OK"),
            ("PTTL k", ":10000"),
            ("SET k d KEEPTTL", "+OK"),
            ("PTTL k", ":10000"),
            ("SET k d", "+OK"),
            ("TTL k", ":-1"),
            ("SET k d EX 0", "-ERR invalid expire time in 'set' command"),
            ("SET k d EX 1 PX 1", "-ERR syntax error"),
            ("GET k", "$1 d"),
        ],
    );
}

#[test]
fn keys_expire_and_expire_honors_conditions() {
    let mut rows = InMemory {
        now_ms: 1_000_000,
        ..InMemory::default()
    };
    check(
        &mut rows,
        &[
            ("EXPIRE k 10", ":0"),
            ("SET k v", "+OK"),
            ("EXPIRE k 10 GT", ":0"),
            ("EXPIRE k 10 LT", ":1"),
            ("EXPIRE k 20 NX", ":0"),
            ("EXPIRE k 20 GT", ":1"),
            ("PEXPIRETIME k", ":1020000"),
            ("GETEX k PX 500", "$1 v"),
            ("INCR n", ":1"),
        ],
    );
    rows.now_ms += 500;
    check(
        &mut rows,
        &[
            ("GET k", "$-1"),
            ("TTL k", ":-2"),
            ("SETNX k new", ":1"),
            ("EXPIREAT k 1", ":1"),
            ("EXISTS k n", ":1"),
        ],
    );
    assert!(
        !rows.rows.contains_key(&b"k"[..]),
        "a row whose end has passed is deleted"
    );
}

#[test]
fn failed_commands_write_nothing() {
    let mut rows = InMemory::default();
    rows.put(&Bytes::from_static(b"t"), Some(Bytes::from_static(b"text")), None)
        .unwrap();
    check(
        &mut rows,
        &[
            ("MSETNX a 1 t 2", ":0"),
            ("MSET a 1 b", "-ERR wrong number of arguments for 'mset' command"),
            ("INCR t", "-ERR value is not an integer or out of range"),
            (
                "SETRANGE t 536870912 x",
                "-ERR string exceeds maximum allowed size (proto-max-bulk-len)",
            ),
            (
                "SETRANGE t 9223372036854775807 x",
                "-ERR string exceeds maximum allowed size (proto-max-bulk-len)",
            ),
            ("GETRANGE t -9223372036854775808 9223372036854775807", "$4 text"),
        ],
    );
    assert_eq!(rows.rows.len(), 1);
}

#[test]
fn collection_records_match_documented_layout() {
    let mut rows = InMemory::default();
    check(&mut rows, &[("HSET k f v", ":1")]);
    let head = rows.rows[&b"k\0k"[..]].0.clone();
    let part = |rest: &[u8]| Bytes::from([b"\0c:weir:", &head[2..18], rest].concat());
    assert_eq!(
        (&head[..2], &head[18..]),
        (&b"\x01h"[..], &b"\0\0\0\0\0\0\0\x02\0\x09\0\0\0\0\0\0\0\x01f"[..])
    );
    assert_eq!(rows.rows[&part(b"ef")].0, b"\0\0\0\0\0\0\0\x01v"[..]);
    assert_eq!(rows.rows[&part(b"o")].0, b"k\0k"[..]);
    assert_eq!(rows.rows.len(), 4);
}

#[test]
fn expired_collection_records_are_orphaned_and_invisible() {
    let mut rows = InMemory::default();
    let ids = |rows: &InMemory| rows.rows.keys().filter_map(|key| part_of(key)).collect::<BTreeSet<_>>();
    check(
        &mut rows,
        &[("SADD k a", ":1"), ("RENAME k s", "+OK"), ("PEXPIRE s 5", ":1")],
    );
    let old = ids(&rows).pop_first().unwrap();
    assert_eq!(is_abandoned(&mut rows, &old), Ok(false));
    rows.now_ms += 5;
    check(
        &mut rows,
        &[("SADD s b", ":1"), ("SISMEMBER s a", ":0"), ("SMEMBERS s", "*1 $1 b")],
    );
    for id in ids(&rows) {
        assert_eq!(is_abandoned(&mut rows, &id), Ok(id == old));
    }
}

#[test]
fn imported_collection_is_never_orphaned_or_partially_visible() {
    let (mut from, mut to) = (InMemory::default(), InMemory::default());
    let members = Vec::from_iter((0..20).map(|member| format!("{member:0>200}"))).join(" ");
    // This field's record key ends with the same suffix as a head key.
    check(&mut from, &[("HSET h f\0k v", ":1"), ("SET text t", "+OK")]);
    check(
        &mut from,
        &[
            (&format!("RPUSH l {members}"), ":20"),
            (&format!("SADD s {members}"), ":20"),
        ],
    );
    let reads = ["HGETALL h", "LRANGE l 0 -1", "SMEMBERS s"].map(|read| (read, run(&mut from, read)));
    let mut records = Vec::new();
    for pass in Pass::ALL {
        for (key, (value, _)) in &from.rows {
            let written = pass.writes(key, value);
            records.extend(written.itself.then(|| (key.clone(), value.clone())));
            records.extend(written.owner);
        }
    }
    for (key, value) in records {
        to.put(&key, Some(value), None).unwrap();
        for id in BTreeSet::from_iter(to.rows.keys().filter_map(|key| part_of(key))) {
            assert_eq!(is_abandoned(&mut to, &id), Ok(false), "after {key:?}");
        }
        for (read, whole) in &reads {
            let found = run(&mut to, read);
            assert!(found == "*0" || found == *whole, "after {key:?}: {found}");
        }
    }
    assert_eq!(to.rows, from.rows);
}

#[test]
fn scripts_are_sandboxed_and_terminate() {
    let mut rows = InMemory::default();
    for (script, answer) in [
        ("return(os.time())", "nonexistent global variable 'os'"),
        ("return(io)", "nonexistent global variable 'io'"),
        ("return(loadstring)", "nonexistent global"),
        ("return(string.dump)", "$-1"),
        ("\x1bLuaQ", "only text"),
        ("return(#string.rep('x',1e9))", "memory"),
        ("local\tt={}t[1]=t;return(t)", "64 levels"),
        ("local\tt={}t[1]=t;return(cjson.encode(t))", "64 levels"),
        ("return(cmsgpack.unpack(string.rep('\\145',1e5)))", "64 levels"),
        ("return(('a'):rep(99):find(('a*'):rep(30)..'b'))", "takes too long"),
        ("return(('a:b'):match('.*:(.*)'))", "$1 b"),
        ("local\tf;f=function()string.gsub('a','.',f)end;f()", "16 levels"),
        ("local\tf;f=function()table.sort({1,2},f)end;f()", "stack overflow"),
        ("return(unpack({},-2^31,2^31-1))", "out of range"),
        (
            "repeat\tpcall(function()repeat\tuntil(nil)end)until(nil)",
            "has run for",
        ),
        (
            "local\ts,t=('a'):rep(2e6),{}for\ti=1,1e5\tdo\tt[i]=s\tend;table.sort(t)",
            "has run for",
        ),
        ("return(('a'):rep(1e5):gsub('',('%0'):rep(1e6)))", "memory"),
        ("local\tt={3,1,2}table.sort(t)table.remove(t,1)return(t)", "*2 :2 :3"),
        ("return((('a-b'):gsub('%a',{a='x'}):gsub('b',string.upper)))", "$3 x-B"),
        ("return(redis.call('eval','',0))", "not allowed from script"),
    ] {
        let found = run(&mut rows, &format!("EVAL {script} 0"));
        // On a busy machine the script may time out before it hits the expected limit.
        let is_late = found.contains("has run for") && matches!(answer, "takes too long" | "memory");
        assert!(found.contains(answer) || is_late, "{script}: {found}");
    }
}

#[test]
fn each_script_gets_new_random_numbers_unless_it_sets_a_seed() {
    let mut rows = InMemory::default();
    let mut distinct = |script: &str| {
        let answers = (0..20).map(|_| run(&mut rows, &format!("EVAL {script} 0")));
        answers.collect::<BTreeSet<_>>().len()
    };
    assert!(distinct("return(math.random(1e9))") > 15);
    assert_eq!(distinct("math.randomseed(7)return(math.random(1e9))"), 1);
}

#[test]
fn json_is_decoded_within_the_memory_limit() {
    let mut rows = InMemory::default();
    let json = r#"{"a":[1,-2,2.5,"\u00e9",true,null],"b":{}}"#;
    let decoded = run(
        &mut rows,
        &format!("EVAL return(cjson.encode(cjson.decode(ARGV[1]).a)) 0 {json}"),
    );
    assert!(decoded.ends_with(r#" [1,-2,2.5,"é",true,null]"#), "{decoded}");
    assert!(run(&mut rows, "EVAL return(cjson.decode('[1]x')) 0").contains("invalid JSON"));
    // A decoder that parses the whole text first would report the syntax error at its end.
    let large = run(&mut rows, "EVAL return(cjson.decode('['..('[[[]]],'):rep(1e6)..'!')) 0");
    assert!(large.contains("64 MiB") || large.contains("has run for"), "{large}");
}

#[test]
fn library_functions_and_the_compiler_stop_at_the_time_limit() {
    // An emptied large table is slow to iterate, but encodes to only two bytes.
    let emptied =
        "local\te,t={},{}for\ti=1,5e5\tdo\te[i]=1\tend;for\ti=1,5e5\tdo\te[i]=nil\tend;for\ti=1,1e5\tdo\tt[i]=e\tend;";
    let chain = format!("do\tlocal\ta;a={}a\tend;", "a\tor\t".repeat(60_000));
    let scripts = [
        format!("{emptied}return(#cjson.encode(t))"),
        format!("{emptied}return(#cmsgpack.pack(t))"),
        chain.repeat(3),
    ];
    std::thread::scope(|scope| {
        for script in &scripts {
            scope.spawn(move || {
                let begun = std::time::Instant::now();
                let found = run(&mut InMemory::default(), &format!("EVAL {script} 0"));
                assert!(found.contains("has run for"), "{}: {found}", &script[..100]);
                assert!(begun.elapsed().as_secs() < 20, "{}", &script[..100]);
            });
        }
    });
}

#[test]
fn script_output_is_size_limited_before_copying() {
    let mut rows = InMemory::default();
    let large = "local\ts=('\\255'):rep(1e3):rep(9e3);";
    for script in [
        "error(s)",
        "error({err=s})",
        "return{err=s}",
        "return{ok=s}",
        "redis.call('expire','k',1,s)",
    ] {
        let found = run(&mut rows, &format!("EVAL {large}{script} 0"));
        assert!(found.len() < 4 << 20, "{script}: {}", found.len());
    }
    for script in [
        format!("{large}return(#cmsgpack.pack(s))"),
        "return(#cjson.encode(('\\1'):rep(2e6)))".to_owned(),
    ] {
        let found = run(&mut rows, &format!("EVAL {script} 0"));
        assert!(
            found.contains("8 MiB") || found.contains("has run for"),
            "{script}: {found}"
        );
    }
    let found = run(&mut rows, "EVAL return( 0");
    assert!(
        found.starts_with("-ERR Error compiling script (new function): user_script:1:"),
        "{found}"
    );
}

#[test]
fn limits_channel_length_and_total_pattern_size() {
    let long = "c".repeat(1_025);
    assert!(run(&mut InMemory::default(), &format!("PUBLISH {long} m")).contains("1 KiB"));
    let mut listener = Listener::new(Default::default(), "t");
    let is_taken = |number: &u32| {
        listener
            .add(Source::Pattern, format!("{number:0>1016}").as_bytes())
            .is_ok()
    };
    assert_eq!((0..1_000).take_while(is_taken).count(), 256);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    /// Long members make the tree several levels deep.
    #[test]
    fn sorted_set_matches_model_order_and_leaks_no_records(steps in proptest::collection::vec((0..150_u8, -20..20_i8, 0..4_u8), 0..400)) {
        let (mut rows, mut model) = (InMemory::default(), BTreeMap::new());
        for (member, score, what) in steps {
            let member = format!("{member:0>300}");
            match what {
                0 => prop_assert_eq!(run(&mut rows, &format!("ZREM z {member}")) == ":1", model.remove(&member).is_some()),
                _ => prop_assert_eq!(run(&mut rows, &format!("ZADD z {score} {member}")) == ":1", model.insert(member, score).is_none()),
            }
        }
        let mut order: Vec<_> = model.iter().map(|(member, score)| (score, member)).collect();
        order.sort();
        for (rank, (_, member)) in order.iter().enumerate() {
            prop_assert_eq!(run(&mut rows, &format!("ZRANK z {member}")), format!(":{rank}"));
            prop_assert_eq!(run(&mut rows, &format!("ZRANGE z {rank} {rank}")), format!("*1 $300 {member}"));
        }
        // Popping all at once would leave the records to the sweeper.
        run(&mut rows, &format!("ZPOPMIN z {}", order.len().saturating_sub(1)));
        run(&mut rows, "ZPOPMIN z");
        prop_assert!(rows.rows.keys().all(|key| *key == MARK));
    }
}
