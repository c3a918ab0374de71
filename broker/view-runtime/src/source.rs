//! Serves pulls on the leader of a source partition. It only reads: a view never delays or retains its source.

use std::borrow::Cow;
use std::sync::Arc;
use std::task::{Poll, Wake, Waker};

use model::SkipReason;
use node::metadata::decide::is_table_config;
use node::metadata::image::ResourceType;
use node::tiering::TieredRead;
use node::{Isolation, Node, Partition, Visible};
use storage::compression::{Codec, decompress};
use storage::record_batch::{BatchError, BatchHeader, HEADER_LEN, KeyedRecords, verify_crc};
use storage::txn_index::AbortedSet;
use tables::{Layout, VIEW_OWNER_SETTINGS};
use tokio::sync::Notify;
use tokio::task::block_in_place;
use tokio::time::timeout;
use weir_view::{Loss, MappedBatch, Position, STATE_HEADER, Share, ShareBuilder, SourceBounds, SourceRecord};

use super::registered::SchemaReader;
use super::rpc::MAX_WAIT;
use super::{View, Views};

/// A pull reads a partition until it has this many bytes of log or of changes, and finishes that batch.
const PULL_BYTES_PER_PARTITION: usize = 512 << 10;
/// A pull stops in the middle of a batch at this many bytes of changes.
const MAX_CHANGE_BYTES_PER_PARTITION: usize = 4 * PULL_BYTES_PER_PARTITION;
/// After this many bytes of log and changes, the remaining partitions wait for the next pull.
const PULL_BYTES: usize = 4 << 20;
/// Fixed memory overhead of a cache entry.
const ENTRY_OVERHEAD: usize = 256;

/// Wakes a waiting pull when a download from the remote store finishes.
struct DownloadWaker(Arc<Notify>);

impl Wake for DownloadWaker {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

impl Views {
    pub(super) async fn pull(
        &self,
        view: &View,
        view_partition: i32,
        positions: &[(i32, Position)],
        may_wait: bool,
    ) -> Vec<Result<Share, String>> {
        self.await_records(view, positions, may_wait).await;
        let mut sources = Vec::with_capacity(positions.len());
        for (index, from) in positions {
            sources.push(self.source_with_bounds(view, *index, *from).await);
        }
        // Authorize after sampling the offsets, so that no record written after an ACL revocation is read.
        if let Err(reason) = self.authorize_owner(view) {
            return vec![Err(reason); positions.len()];
        }
        let mapper = self.mappers.acquire().await;
        let mut budget = PULL_BYTES;
        let read = |(source, (index, from)): (Result<_, String>, &(i32, Position))| {
            let (partition, visible, bounds): (Arc<Partition>, _, SourceBounds) = source?;
            let mut share = ShareBuilder::new(*index, *from, bounds, view_partition, MAX_CHANGE_BYTES_PER_PARTITION);
            if budget > 0 {
                let bytes = self.read_and_map(view, &partition, visible, &SchemaReader::new(self, view), &mut share)?;
                budget = budget.saturating_sub(bytes + share.bytes());
            }
            Ok(share.finish())
        };
        let shares = block_in_place(|| sources.into_iter().zip(positions).map(read).collect());
        drop(mapper);
        self.update_columns(view).await;
        shares
    }

    /// The end of what the source's readers see, read linearizably. A table shows writes past an open transaction.
    pub(super) async fn source_end(&self, view: &View, index: i32) -> Result<i64, String> {
        let partition = self.source_if_leader(view, index)?;
        await_read_index(&partition).await?;
        let visible = Visible::of(partition.reader());
        let is_table = is_table_config(self.node.image().overrides(ResourceType::Topic, &partition.topic));
        let end = if is_table { visible.committed } else { visible.stable };
        Ok(end.offset)
    }

