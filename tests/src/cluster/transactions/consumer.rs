//! Consumers of both isolation levels, and those who ask for a group's offset.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use node::{Isolation, Partition, Visible};
use storage::record_batch::{BatchHeader, Marker, Records};

use super::Stage;
use super::ledger::{Ledger, Pass};
use super::wire::{Reply, Request};
use crate::cluster::stage::Place;
use crate::simulation::Broken;

const MAX_BATCH_BYTES: usize = 1 << 20;

/// Reads a partition from any of its replicas, and now and then begins anew somewhere.
pub(super) async fn consume(stage: Rc<Stage>, place: Place, isolation: Isolation) {
    let mut pass = Pass::new(&place, isolation, 0);
    while !stage.is_closing.get() {
        stage.sleep(stage.between(5, 80)).await;
        let host = stage.some_host(|host| !host.is_paused && !host.is_damaged);
        let Some((id, partition)) = host.and_then(|host| Some((host.id, host.partition(&place)?))) else {
            continue;
        };
        let start = partition.start_offset();
        if pass.until < start || stage.percent(3) {
            let from = stage.between(start as u64, pass.until.max(start) as u64) as i64;
            let over = std::mem::replace(&mut pass, Pass::new(&place, isolation, from));
            stage.ledger.borrow_mut().passes.push(over);
        }
        let (from, max_bytes) = (pass.until, stage.between(1, 3_000));
        stage.check(|ledger| fetch(&partition, &mut pass, max_bytes, ledger).map(drop));
        if pass.until > from {
            stage.say(format!(
                "{partition} of node {id} is read {isolation:?}: {from}..{}",
                pass.until
            ));
        }
    }
    stage.ledger.borrow_mut().passes.push(pass);
}

/// Fetches once, and leaves out what a client does. Whether there was anything.
pub(super) fn fetch(
    partition: &Partition,
    pass: &mut Pass,
    max_bytes: u64,
    ledger: &mut Ledger,
) -> Result<bool, Broken> {
    let limit = Visible::of(partition.reader()).end(pass.isolation);
    let Ok(Some(fetched)) = partition.fetch_isolated(pass.until, (limit, pass.isolation), max_bytes) else {
        return Ok(false);
    };
    let Ok(mut bytes) = fetched.slice.read().map(Bytes::from) else {
        return Ok(false);
    };
    // Clients are not told where an aborted transaction ends: they look for its marker.
    let told = fetched.aborted.iter().map(|it| (it.first_offset, it.producer_id));
    let (mut told, mut aborting): (BTreeSet<_>, _) = (told.collect(), BTreeSet::new());
    let before = pass.until;
    while let Ok(header) = BatchHeader::parse(&bytes)
        && header.size() <= bytes.len()
    {
        let batch = bytes.split_to(header.size());
        while let Some(&(first, producer_id)) = told.first()
            && first <= header.last_offset()
        {
            told.pop_first();
            aborting.insert(producer_id);
        }
        if header.attributes.is_control() {
            if Marker::read(&header, &batch).is_some_and(|marker| !marker.commits) {
                aborting.remove(&header.producer_id);
            }
        } else if header.is_of_transaction() && !aborting.contains(&header.producer_id) {
            for (offset, write) in writes_in(&batch).range(pass.until..) {
                ledger.deliver(pass, *offset, *write)?;
            }
        }
        pass.until = pass.until.max(header.next_offset());
    }
    Ok(pass.until > before)
}

/// The numbers that the ledger has for a batch's records, by their offsets.
fn writes_in(batch: &Bytes) -> BTreeMap<i64, usize> {
    let records = Records::new(batch, MAX_BATCH_BYTES).expect("a whole batch");
    let writes = records.map(|record| {
        let record = record.ok()?;
        let (number, _) = std::str::from_utf8(record.value.as_ref()?).ok()?.split_once(' ')?;
        Some((record.offset, number.parse().ok()?))
    });
    writes.collect::<Option<_>>().expect("a producer has written it")
}

/// Asks for the offset of one group after the other.
pub(super) async fn watch_offsets(stage: Rc<Stage>) {
    while !stage.is_closing.get() {
        stage.sleep(stage.between(5, 40)).await;
        let group = stage.pick(&stage.ledger.borrow().recent_ids());
        if let Some(group) = group {
            ask_for_offset(&stage, group, stage.percent(70)).await;
        }
    }
}

/// In the end: asks until the group has no offset pending.
pub(super) async fn await_stable_offset(stage: Rc<Stage>, group: Rc<str>) {
    while !ask_for_offset(&stage, group.clone(), true).await {
        stage.sleep(50).await;
    }
}

/// Whether it was answered.
pub(super) async fn ask_for_offset(stage: &Rc<Stage>, group: Rc<str>, is_stable: bool) -> bool {
    let least = stage.ledger.borrow().least_offset(&group, is_stable);
    let request = Request::FetchOffset {
        group: group.clone(),
        is_stable,
    };
    let Ok(Reply::Offset(shown)) = stage.call(&request, 200).await else {
        return false;
    };
    stage.count("offsets of transactions asked for");
    stage.check(|ledger| ledger.show_offset(&group, shown, least));
    true
}
