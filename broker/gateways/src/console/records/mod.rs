//! A topic's records, a page at a time: the newest first, or from some place on; all, or those that have a text.
//!
//! Invariants: a request reads for a bounded time and number of bytes, and says in a cursor where it has stopped; who goes on from there
//! gets each record once. So a search is as many requests as its page cares to send, and a tail is one for the newest records above the
//! ends that the last one has told. Only what transactions have committed is shown.

mod filter;
mod partition_reader;

use std::time::{Duration, Instant};

use client::admin::OffsetSpec;
use serde_json::{Value, json};
use weir_network::authorization::{Operation, ResourceType};

use super::error::ConsoleError;
use super::params::Params;
use super::request::ConsoleRequest;
use super::snapshot::{Offsets, offsets};
use filter::{MatchedRecord, RecordFilter};
use partition_reader::{Budget, PartitionReader};

/// Records of a page.
const PAGE: usize = 50;
/// How long one request reads.
const READS_FOR: Duration = Duration::from_millis(750);
/// How many bytes of records.
const MAX_READ: usize = 64 << 20;
/// Partitions that are read together: a cursor has to fit the head of a request.
const MAX_PARTITIONS: usize = 2_000;

/// An offset for each partition that is read, in their order; none where it has not told one yet.
struct Cursor(Vec<Option<i64>>);

impl Cursor {
    fn read(text: Option<&str>) -> Option<Self> {
        text.map(|text| Cursor(text.split('.').take(MAX_PARTITIONS).map(|it| it.parse().ok()).collect()))
    }

    fn get(&self, place: usize) -> Option<i64> {
        self.0.get(place).copied().flatten()
    }

    fn text(&self) -> String {
        let each = self.0.iter().map(|it| it.map_or("-".to_owned(), |it| it.to_string()));
        each.collect::<Vec<_>>().join(".")
    }
}

pub(super) async fn page(request: &ConsoleRequest, params: &Params) -> Result<Value, ConsoleError> {
    let name = params.name()?;
    let partitions = partitions(request, params).await?;
    let filter = RecordFilter::for_list(params.text("search"))?.marking_skipped(request, params)?;
    let most = request.allowance()?.min(MAX_READ);
    let (begins, mut ends) = bounds(request, name, &partitions).await?;
    let (cursor, above) = (Cursor::read(params.text("cursor")), Cursor::read(params.text("above")));
    let (time, offset) = (params.number::<i64>("time")?, params.number::<i64>("offset")?);
    let is_forward = time.is_some() || offset.is_some();
    let mut at_time = Offsets::new();
    if let Some(time) = time.filter(|_| cursor.is_none()) {
        let params: Vec<_> = ends.keys().map(|it| (it.clone(), OffsetSpec::Time(time))).collect();
        for (partition, offset) in request.client.offsets_at_hand(&params).await? {
            match offset {
                Ok(offset) => at_time.extend(offset.map(|offset| (partition, offset))),
                // It is listed as missing, not as having no record after that time.
                Err(_) => _ = ends.remove(&partition),
            }
        }
    }
    let (mut readers, mut missing) = (Vec::new(), Vec::new());
    let kept = |cursor: &Option<Cursor>| {
        let each = (0..partitions.len()).map(|place| cursor.as_ref()?.get(place));
        Cursor(each.collect())
    };
    let (mut next, mut newest) = (kept(&cursor), kept(&above));
    for (place, index) in partitions.iter().enumerate() {
        let partition = (name.to_owned(), *index);
        let (Some(&begin), Some(&end)) = (begins.get(&partition), ends.get(&partition)) else {
            missing.push(index);
            continue;
        };
        let within = |offset: i64| offset.max(begin).min(end);
        let left = match is_forward {
            true => {
                within(
                    next.get(place)
                        .or(at_time.get(&partition).copied())
                        .or(offset)
                        .unwrap_or(end),
                )..end
            }
            false => within(newest.get(place).unwrap_or(begin))..within(next.get(place).unwrap_or(end)),
        };
        newest.0[place] = Some(end);
        readers.push((place, PartitionReader::new(partition, left, is_forward)));
    }
    let before: i64 = readers.iter().map(|(_, reader)| reader.left()).sum();
    let mut budget = Budget::new(Instant::now() + READS_FOR, most);
    let records = merge(request, &mut readers, &filter, &mut budget).await?;
    request.needs(Operation::Read, ResourceType::Topic, name)?;
    let left: i64 = readers.iter().map(|(_, reader)| reader.left()).sum();
    for (place, reader) in &readers {
        next.0[*place] = Some(reader.position());
    }
    Ok(json!({
        "records": records,
        "cursor": next.text(),
        "ends": newest.text(),
        "passed": before - left,
        "left": left,
        "missing": missing,
    }))
}

