//! Consumers at both isolation levels, and clients that fetch a group's committed offset.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use node::{Isolation, Partition, Visible};
use storage::record_batch::{BatchHeader, Marker, Records};

use super::Stage;
use super::ledger::{Ledger, Scan};
use super::wire::{Reply, Request};
use crate::cluster::executor::TopicPartition;
use crate::simulation::Broken;

const MAX_BATCH_BYTES: usize = 1 << 20;

/// Consumes a partition from random replicas, occasionally seeking back to a random offset.
pub(super) async fn consume(stage: Rc<Stage>, tp: TopicPartition, isolation: Isolation) {
    let mut scan = Scan::new(&tp, isolation, 0);
    while !stage.is_closing.get() {
        stage.sleep(stage.between(5, 80)).await;
        let host = stage.random_host(|host| !host.is_paused && !host.is_corrupt);
        let Some((id, partition)) = host.and_then(|host| Some((host.id, host.partition(&tp)?))) else {
            continue;
        };
        let start = partition.start_offset();
        if scan.until < start || stage.percent(3) {
            let from = stage.between(start as u64, scan.until.max(start) as u64) as i64;
            let over = std::mem::replace(&mut scan, Scan::new(&tp, isolation, from));
            stage.ledger.borrow_mut().scans.push(over);
        }
        let (from, max_bytes) = (scan.until, stage.between(1, 3_000));
        stage.check(|ledger| fetch(&partition, &mut scan, max_bytes, ledger).map(drop));
        if scan.until > from {
            stage.trace(format!(
                "{partition} of node {id} is read {isolation:?}: {from}..{}",
                scan.until
            ));
        }
    }
    stage.ledger.borrow_mut().scans.push(scan);
}

/// Fetches once and filters out aborted records as a client does. Returns whether the position advanced.
pub(super) fn fetch(
    partition: &Partition,
    scan: &mut Scan,
    max_bytes: u64,
    ledger: &mut Ledger,
) -> Result<bool, Broken> {
    let limit = Visible::of(partition.reader()).end(scan.isolation);
    let Ok(Some(fetched)) = partition.fetch_isolated(scan.until, (limit, scan.isolation), max_bytes) else {
        return Ok(false);
    };
    let Ok(mut bytes) = fetched.slice.read().map(Bytes::from) else {
        return Ok(false);
    };
    // A fetch response has only the first offset of an aborted transaction. Clients find the end from its marker.
    let aborted = fetched.aborted.iter().map(|it| (it.first_offset, it.producer_id));
    let (mut aborted, mut aborting): (BTreeSet<_>, _) = (aborted.collect(), BTreeSet::new());
    let before = scan.until;
    while let Ok(header) = BatchHeader::parse(&bytes)
        && header.size() <= bytes.len()
    {
        let batch = bytes.split_to(header.size());
        while let Some(&(first, producer_id)) = aborted.first()
            && first <= header.last_offset()
        {
            aborted.pop_first();
            aborting.insert(producer_id);
        }
        if header.attributes.is_control() {
            if Marker::read(&header, &batch).is_some_and(|marker| !marker.commits) {
                aborting.remove(&header.producer_id);
            }
        } else if header.is_of_transaction() && !aborting.contains(&header.producer_id) {
            for (offset, write) in writes_in(&batch).range(scan.until..) {
                ledger.deliver(scan, *offset, *write)?;
            }
        }
        scan.until = scan.until.max(header.next_offset());
    }
    Ok(scan.until > before)
}

/// Maps each record's offset to its write id in the ledger.
fn writes_in(batch: &Bytes) -> BTreeMap<i64, usize> {
    let records = Records::new(batch, MAX_BATCH_BYTES).expect("a whole batch");
    let writes = records.map(|record| {
        let record = record.ok()?;
        let (number, _) = std::str::from_utf8(record.value.as_ref()?).ok()?.split_once(' ')?;
        Some((record.offset, number.parse().ok()?))
    });
    writes.collect::<Option<_>>().expect("a producer wrote this record")
}

/// Keeps fetching the committed offsets of recently active groups.
pub(super) async fn watch_offsets(stage: Rc<Stage>) {
    while !stage.is_closing.get() {
        stage.sleep(stage.between(5, 40)).await;
        let group = stage.pick(&stage.ledger.borrow().recent_ids());
        if let Some(group) = group {
            fetch_committed_offset(&stage, group, stage.percent(70)).await;
        }
    }
}

/// Retries until the group has no pending transactional offset.
pub(super) async fn await_stable_offset(stage: Rc<Stage>, group: Rc<str>) {
    while !fetch_committed_offset(&stage, group.clone(), true).await {
        stage.sleep(50).await;
    }
}

/// Returns whether the request succeeded.
pub(super) async fn fetch_committed_offset(stage: &Rc<Stage>, group: Rc<str>, is_stable: bool) -> bool {
    let lower_bound = stage.ledger.borrow().min_offset(&group, is_stable);
    let request = Request::FetchOffset {
        group: group.clone(),
        is_stable,
    };
    let Ok(Reply::Offset(fetched)) = stage.call(&request, 200).await else {
        return false;
    };
    stage.count("transactional offsets fetched");
    stage.check(|ledger| ledger.check_offset(&group, fetched, lower_bound));
    true
}