    /// Authorizes the view's owner as a consumer. A stored view without an owner always passes.
    fn authorize_owner(&self, view: &View) -> Result<(), String> {
        let (access, image) = (&self.context.access, self.node.image());
        let topic = image.topic_by_id(view.id).ok_or("the view was deleted")?;
        let settings = image.overrides(ResourceType::Topic, &topic.name);
        let [owner, host] = VIEW_OWNER_SETTINGS.map(|name| settings.get(name).map(String::as_str));
        let Some(owner) = owner.filter(|_| access.is_on()) else {
            return Ok(());
        };
        if self.node.is_metadata_stale() {
            return Err("its leader cannot reach the controller, and may have outdated ACLs".to_owned());
        }
        let (name, source) = (&view.name, &view.mapper.definition().source);
        match access.may_read_as(owner, host.unwrap_or_default(), source) {
            true => Ok(()),
            false => Err(format!(
                "the view's owner {owner} is not allowed to read '{source}': grant Read, or take the view over with \
                 `weir config set weir.view.owner=User:OWN_NAME --topic {name}`"
            )),
        }
    }

    fn source_if_leader(&self, view: &View, index: i32) -> Result<Arc<Partition>, String> {
        let partition = self.node.topics().partition_by_id(view.source_id, index);
        let led = partition.filter(|it| it.established_epoch().is_some());
        led.ok_or_else(|| format!("broker {} is not its leader", self.node.meta().node_id))
    }

    /// Waits until a partition is readable: always for a remote download, and for new records if `may_wait`.
    async fn await_records(&self, view: &View, positions: &[(i32, Position)], may_wait: bool) {
        let (woken, mut waits) = (Arc::new(Notify::new()), may_wait);
        let waker = Waker::from(Arc::new(DownloadWaker(woken.clone())));
        for (index, from) in positions {
            let Ok(partition) = self.source_if_leader(view, *index) else {
                return;
            };
            if may_wait {
                partition.watch(woken.clone());
            }
            let stable = Visible::of(partition.reader()).stable;
            let next = from.next.max(partition.log_start_offset());
            let probe = || {
                self.node
                    .fetch_tiered(&partition, next, (stable, Isolation::Committed), 0, &waker)
            };
            if next < partition.first_local_read() && matches!(probe(), Ok(TieredRead::Pending)) {
                waits = true;
            } else if stable.offset != from.next {
                return;
            }
        }
        if waits {
            let _ = timeout(MAX_WAIT, woken.notified()).await;
        }
    }

    async fn source_with_bounds(
        &self,
        view: &View,
        index: i32,
        from: Position,
    ) -> Result<(Arc<Partition>, Visible, SourceBounds), String> {
        let partition = self.source_if_leader(view, index)?;
        if let Some((Loss::Diverged, _)) = source_offset_bounds(&self.node, &partition, from).1.loss(from) {
            // A deposed leader can also lack records that the view has read, and that must not stop the view. So wait
            // for the read index before reporting divergence.
            await_read_index(&partition).await?;
        }
        if view.mapper.definition().is_upsert {
            self.tables.open_for_expiry(&partition);
        }
        let (visible, bounds) = source_offset_bounds(&self.node, &partition, from);
        Ok((partition, visible, bounds))
    }