/// One record, with all of it that can be shown.
pub(super) async fn one(request: &ConsoleRequest, params: &Params) -> Result<Value, ConsoleError> {
    let (name, partitions) = (params.name()?, partitions(request, params).await?);
    let (&[index], Some(offset)) = (&partitions[..], params.number::<i64>("offset")?) else {
        return Err(ConsoleError::invalid("a record needs both a partition and an offset"));
    };
    request.allowance()?;
    let partition = (name.to_owned(), index);
    let (begins, ends) = bounds(request, name, &partitions).await?;
    let bounds = begins.get(&partition).zip(ends.get(&partition));
    let (&begin, &end) =
        bounds.ok_or_else(|| ConsoleError::unavailable(format!("{name}-{index} has no reachable leader")))?;
    let mut reader = PartitionReader::new(partition, offset.max(begin)..offset.saturating_add(1).min(end), true);
    if reader.wants_more() {
        let mut budget = Budget::new(Instant::now() + READS_FOR, MAX_READ);
        let filter = RecordFilter::for_one().marking_skipped(request, params)?;
        reader.read(request, &filter, &mut budget).await?;
    }
    let gone = || {
        ConsoleError::missing(format!(
            "{name}-{index} has no record at offset {offset}: it was deleted, compacted or aborted, or has not been written yet"
        ))
    };
    reader.take().map(|found| json!(found)).ok_or_else(gone)
}

/// The partitions that are asked for, of a topic that the visitor may read.
async fn partitions(request: &ConsoleRequest, params: &Params) -> Result<Vec<i32>, ConsoleError> {
    let count = request.topic(Operation::Read, params.name()?).await?.partitions.len();
    match params.number::<usize>("partition")? {
        Some(index) if index < count => Ok(vec![index as i32]),
        Some(index) => Err(ConsoleError::invalid(format!(
            "partition {index} does not exist: the topic has {count}, numbered from 0"
        ))),
        None if count > MAX_PARTITIONS => Err(ConsoleError::invalid(format!(
            "the topic has {count} partitions, and at most {MAX_PARTITIONS} can be read together: select one"
        ))),
        None => Ok((0..count as i32).collect()),
    }
}

/// Where those partitions begin that answer now, and where what is committed ends.
async fn bounds(request: &ConsoleRequest, topic: &str, partitions: &[i32]) -> Result<(Offsets, Offsets), ConsoleError> {
    let all = partitions.iter().map(|index| (topic.to_owned(), *index));
    let begins = offsets(&request.client, all, OffsetSpec::Earliest).await?;
    let params: Vec<_> = begins.keys().map(|it| (it.clone(), OffsetSpec::Latest)).collect();
    let ends = request.client.offsets(&params, true).await?.into_iter();
    Ok((begins, ends.filter_map(|(it, end)| Some((it, end?))).collect()))
}

/// Takes from the partition whose turn it is by time, and reads on in it where it has nothing at hand. When the budget is spent, what was
/// found is given though others may have something before it: else it would be looked for again and again.
async fn merge(
    request: &ConsoleRequest,
    readers: &mut [(usize, PartitionReader)],
    filter: &RecordFilter,
    budget: &mut Budget,
) -> Result<Vec<MatchedRecord>, ConsoleError> {
    let mut page = Vec::new();
    while page.len() < PAGE {
        let may_read = !budget.is_spent();
        let each = readers.iter_mut().map(|(_, reader)| reader);
        let open = each.filter(|reader| reader.has_found() || (may_read && reader.wants_more()));
        let Some(reader) = open.min_by_key(|reader| reader.turn()) else {
            break;
        };
        match reader.take() {
            Some(found) => page.push(found),
            None => reader.read(request, filter, budget).await?,
        }
    }
    Ok(page)
}
