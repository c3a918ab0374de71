//! Transactions over partitions and tables that several brokers lead.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{scope, sleep};
use std::time::Duration;

use crash_tests::cluster::{Addresses, Cluster, create_topic, hurried, without_rebalancing};
use crash_tests::ending::Ending;
use crash_tests::summary::{from_env, say};
use rand::RngExt;

use super::{Client, DOORS, Door, SURELY_NOT_DONE, leader, until};

const BYTES: [(&str, &str); 3] = [
    ("cleanup.policy", "compact"),
    ("kv.enable", "true"),
    ("kv.value", "bytes"),
];
/// Money goes between the first two over HTTP, and within the third over Redis' protocol.
const BANKS: [&str; 3] = ["giro", "savings", "redis"];
const ACCOUNTS: [&str; 6] = ["ana", "bo", "cy", "dee", "eli", "fay"];
const DECISIONS: &str = "__table_commits";

/// A table, and a key.
type Account = (&'static str, &'static str);

/// It writes a receipt, too, in the table that it takes from.
struct Transfer {
    from: Account,
    to: Account,
    amount: i64,
    receipt: String,
    /// `None`: nobody knows.
    is_done: Option<bool>,
}

impl Client {
    /// Adds to rows in one transaction.
    fn add_all(&mut self, rows: &[(&str, &str, i64)]) -> io::Result<()> {
        let write = |(topic, key, by): &(&str, &str, i64)| format!(r#"{{"topic":"{topic}","key":"{key}","add":{by}}}"#);
        let writes: Vec<_> = rows.iter().map(write).collect();
        match self.http("POST /kv", &format!(r#"{{"writes":[{}]}}"#, writes.join(",")))? {
            (200, _) => Ok(()),
            (503 | 504, text) => Err(io::Error::other(text)),
            (status, text) => panic!("{status}: {text}"),
        }
    }

    fn count(&mut self, table: &str, key: &str) -> io::Result<i64> {
        match self.http(&format!("GET /kv/{table}/{key}"), "")? {
            (200, text) => Ok(text.parse().expect("a number")),
            (404, _) => Ok(0),
            (_, text) => Err(io::Error::other(text)),
        }
    }

    /// The elements of the answer to the last of some commands.
    fn redis_list(&mut self, commands: &[&[&str]]) -> io::Result<Vec<String>> {
        let head = self.redis_at_once(commands)?;
        let count: i32 = head.strip_prefix('*').and_then(|it| it.parse().ok()).expect("a list");
        (0..count).map(|_| self.redis_answer()).collect()
    }
}

fn transfer(addresses: &Addresses, door: Door, receipt: String) -> Transfer {
    let mut random = rand::rng();
    let (bank, account) = (random.random_range(0..2), random.random_range(0..ACCOUNTS.len()));
    let other = ACCOUNTS[(account + random.random_range(1..ACCOUNTS.len())) % ACCOUNTS.len()];
    let (from, to) = match door {
        Door::Http => ((BANKS[bank], ACCOUNTS[account]), (BANKS[1 - bank], other)),
        Door::Redis => ((BANKS[2], ACCOUNTS[account]), (BANKS[2], other)),
    };
    let amount: i64 = random.random_range(1..1_000);
    let done = Client::of_any(addresses).map(|mut client| match door {
        Door::Http => client.add_all(&[(from.0, from.1, -amount), (to.0, to.1, amount), (from.0, &receipt, 1)]),
        Door::Redis => {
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
    let is_done = match done {
        Ok(Ok(())) => Some(true),
        Ok(Err(error)) if !error.to_string().contains(SURELY_NOT_DONE) => None,
        _ => Some(false),
    };
    Transfer {
        from,
        to,
        amount,
        receipt,
        is_done,
    }
}

/// Looks for half a transaction: in one command, and at one node after another.
fn audit(addresses: &Addresses) -> io::Result<()> {
    let balances = Client::of_any(addresses)?.redis_list(&[&[&["MGET"], &ACCOUNTS[..]].concat()])?;
    let sum: i64 = balances.iter().filter_map(|it| it.parse::<i64>().ok()).sum();
    assert_eq!(sum, 0, "{balances:?}");
    let mut before = 0;
    for bank in BANKS.iter().cycle().take(9) {
        let count = Client::of_any(addresses)?.count(bank, "days")?;
        assert!(
            count >= before,
            "{bank} has counted {count} days, after another had {before}"
        );
        before = count;
    }
    Ok(())
}

#[test]
fn no_money_is_lost_or_made_while_leaders_and_the_decider_are_killed() {
    let kills: usize = from_env("WEIR_TABLE_KILLS", 4);
    let mut cluster = Cluster::start(3, hurried);
    BANKS
        .iter()
        .for_each(|bank| create_topic(cluster.any(), bank, (3, 3), &BYTES));
    let (addresses, ends) = (&cluster.addresses.clone(), &AtomicBool::new(false));
    let (answered, audits) = (&[AtomicU64::new(0), AtomicU64::new(0)], &AtomicU64::new(0));
    let rounds = || (0_u64..).take_while(|_| !ends.load(Ordering::Relaxed));
    let go_on = || {
        for count in answered.iter().chain([audits]) {
            let enough = count.load(Ordering::Relaxed) + 5;
            until("transactions do not go on", || {
                (count.load(Ordering::Relaxed) >= enough).then_some(())
            });
        }
    };
    let transfers: Vec<Transfer> = scope(|scope| {
        let ending = Ending(ends);
        let teller = |teller: usize| {
            let all = rounds().map(move |round| transfer(addresses, DOORS[teller % 2], format!("{teller}-{round}")));
            let all = all.inspect(move |it| {
                _ = answered[teller % 2].fetch_add((it.is_done == Some(true)).into(), Ordering::Relaxed)
            });
            scope.spawn(move || all.collect::<Vec<_>>())
        };
        let tellers: Vec<_> = (0..4).map(teller).collect();
        let days = BANKS.map(|bank| (bank, "days", 1));
        scope.spawn(move || rounds().for_each(|_| _ = Client::of_any(addresses).and_then(|mut it| it.add_all(&days))));
        scope.spawn(move || {
            rounds().for_each(|_| _ = audits.fetch_add(audit(addresses).is_ok().into(), Ordering::Relaxed))
        });
        for kill in 0..kills {
            go_on();
            sleep(Duration::from_millis(rand::rng().random_range(0..1_000)));
            let topic = if kill % 2 == 0 { DECISIONS } else { BANKS[kill % 3] };
            let leader = until("nobody leads", || leader(addresses, topic));
            cluster.kill(leader);
            go_on();
            cluster.restart(leader);
        }
        drop(ending);
        tellers.into_iter().flat_map(|teller| teller.join().unwrap()).collect()
    });
    let (mut balances, mut client) = (BTreeMap::<Account, i64>::new(), Client::of_any(addresses).unwrap());
    for it in &transfers {
        let times = client.count(it.from.0, &it.receipt).unwrap();
        assert_eq!(
            times,
            it.is_done.map_or(times.min(1), i64::from),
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
                client.count(bank, key).unwrap(),
                *balance,
                "{key} of {bank} at node {node}"
            );
        }
    }
    let in_doubt = transfers.iter().filter(|it| it.is_done.is_none()).count();
    say(&format!(
        "{kills} kills, {answered:?} transfers over {DOORS:?}, {in_doubt} in doubt, {audits:?} audits"
    ));
    cluster.stop();
}

#[test]
fn redis_has_keys_of_several_partitions_together_at_each_node() {
    let cluster = Cluster::start(3, without_rebalancing);
    create_topic(cluster.any(), "spread", (6, 3), &BYTES);
    // Two nodes lack this one.
    create_topic(
        cluster.any(),
        "cached",
        (6, 1),
        &[&BYTES[..], &[("write.caching", "true")]].concat(),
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
        assert_eq!(client.redis_at_once(&add).unwrap(), "*-1");
        client.redis(&of_all("WATCH")).unwrap();
        assert_eq!(client.redis_list(&add).unwrap(), [":4", ":4"]);

        // What is about the connection is about the client's own, whichever node has the key.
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
            .redis_at_once(&[&["PEXPIRE", "dee", "20"], &["PEXPIRE", "eli", "20"]])
            .unwrap();
        sleep(Duration::from_millis(30));
        assert_eq!(other.redis(&["GET", "dee"]).unwrap(), "$-1");
        assert_eq!(client.redis(&of_all("DEL")).unwrap(), ":4");
        assert_eq!(other.redis(&["DBSIZE"]).unwrap(), ":0");
    }
    cluster.stop();
}