    /// Maps the next source records to changes, and adds those for the pulling view partition to `share`. Returns the
    /// bytes read, which is 0 while a download is pending.
    fn read_and_map(
        &self,
        view: &View,
        partition: &Partition,
        visible: Visible,
        schemas: &SchemaReader<'_>,
        share: &mut ShareBuilder,
    ) -> Result<usize, String> {
        let Some(from) = share.wanted() else { return Ok(0) };
        let limit = (visible.stable, Isolation::Committed);
        let read = self
            .node
            .fetch_tiered(partition, from, limit, PULL_BYTES_PER_PARTITION as u64, Waker::noop());
        let (bytes, aborted) = match read.map_err(|it| it.to_string())? {
            TieredRead::Local(Some(fetched)) => (fetched.slice.read().map_err(|it| it.to_string())?, fetched.aborted),
            TieredRead::Remote(batches) => (batches.parts.concat(), batches.aborted),
            // Keep the view paused while a failed download is retried.
            TieredRead::Pending => {
                let failure = self.node.remote_status(partition).and_then(|status| status.read_error);
                return failure.map_or(Ok(0), Err);
            }
            TieredRead::Local(None) => {
                let damage = partition.reader().check_damage(visible.stable.offset - 1);
                damage.map_err(|it| it.to_string())?;
                share.skip_to_end();
                return Ok(0);
            }
        };
        let (aborted, mut rest) = (AbortedSet::new(aborted), &bytes[..]);
        let _one_reader = self.cache.lock_source(view.id, partition.id.partition);
        while let Some(from) = share
            .wanted()
            .filter(|_| !rest.is_empty() && share.bytes() < PULL_BYTES_PER_PARTITION && !schemas.has_unknown_schema())
        {
            let corrupt = |problem: &dyn std::fmt::Display| format!("corrupt batch at offset {from}: {problem}");
            let header = BatchHeader::parse(rest).map_err(|it| corrupt(&it))?;
            let batch;
            (batch, rest) = rest
                .split_at_checked(header.size())
                .ok_or_else(|| corrupt(&"it is cut off"))?;
            if header.next_offset() <= from {
                return Err(corrupt(&"its offsets go back"));
            }
            let is_hidden = header.attributes.is_control() || aborted.of(&header).is_some();
            share.push(&*self.map_batch(view, partition, (&header, batch), is_hidden, schemas)?);
        }
        Ok(bytes.len())
    }

    fn map_batch(
        &self,
        view: &View,
        partition: &Partition,
        (header, batch): (&BatchHeader, &[u8]),
        is_hidden: bool,
        schemas: &SchemaReader<'_>,
    ) -> Result<Arc<MappedBatch>, String> {
        let key = (view.id, partition.id.partition, header.base_offset, header.crc);
        if let Some(cached) = self.cache.get(&key) {
            return Ok(cached);
        }
        let corrupt = |error| format!("cannot read the batch at offset {}: {error}", header.base_offset);
        let epoch = match header.base_offset < partition.start_offset() {
            true => header.leader_epoch,
            false => partition.reader().epoch_of(header.base_offset).unwrap_or(-1),
        };
        let has_gaps = !is_hidden && header.record_count <= header.last_offset_delta && !header.is_skipping();
        let mut mapped = MappedBatch::new(header.base_offset..header.next_offset(), epoch, has_gaps);
        if is_hidden {
            verify_batch_crc(partition, header, batch).map_err(corrupt)?;
            return Ok(Arc::new(mapped));
        }
        let records = checked_records(partition, header, batch).map_err(corrupt)?;
        if !view.mapper.definition().is_aggregate() {
            mapped.reserve(records.len() + records.len() / 4);
        }
        let (image, definition) = (self.node.image(), view.mapper.definition());
        let is_table = is_table_config(image.overrides(ResourceType::Topic, &partition.topic));
        // Other views read every record, and so can recover misplaced keys.
        let aggregates_table = is_table && definition.is_upsert && definition.is_aggregate();
        let table = aggregates_table.then(|| Layout::of(&image, &partition.topic));
        for record in KeyedRecords::new(header, &records) {
            let record = record.map_err(corrupt)?;
            if record.has_value && record.value.is_none() {
                return Err(format!(
                    "a record of the batch at offset {} is cut off",
                    header.base_offset
                ));
            }
            let stamp = view
                .has_stamped_source
                .then(|| weir_view::source_timestamp(record.header(STATE_HEADER)?))
                .flatten();
            let record = SourceRecord {
                offset: header.base_offset + i64::from(record.offset_delta),
                timestamp: stamp.unwrap_or(record.timestamp(header)),
                key: record.key,
                value: record.value,
            };
            let decode = |bytes: &[u8]| schemas.decode(&record, bytes);
            let mapper = &view.mapper;
            match table.as_ref().zip(record.key) {
                Some((table, key)) if table.partition(key) != partition.id.partition => {
                    mapper.skip(&record, SkipReason::WrongPartition, &mut mapped);
                }
                Some((table, key)) if !table.keys.fits(key) => {
                    mapper.skip(&record, SkipReason::InvalidKey, &mut mapped)
                }
                _ if is_table => mapper
                    .map_from_table(&record, &decode, &mut mapped)
                    .map_err(|it| it.to_string())?,
                _ => mapper.map(&record, &decode, &mut mapped).map_err(|it| it.to_string())?,
            }
        }
        let (bytes, mapped) = (ENTRY_OVERHEAD + mapped.bytes(), Arc::new(mapped));
        // With a single view partition, a batch is read again only if a pull stopped in the middle of it.
        let is_read_again =
            view.readable_until_ms.len() > 1 || bytes > MAX_CHANGE_BYTES_PER_PARTITION - PULL_BYTES_PER_PARTITION;
        if is_read_again && !schemas.has_unknown_schema() {
            let now_ms = self.node.clock().monotonic_ms();
            self.cache.insert(key, mapped.clone(), bytes, now_ms);
        }
        Ok(mapped)
    }
}

/// Verifies a batch's CRC and returns its decompressed records.
pub(super) fn checked_records<'b>(
    partition: &Partition,
    header: &BatchHeader,
    batch: &'b [u8],
) -> Result<Cow<'b, [u8]>, BatchError> {
    verify_batch_crc(partition, header, batch)?;
    let records = &batch[HEADER_LEN..];
    Ok(match header.attributes.codec()? {
        // A batch emptied by compaction may have no compressed stream at all.
        codec if codec == Codec::None || header.record_count == 0 => records.into(),
        codec => decompress(codec, records, partition.settings().rules.max_decompressed_bytes)?.into(),
    })
}

