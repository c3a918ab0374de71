//! Transactions across partitions and tables with different leaders.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{scope, sleep};
use std::time::Duration;

use crash_tests::cluster::{Addresses, Cluster, create_topic, short_intervals, without_rebalancing};
use crash_tests::stop_on_drop::StopOnDrop;
use crash_tests::summary::{from_env, print_status};
use rand::RngExt;

use super::{Client, NOT_APPLIED, PROTOCOLS, Protocol, leader, wait_for};

const BYTES_TABLE: [(&str, &str); 3] = [
    ("cleanup.policy", "compact"),
    ("kv.enable", "true"),
    ("kv.value", "bytes"),
];
/// Transfers go between the first two tables over HTTP, and within the third over Redis.
const BANKS: [&str; 3] = ["giro", "savings", "redis"];
const ACCOUNTS: [&str; 6] = ["ana", "bo", "cy", "dee", "eli", "fay"];
pub(super) const COMMIT_LOG: &str = "__table_commits";

/// A table, and a key.
type Account = (&'static str, &'static str);

/// A bank transfer. Its transaction also writes a receipt row to the source table.
struct Transfer {
    from: Account,
    to: Account,
    amount: i64,
    receipt: String,
    /// `None` if the outcome is unknown.
    committed: Option<bool>,
}

