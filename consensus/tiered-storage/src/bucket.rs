//! Typed access to an object store, with checksum verification and request metrics.
//!
//! A manifest, page or footer is an *index*:
//!
//! ```text
//! version u8 = 1 | fields | tag, if encrypted | CRC32C of the object's name and all before u32
//! ```
//!
//! Invariant: a read returns exactly what was written under that name, or an error.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{BufMut, Bytes};
use storage::journal::GroupId;
use storage::planted::Bug;

use crate::codec::Encodable;
use crate::{
    Cipher, CpuYield, Extent, Footer, Kind, Listed, Manifest, OWNER, ObjectId, Owner, Page, RemoteError, Reply,
    Segment, Store, StoreError, TAG_LEN, partition_prefix,
};

const VERSION: u8 = 1;
/// Bytes decrypted or verified between two CPU yields.
const YIELD_BYTES: usize = 2 << 20;
/// The cipher's part number for an object's index.
pub(crate) const INDEX_PART: u32 = u32::MAX;
/// S3's limit for one request.
pub(crate) const MAX_DELETE_BATCH: usize = 1_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Put,
    Get,
    List,
    Delete,
}

/// Counters for one request type.
#[derive(Debug, Default)]
pub struct Traffic {
    /// Requests that were started.
    pub requests: AtomicU64,
    pub failures: AtomicU64,
    /// Bytes that were uploaded or downloaded.
    pub bytes: AtomicU64,
}

/// An object store with an optional cipher. Clones share the counters.
#[derive(Clone)]
pub struct Bucket {
    store: Arc<dyn Store>,
    pub(crate) cipher: Option<Arc<dyn Cipher>>,
    traffic: Arc<[Traffic; 4]>,
}

impl Bucket {
    /// A store that is not encrypted, or whose [`Owner`] is yet to be read.
    pub fn new(store: Arc<dyn Store>) -> Self {
        Bucket {
            store,
            cipher: None,
            traffic: Arc::default(),
        }
    }

    /// Returns a clone that uses this [cipher](Owner::cipher).
    #[must_use]
    pub fn with_cipher(&self, cipher: Option<Arc<dyn Cipher>>) -> Self {
        Bucket { cipher, ..self.clone() }
    }

    pub fn traffic(&self, operation: Operation) -> &Traffic {
        &self.traffic[operation as usize]
    }