/// Checks a batch's CRC. A mismatch in the local log starts the replica's repair.
fn verify_batch_crc(partition: &Partition, header: &BatchHeader, batch: &[u8]) -> Result<(), BatchError> {
    verify_crc(batch, header).inspect_err(|error| {
        if header.base_offset >= partition.first_local_read() {
            partition
                .reader()
                .report_suspect(header.base_offset, &error.to_string());
        }
    })
}

fn source_offset_bounds(node: &Node, partition: &Partition, from: Position) -> (Visible, SourceBounds) {
    let reader = partition.reader();
    let (start, visible) = (partition.log_start_offset(), Visible::of(reader));
    let ((_, local_epoch_end), local_start) = (reader.end_offset_for_epoch(from.epoch), reader.start_offset());
    let epoch_end = match start < from.next && from.next <= local_start {
        true => remote_epoch_end(node, partition, from).unwrap_or(local_start),
        false => local_epoch_end,
    };
    let bounds = SourceBounds {
        start,
        last_stable: visible.stable.offset,
        high_watermark: visible.committed.offset,
        end: reader.end_offset(),
        epoch_end: (epoch_end >= 0).then_some(epoch_end),
    };
    (visible, bounds)
}

/// Returns the end offset of `from`'s leader epoch in the remote log. `None` before the manifest is loaded is safe,
/// because no remote record can be read until then.
fn remote_epoch_end(node: &Node, partition: &Partition, from: Position) -> Option<i64> {
    let pointer = partition
        .remote_pointer()
        .filter(|_| from.next < partition.start_offset())?;
    let Poll::Ready(Ok(manifest)) = node
        .remote_reader()
        .ok()?
        .poll_manifest(partition.id, &pointer, Waker::noop())
    else {
        return None;
    };
    let (_, end) = manifest.epochs.end_offset_for(from.epoch, manifest.end);
    (end >= 0).then_some(end)
}

/// Waits until the replica has everything that any leader has committed.
async fn await_read_index(partition: &Arc<Partition>) -> Result<(), String> {
    let Some(readable) = partition.readable() else {
        return Ok(());
    };
    match timeout(2 * MAX_WAIT, readable).await {
        Ok(Ok(())) => Ok(()),
        _ => Err("it has no leader with a quorum".to_owned()),
    }
}
