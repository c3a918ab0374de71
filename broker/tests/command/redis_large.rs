//! Redis commands that remove or store more than one batch holds, and that list keys within a batch.

use std::time::{Duration, Instant};

use crate::harness::Weir;
use crate::redis::{Client, start};
use crate::tables::http;

fn numbered(count: usize, word: impl Fn(usize) -> String) -> String {
    Vec::from_iter((0..count).map(word)).join(" ")
}

/// Waits until background cleanup leaves at most `max` records.
fn await_records(weir: &Weir, max: u64) {
    let count = || {
        http(weir, "GET /kv/redis?count", &[], "").json()["count"]
            .as_u64()
            .unwrap()
    };
    let end = Instant::now() + Duration::from_secs(300);
    while count() > max {
        assert!(Instant::now() < end, "{} records are left", count());
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn trimmed_elements_are_gone_at_once_and_swept_after_a_restart() {
    let mut weir = start(&[]);
    Client::connect(&weir).check(&[
        (&format!("RPUSH l {}", numbered(12_000, |it| it.to_string())), ":12000"),
        (
            &format!("ZADD z {}", numbered(1_000, |it| format!("{it} m{it}"))),
            ":1000",
        ),
        ("MULTI", "+OK"),
        ("LTRIM l -100 -1", "+QUEUED"),
        ("EVAL return(redis.call('zremrangebyrank','z',0,-11)) 0", "+QUEUED"),
        ("ZSCORE z m5", "+QUEUED"),
        ("ZADD z 7 m7", "+QUEUED"),
        ("EXEC", "+OK :990 $-1 :1"),
    ]);
    weir.stop();
    weir = Weir::open(std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap()), &[]);
    let mut client = Client::connect(&weir);
    let reads = [
        ("LLEN l", ":100"),
        ("LINDEX l 0", "11900"),
        ("ZMSCORE z m5 m7 m990", "$-1 7 990"),
    ];
    client.check(&reads);
    // 111 elements, plus a few bookkeeping records of the collections.
    await_records(&weir, 130);
    client.check(&reads);
    weir.stop();
}

#[test]
fn collections_larger_than_a_batch_are_written_whole_or_not_at_all() {
    let mut weir = start(&[]);
    let value = |number: usize| format!("{number:03}{}", "x".repeat(500_000));
    let mut client = Client::connect(&weir);
    client.check(&[
        ("RPUSH l first", ":1"),
        ("EXPIRE l 100000", ":1"),
        (&format!("RPUSH l {}", numbered(35, value)), ":36"),
        (
            "EVAL redis.call('copy','l','lost')error('undone') 0",
            "user_script:1: undone",
        ),
        ("MULTI", "+OK"),
        ("COPY l copy", "+QUEUED"),
        ("RENAME copy kept", "+QUEUED"),
        ("LPOP kept", "+QUEUED"),
        ("EXEC", ":1 +OK first"),
        ("EXISTS lost copy", ":0"),
        ("LINDEX l 0", "first"),
        ("PERSIST l", ":1"),
        ("DEL l", ":1"),
    ]);
    await_records(&weir, 35 + 3);
    assert!(client.call("LRANGE kept 0 -1") == numbered(35, value));
    weir.stop();
}

#[test]
fn scripts_and_transactions_list_the_keys_that_they_have_written() {
    let mut weir = start(&[]);
    Client::connect(&weir).check(&[
        ("RANDOMKEY", "$-1"),
        ("MSET a 1 b 2", "+OK"),
        ("MULTI", "+OK"),
        ("DEL a", "+QUEUED"),
        ("SET b 3", "+QUEUED"),
        ("SADD c x", "+QUEUED"),
        ("DBSIZE", "+QUEUED"),
        ("KEYS [ac]", "+QUEUED"),
        ("SCAN 0 TYPE string", "+QUEUED"),
        ("EXEC", ":1 +OK :1 :2 c 0 b"),
        (
            "EVAL return(redis.call('del',unpack(redis.call('keys','[ab]')))) 0",
            ":1",
        ),
        ("RANDOMKEY", "c"),
    ]);
    weir.stop();
}
