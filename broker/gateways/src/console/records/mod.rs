//! Pages through a topic's records, newest first or forward from an offset or time, with optional text search.
//!
//! Invariants: a request reads for a bounded time and number of bytes, and returns a cursor. Resuming from the cursor
//! yields each record once. So a search takes as many requests as the browser sends, and a tail polls for records above
//! the end offsets of the previous response. Reads use `read_committed` isolation.

mod filter;
mod partition_reader;

use std::time::{Duration, Instant};

use client::admin::{IfDeleted, OffsetSpec};
use serde_json::{Value, json};
use weir_config::view::source_in_view_log;
use weir_network::authorization::{Operation, ResourceType};

use super::error::ConsoleError;
use super::params::Params;
use super::request::ConsoleRequest;
use super::snapshot::{Offsets, offsets};
use filter::{MatchedRecord, RecordFilter};
use partition_reader::{PartitionReader, ReadBudget};

const RECORDS_PER_PAGE: usize = 50;
/// Time budget per request. A page that exceeds it fails, because it would lack the records of some partitions.
const MAX_READ_TIME: Duration = Duration::from_secs(10);
/// A search usually spends its whole budget, and reports its progress after each request.
const MAX_SEARCH_TIME: Duration = Duration::from_millis(750);
/// Byte budget per request.
const MAX_READ_BYTES: usize = 64 << 20;
/// Maximum partitions per request, so that the cursor fits in the HTTP request head.
const MAX_PARTITIONS: usize = 2_000;

/// One offset per selected partition, in partition order. `None` if the partition has not reported an offset yet.
struct Cursor(Vec<Option<i64>>);

impl Cursor {
    fn parse(text: Option<&str>) -> Option<Self> {
        text.map(|text| Cursor(text.split('.').take(MAX_PARTITIONS).map(|it| it.parse().ok()).collect()))
    }

    fn get(&self, slot: usize) -> Option<i64> {
        self.0.get(slot).copied().flatten()
    }

    fn encode(&self) -> String {
        let offsets = self.0.iter().map(|it| it.map_or("-".to_owned(), |it| it.to_string()));
        offsets.collect::<Vec<_>>().join(".")
    }
}

pub(super) async fn read_page(request: &ConsoleRequest, params: &Params) -> Result<Value, ConsoleError> {
    let name = params.required_name()?;
    let partitions = requested_partitions(request, params).await?;
    let filter = RecordFilter::for_list(params.text("search"))?.with_skip_reasons(request, params)?;
    let max_bytes = request.check_quota()?.min(MAX_READ_BYTES);
    let (starts, mut ends) = offset_bounds(request, name, &partitions).await?;
    let (cursor, above) = (
        Cursor::parse(params.text("cursor")),
        Cursor::parse(params.text("above")),
    );
    let (time, offset) = (params.number::<i64>("time")?, params.number::<i64>("offset")?);
    let is_forward = time.is_some() || offset.is_some();
    let mut at_time = Offsets::new();
    if let Some(time) = time.filter(|_| cursor.is_none()) {
        let params: Vec<_> = ends.keys().map(|it| (it.clone(), OffsetSpec::Time(time))).collect();
        for (partition, offset) in request.client.offsets_by_partition(&params, IfDeleted::Fail).await? {
            match offset {
                Ok(offset) => at_time.extend(offset.map(|offset| (partition, offset))),
                // Reports the partition as missing, rather than as having no records after that time.
                Err(_) => _ = ends.remove(&partition),
            }
        }
    }
    let (mut readers, mut missing) = (Vec::new(), Vec::new());
    let kept = |cursor: &Option<Cursor>| {
        let each = (0..partitions.len()).map(|slot| cursor.as_ref()?.get(slot));
        Cursor(each.collect())
    };
    let (mut next, mut newest) = (kept(&cursor), kept(&above));
    for (slot, index) in partitions.iter().enumerate() {
        let partition = (name.to_owned(), *index);
        let (Some(&begin), Some(&end)) = (starts.get(&partition), ends.get(&partition)) else {
            missing.push(index);
            continue;
        };
        let clamp = |offset: i64| offset.max(begin).min(end);
        let left = match is_forward {
            true => {
                clamp(
                    next.get(slot)
                        .or(at_time.get(&partition).copied())
                        .or(offset)
                        .unwrap_or(end),
                )..end
            }
            false => clamp(newest.get(slot).unwrap_or(begin))..clamp(next.get(slot).unwrap_or(end)),
        };
        newest.0[slot] = Some(end);
        readers.push((slot, PartitionReader::new(partition, left, is_forward)));
    }
    let before: i64 = readers.iter().map(|(_, reader)| reader.remaining()).sum();
    let max_time = if filter.is_search() {
        MAX_SEARCH_TIME
    } else {
        MAX_READ_TIME
    };
    let deadline = Instant::now() + max_time;
    let mut budget = ReadBudget::new(deadline, max_bytes);
    let records = merge_by_timestamp(request, &mut readers, &filter, &mut budget).await?;
    if !filter.is_search() && Instant::now() >= deadline {
        return Err(ConsoleError::unavailable(format!(
            "the partitions of {name} could not be read within {max_time:?}: try again, or select one"
        )));
    }
    request.authorize(Operation::Read, ResourceType::Topic, name)?;
    let left: i64 = readers.iter().map(|(_, reader)| reader.remaining()).sum();
    for (slot, reader) in &readers {
        next.0[*slot] = Some(reader.position());
    }
    Ok(json!({
        "records": records,
        "cursor": next.encode(),
        "ends": newest.encode(),
        "passed": before - left,
        "left": left,
        "missing": missing,
    }))
}