    /// Reads the owner object, if the store has one.
    pub async fn get_owner(&self) -> Result<Option<Owner>, RemoteError> {
        match self.get(OWNER, None).await {
            Ok(text) => Owner::decode(&String::from_utf8_lossy(&text)).map(Some),
            Err(RemoteError::Missing(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// See [`Store::replace_owner`].
    pub async fn replace_owner(&self, expected: Option<&Owner>, new: &Owner) -> Result<(), RemoteError> {
        let reply = self.store.replace_owner(expected.cloned(), new.clone());
        self.meter_request(Operation::Put, OWNER, reply, |()| new.encode().len() as u64)
            .await
    }

    /// A partition's manifests, oldest first.
    pub async fn list_manifests(&self, group: GroupId) -> Result<Vec<ObjectId>, RemoteError> {
        let listed = self.list(&format!("{}/manifest", partition_prefix(group))).await?;
        let ids = listed.iter().filter_map(|it| ObjectId::parse(group, &it.name));
        let mut ids: Vec<_> = ids.filter(|id| id.kind == Kind::Manifest).collect();
        ids.sort_unstable();
        Ok(ids)
    }

    pub async fn get_manifest(&self, group: GroupId, id: ObjectId) -> Result<Manifest, RemoteError> {
        self.get_index(&id.name(group), None).await
    }

    /// Writes a manifest. Every object that it references must already be stored.
    pub async fn put_manifest(&self, group: GroupId, manifest: &Manifest) -> Result<(), RemoteError> {
        assert!(
            manifest.is_contiguous(),
            "a manifest has a gap or an overlap: {manifest:?}"
        );
        self.put_index(&manifest.id.name(group), manifest).await
    }

    /// Reads the segments of a page.
    pub async fn get_page(&self, group: GroupId, page: &Page) -> Result<Vec<Segment>, RemoteError> {
        let name = page.id.name(group);
        let segments: Vec<Segment> = self.get_index(&name, None).await?;
        match segments.iter().map(|it| it.extent).reduce(Extent::and) == Some(page.extent) {
            true => Ok(segments),
            false => Err(RemoteError::corrupt(name, "it differs from its entry in the manifest")),
        }
    }

    pub(crate) async fn put_page(&self, group: GroupId, id: ObjectId, segments: &[Segment]) -> Result<(), RemoteError> {
        self.put_index(&id.name(group), &segments.to_vec()).await
    }

    /// Reads the footer of a segment.
    pub async fn get_footer(&self, group: GroupId, segment: &Segment) -> Result<Footer, RemoteError> {
        let bytes = segment.footer_position..segment.footer_position + u64::from(segment.footer_len);
        self.get_index(&segment.id.name(group), Some(bytes)).await
    }

    /// Reads the batches of consecutive blocks with one request.
    pub async fn get_blocks(
        &self,
        group: GroupId,
        id: ObjectId,
        footer: &Footer,
        indexes: Range<usize>,
    ) -> Result<Bytes, RemoteError> {
        let read = self.get_blocks_into((group, id), footer, indexes, Vec::new());
        read.await.map(Bytes::from)
    }

    /// Like [`Bucket::get_blocks`], but reads into `buffer`, which must be empty.
    pub(crate) async fn get_blocks_into(
        &self,
        (group, id): (GroupId, ObjectId),
        footer: &Footer,
        indexes: Range<usize>,
        buffer: Vec<u8>,
    ) -> Result<Vec<u8>, RemoteError> {
        let (name, blocks) = (id.name(group), &footer.blocks[indexes.clone()]);
        let Some(first) = blocks.first() else {
            return Ok(buffer);
        };
        let tags = self.cipher.as_ref().map_or(0, |_| blocks.len() * TAG_LEN);
        let len = footer.len_of(indexes.clone()) + tags;
        let reply = self
            .store
            .get_into(&name, first.position..first.position + len as u64, buffer);
        let mut bytes = self
            .meter_request(Operation::Get, &name, reply, |bytes| bytes.len() as u64)
            .await?;
        if bytes.len() != len {
            return Err(RemoteError::corrupt(name, "it is truncated"));
        }
        let corrupt = |index| RemoteError::corrupt(&name, format!("block {index} fails its checksum"));
        let mut cpu = CpuYield::every(YIELD_BYTES);
        if let Some(cipher) = &self.cipher {
            let (mut from, mut to) = (0, 0);
            for (block, index) in blocks.iter().zip(indexes.clone()) {
                let end = from + block.len as usize;
                if !cipher.open(&name, index as u32, &mut bytes[from..end + TAG_LEN]) {
                    return Err(corrupt(index));
                }
                bytes.copy_within(from..end, to);
                cpu.advance(end - from);
                (from, to) = (end + TAG_LEN, to + block.len as usize);
            }
            bytes.truncate(to);
        }
        let mut rest = &bytes[..];
        for (block, index) in blocks.iter().zip(indexes) {
            let batches;
            (batches, rest) = rest.split_at(block.len as usize);
            if crc32c::crc32c(batches) != block.crc && !Bug::RemoteChecksumIgnored.is_planted() {
                return Err(corrupt(index));
            }
            cpu.advance(batches.len());
        }
        Ok(bytes)
    }

    /// Writes an object's raw bytes. The request starts before the future is polled.
    pub fn put(&self, name: &str, bytes: Bytes) -> impl Future<Output = Result<(), RemoteError>> + use<> {
        let len = bytes.len() as u64;
        self.meter_request(Operation::Put, name, self.store.put(name, bytes), move |()| len)
    }

    /// Reads the raw bytes of an object, or a range of them.
    pub async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, RemoteError> {
        let reply = self.store.get(name, range);
        self.meter_request(Operation::Get, name, reply, |bytes| bytes.len() as u64)
            .await
    }

    /// See [`Store::list`].
    pub async fn list(&self, directory: &str) -> Result<Vec<Listed>, RemoteError> {
        self.meter_request(Operation::List, directory, self.store.list(directory), |_| 0)
            .await
    }

    /// See [`Store::list_ids`].
    pub async fn list_ids(&self, group: GroupId) -> Result<Vec<ObjectId>, RemoteError> {
        let reply = self.store.list_ids(group);
        self.meter_request(Operation::List, &partition_prefix(group), reply, |_| 0)
            .await
    }

    /// See [`Store::list_root`].
    pub async fn list_root(&self) -> Result<Vec<String>, RemoteError> {
        self.meter_request(Operation::List, "its root", self.store.list_root(), |_| 0)
            .await
    }

    pub async fn delete(&self, names: &[String]) -> Result<(), RemoteError> {
        for names in names.chunks(MAX_DELETE_BATCH) {
            let reply = self.store.delete(names.to_vec());
            self.meter_request(Operation::Delete, &names[0], reply, |()| 0).await?;
        }
        Ok(())
    }

    pub(crate) async fn put_index(&self, name: &str, index: &impl Encodable) -> Result<(), RemoteError> {
        self.put(name, encode_index(self.cipher.as_deref(), name, index).into())
            .await
    }

    pub(crate) async fn get_index<T: Encodable>(
        &self,
        name: &str,
        range: Option<Range<u64>>,
    ) -> Result<T, RemoteError> {
        let stored = self.get(name, range).await?;
        decode_index(self.cipher.as_deref(), name, &stored).map_err(|reason| RemoteError::corrupt(name, reason))
    }

    fn meter_request<T, L: FnOnce(&T) -> u64>(
        &self,
        operation: Operation,
        name: &str,
        reply: Reply<T>,
        len: L,
    ) -> impl Future<Output = Result<T, RemoteError>> + use<T, L> {
        self.traffic(operation).requests.fetch_add(1, Ordering::Relaxed);
        let (all, name) = (self.traffic.clone(), name.to_owned());
        async move {
            let (traffic, reply) = (&all[operation as usize], reply.await);
            match &reply {
                Ok(value) => traffic.bytes.fetch_add(len(value), Ordering::Relaxed),
                // A new store has no owner yet.
                Err(StoreError::NotFound) if name == OWNER => 0,
                Err(_) => traffic.failures.fetch_add(1, Ordering::Relaxed),
            };
            reply.map_err(|error| match error {
                StoreError::NotFound => RemoteError::Missing(name),
                StoreError::Failed(reason) => RemoteError::Unavailable {
                    operation,
                    name,
                    reason,
                },
            })
        }
    }
}

pub(crate) fn encode_index(cipher: Option<&dyn Cipher>, name: &str, index: &impl Encodable) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    index.put(&mut bytes);
    let tag = cipher.map(|cipher| cipher.seal(name, INDEX_PART, &mut bytes[1..]));
    bytes.extend(tag.iter().flatten());
    bytes.put_u32(checksum(name, &bytes));
    bytes
}

fn decode_index<T: Encodable>(cipher: Option<&dyn Cipher>, name: &str, stored: &[u8]) -> Result<T, &'static str> {
    let (bytes, crc) = stored.split_last_chunk().ok_or("it is truncated")?;
    if checksum(name, bytes) != u32::from_be_bytes(*crc) {
        return Err("its index fails its checksum");
    }
    let mut fields = bytes
        .strip_prefix(&[VERSION])
        .ok_or("a newer release wrote it")?
        .to_vec();
    if cipher.is_some_and(|cipher| !cipher.open(name, INDEX_PART, &mut fields)) {
        return Err("it was changed, or has another key");
    }
    T::get(&mut &fields[..]).ok_or("its index is invalid")
}

fn checksum(name: &str, bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(name.as_bytes()), bytes)
}

impl Operation {
    pub const ALL: [Operation; 4] = [Operation::Put, Operation::Get, Operation::List, Operation::Delete];

    pub fn name(self) -> &'static str {
        ["put", "get", "list", "delete"][self as usize]
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