impl Client {
    /// Increments several rows in one transaction.
    fn add_all(&mut self, rows: &[(&str, &str, i64)]) -> io::Result<()> {
        let write = |(topic, key, by): &(&str, &str, i64)| format!(r#"{{"topic":"{topic}","key":"{key}","add":{by}}}"#);
        let writes: Vec<_> = rows.iter().map(write).collect();
        match self.http("POST /kv", &format!(r#"{{"writes":[{}]}}"#, writes.join(",")))? {
            (200, _) => Ok(()),
            (503 | 504, text) => Err(io::Error::other(text)),
            (status, text) => panic!("{status}: {text}"),
        }
    }

    fn get_counter(&mut self, table: &str, key: &str) -> io::Result<i64> {
        match self.http(&format!("GET /kv/{table}/{key}"), "")? {
            (200, text) => Ok(text.parse().expect("a number")),
            (404, _) => Ok(0),
            (_, text) => Err(io::Error::other(text)),
        }
    }

    /// Pipelines the commands and returns the elements of the last reply, an array.
    fn redis_list(&mut self, commands: &[&[&str]]) -> io::Result<Vec<String>> {
        let head = self.redis_pipeline(commands)?;
        let count: i32 = head.strip_prefix('*').and_then(|it| it.parse().ok()).expect("a list");
        (0..count).map(|_| self.read_redis_reply()).collect()
    }
}

fn transfer(addresses: &Addresses, protocol: Protocol, receipt: String) -> Transfer {
    let mut random = rand::rng();
    let (bank, account) = (random.random_range(0..2), random.random_range(0..ACCOUNTS.len()));
    let other = ACCOUNTS[(account + random.random_range(1..ACCOUNTS.len())) % ACCOUNTS.len()];
    let (from, to) = match protocol {
        Protocol::Http => ((BANKS[bank], ACCOUNTS[account]), (BANKS[1 - bank], other)),
        Protocol::Redis => ((BANKS[2], ACCOUNTS[account]), (BANKS[2], other)),
    };
    let amount: i64 = random.random_range(1..1_000);
    let done = Client::open_any(addresses).map(|mut client| match protocol {
        Protocol::Http => client.add_all(&[(from.0, from.1, -amount), (to.0, to.1, amount), (from.0, &receipt, 1)]),
        Protocol::Redis => {
            let by = &*amount.to_string();
            let all: [&[&str]; 5] = [
                &["MULTI"],
                &["DECRBY", from.1, by],
                &["INCRBY", to.1, by],
                &["INCR", &receipt],
                &["EXEC"],
            ];
            client.redis_list(&all).map(|answers| assert_eq!(answers[2], ":1"))
        }
    });
    let committed = match done {
        Ok(Ok(())) => Some(true),
        Ok(Err(error)) if !error.to_string().contains(NOT_APPLIED) => None,
        _ => Some(false),
    };
    Transfer {
        from,
        to,
        amount,
        receipt,
        committed,
    }
}

/// Checks that no partial transaction is visible, either to one MGET or to successive reads on different nodes.
fn audit(addresses: &Addresses) -> io::Result<()> {
    let balances = Client::open_any(addresses)?.redis_list(&[&[&["MGET"], &ACCOUNTS[..]].concat()])?;
    let sum: i64 = balances.iter().filter_map(|it| it.parse::<i64>().ok()).sum();
    assert_eq!(sum, 0, "{balances:?}");
    let mut before = 0;
    for bank in BANKS.iter().cycle().take(9) {
        let count = Client::open_any(addresses)?.get_counter(bank, "days")?;
        assert!(
            count >= before,
            "the day counter of {bank} went back from {before} to {count}"
        );
        before = count;
    }
    Ok(())
}

#[test]
fn transfers_stay_atomic_across_leader_and_coordinator_kills() {
    let kills: usize = from_env("WEIR_TABLE_KILLS", 4);
    let mut cluster = Cluster::start(3, short_intervals);
    BANKS
        .iter()
        .for_each(|bank| create_topic(cluster.any_addr(), bank, (3, 3), &BYTES_TABLE));
    let (addresses, ends) = (&cluster.addresses.clone(), &AtomicBool::new(false));
    let (answered, audits) = (&[AtomicU64::new(0), AtomicU64::new(0)], &AtomicU64::new(0));
    let rounds = || (0_u64..).take_while(|_| !ends.load(Ordering::Relaxed));
    let go_on = || {
        for count in answered.iter().chain([audits]) {
            let enough = count.load(Ordering::Relaxed) + 5;
            wait_for("transactions make no progress", || {
                (count.load(Ordering::Relaxed) >= enough).then_some(())
            });
        }
    };
    let transfers: Vec<Transfer> = scope(|scope| {
        let ending = StopOnDrop(ends);
        let teller = |teller: usize| {
            let all =
                rounds().map(move |round| transfer(addresses, PROTOCOLS[teller % 2], format!("{teller}-{round}")));
            let all = all.inspect(move |it| {
                _ = answered[teller % 2].fetch_add((it.committed == Some(true)).into(), Ordering::Relaxed)
            });
            scope.spawn(move || all.collect::<Vec<_>>())
        };
        let tellers: Vec<_> = (0..4).map(teller).collect();
        let days = BANKS.map(|bank| (bank, "days", 1));
        scope
            .spawn(move || rounds().for_each(|_| _ = Client::open_any(addresses).and_then(|mut it| it.add_all(&days))));
        scope.spawn(move || {
            rounds().for_each(|_| _ = audits.fetch_add(audit(addresses).is_ok().into(), Ordering::Relaxed))
        });
        for kill in 0..kills {
            go_on();
            sleep(Duration::from_millis(rand::rng().random_range(0..1_000)));
            let topic = if kill % 2 == 0 { COMMIT_LOG } else { BANKS[kill % 3] };
            let leader = wait_for("no leader", || leader(addresses, topic));
            cluster.kill(leader);
            go_on();
            cluster.restart(leader);
        }
        drop(ending);
        tellers.into_iter().flat_map(|teller| teller.join().unwrap()).collect()
    });
    let (mut balances, mut client) = (BTreeMap::<Account, i64>::new(), Client::open_any(addresses).unwrap());
    for it in &transfers {
        let times = client.get_counter(it.from.0, &it.receipt).unwrap();
        assert_eq!(
            times,
            it.committed.map_or(times.min(1), i64::from),
            "receipt {}",
            it.receipt
        );
        *balances.entry(it.from).or_default() -= times * it.amount;
        *balances.entry(it.to).or_default() += times * it.amount;
    }
    for node in 1..=3 {
        let mut client = Client::open(cluster.address(node)).unwrap();
        for ((bank, key), balance) in &balances {
            assert_eq!(
                client.get_counter(bank, key).unwrap(),
                *balance,
                "{key} of {bank} at node {node}"
            );
        }
    }
    let in_doubt = transfers.iter().filter(|it| it.committed.is_none()).count();
    print_status(&format!(
        "{kills} kills, {answered:?} transfers over {PROTOCOLS:?}, {in_doubt} in doubt, {audits:?} audits"
    ));
    cluster.stop();
}

#[test]
fn redis_multi_key_commands_span_partitions_on_every_node() {
    let cluster = Cluster::start(3, without_rebalancing);
    create_topic(cluster.any_addr(), "spread", (6, 3), &BYTES_TABLE);
    // Each partition of this table is on only one node.
    create_topic(
        cluster.any_addr(),
        "cached",
        (6, 1),
        &[&BYTES_TABLE[..], &[("write.caching", "true")]].concat(),
    );
    let of_all = |command| [&[command], &ACCOUNTS[..]].concat();
    let set_all = |command, value| [vec![command], ACCOUNTS.map(|key| [key, value]).concat()].concat();
    for (table, node) in ["spread", "cached"]
        .into_iter()
        .flat_map(|table| [1, 2, 3].map(|node| (table, node)))
    {
        let [mut client, mut other] = [node, node % 3 + 1].map(|node| Client::open(cluster.address(node)).unwrap());
        client.redis(&["SELECT", table]).unwrap();
        other.redis(&["SELECT", table]).unwrap();
        assert_eq!(client.redis(&set_all("MSETNX", "1")).unwrap(), ":1");
        assert_eq!(other.redis(&set_all("MSETNX", "2")).unwrap(), ":0");
        assert_eq!(other.redis_list(&[&of_all("MGET")]).unwrap(), ["1"; 6]);
        let after: [&[&str]; 3] = [&set_all("MSET", "3"), &["INCR", "ana"], &of_all("MGET")];
        assert_eq!(client.redis_list(&after).unwrap(), ["4", "3", "3", "3", "3", "3"]);

        let add: [&[&str]; 4] = [&["MULTI"], &["INCR", "bo"], &["INCR", "cy"], &["EXEC"]];
        client.redis(&of_all("WATCH")).unwrap();
        other.redis(&["SET", "fay", "9"]).unwrap();
        assert_eq!(client.redis_pipeline(&add).unwrap(), "*-1");
        client.redis(&of_all("WATCH")).unwrap();
        assert_eq!(client.redis_list(&add).unwrap(), [":4", ":4"]);

        // CLIENT commands apply to the client's own connection, whichever node has the key.
        let id = client.redis(&["CLIENT", "ID"]).unwrap();
        for key in ACCOUNTS {
            let own: [&[&str]; 5] = [
                &["MULTI"],
                &["CLIENT", "SETNAME", key],
                &["EXISTS", key],
                &["CLIENT", "ID"],
                &["EXEC"],
            ];
            assert_eq!(client.redis_list(&own).unwrap(), ["+OK", ":1", &id]);
            assert_eq!(client.redis(&["CLIENT", "GETNAME"]).unwrap(), key);
        }

        client
            .redis_pipeline(&[&["PEXPIRE", "dee", "20"], &["PEXPIRE", "eli", "20"]])
            .unwrap();
        sleep(Duration::from_millis(30));
        assert_eq!(other.redis(&["GET", "dee"]).unwrap(), "$-1");
        assert_eq!(client.redis(&of_all("DEL")).unwrap(), ":4");
        assert_eq!(other.redis(&["DBSIZE"]).unwrap(), ":0");
    }
    cluster.stop();
}