/// Returns one record in full, up to the display limits.
pub(super) async fn get(request: &ConsoleRequest, params: &Params) -> Result<Value, ConsoleError> {
    let (name, partitions) = (params.required_name()?, requested_partitions(request, params).await?);
    let (&[index], Some(offset)) = (&partitions[..], params.number::<i64>("offset")?) else {
        return Err(ConsoleError::invalid("a record needs both a partition and an offset"));
    };
    request.check_quota()?;
    let partition = (name.to_owned(), index);
    let (starts, ends) = offset_bounds(request, name, &partitions).await?;
    let bounds = starts.get(&partition).zip(ends.get(&partition));
    let (&begin, &end) =
        bounds.ok_or_else(|| ConsoleError::unavailable(format!("{name}-{index} has no reachable leader")))?;
    let mut reader = PartitionReader::new(partition, offset.max(begin)..offset.saturating_add(1).min(end), true);
    if reader.has_unread() {
        let mut budget = ReadBudget::new(Instant::now() + MAX_READ_TIME, MAX_READ_BYTES);
        let filter = RecordFilter::for_detail().with_skip_reasons(request, params)?;
        reader.read(request, &filter, &mut budget).await?;
    }
    let gone = || {
        ConsoleError::not_found(format!(
            "{name}-{index} has no record at offset {offset}: it was deleted, compacted or aborted, or has not been written yet"
        ))
    };
    reader.pop_match().map(|found| json!(found)).ok_or_else(gone)
}

/// Returns the requested partitions, after checking that the caller may read the topic.
async fn requested_partitions(request: &ConsoleRequest, params: &Params) -> Result<Vec<i32>, ConsoleError> {
    let count = request
        .authorized_topic(Operation::Read, params.required_name()?)
        .await?
        .partitions
        .len();
    let source = source_in_view_log(&request.console.context.node().image(), params.required_name()?);
    if let Some(source) = source {
        request.authorize(Operation::Read, ResourceType::Topic, &source)?;
    }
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

/// Returns the log start offsets and last stable offsets of the reachable partitions.
async fn offset_bounds(
    request: &ConsoleRequest,
    topic: &str,
    partitions: &[i32],
) -> Result<(Offsets, Offsets), ConsoleError> {
    let all = partitions.iter().map(|index| (topic.to_owned(), *index));
    let starts = offsets(&request.client, all, OffsetSpec::Earliest).await?;
    let params: Vec<_> = starts.keys().map(|it| (it.clone(), OffsetSpec::Latest)).collect();
    let ends = request.client.offsets(&params, true).await?.into_iter();
    Ok((starts, ends.filter_map(|(it, end)| Some((it, end?))).collect()))
}

/// Merges the partitions by timestamp, refilling a reader when its buffer is empty. Once the budget is spent, buffered
/// matches are returned even if unread records might sort before them. Otherwise every request would search for them
/// again.
async fn merge_by_timestamp(
    request: &ConsoleRequest,
    readers: &mut [(usize, PartitionReader)],
    filter: &RecordFilter,
    budget: &mut ReadBudget,
) -> Result<Vec<MatchedRecord>, ConsoleError> {
    let mut page = Vec::new();
    while page.len() < RECORDS_PER_PAGE {
        let may_read = !budget.is_spent();
        let each = readers.iter_mut().map(|(_, reader)| reader);
        let open = each.filter(|reader| reader.has_matches() || (may_read && reader.has_unread()));
        let Some(reader) = open.min_by_key(|reader| reader.merge_key()) else {
            break;
        };
        match reader.pop_match() {
            Some(found) => page.push(found),
            None => reader.read(request, filter, budget).await?,
        }
    }
    Ok(page)
}
