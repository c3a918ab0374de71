//! This node's copy of the cluster metadata: the committed image, and the image with all appended records.

use std::collections::BTreeSet;
use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use consensus::AppendError;
use parking_lot::Mutex;
use storage::planted::{Bug, is_planted};
use tokio::sync::watch;
use uuid::Uuid;

use super::metadata_log::{Appended, MetadataError, Proposal, replay};
use super::topic_names::TopicNames;
use crate::data_dir::{DataDirError, WITH_SECURITY, raise_format};
use crate::metadata::Decision;
use crate::metadata::features::{WEIR_VERSION, finalize, has_level_2, knows_security};
use crate::metadata::image::Image;
use crate::metadata::record::Record;
use crate::store::context::NodeContext;
use crate::store::partition::{HostedPartitions, Partition};

/// The metadata of the cluster.
pub(crate) struct Metadata {
    hosted: Arc<HostedPartitions>,
    /// The committed image.
    image: ArcSwap<Image>,
    /// The image with all that was appended: what decisions see.
    appended: Mutex<Appended>,
    /// Topics that the metadata says were deleted, as far as this life has read it: their directories may go.
    pub(crate) deleted: Mutex<BTreeSet<Uuid>>,
    pub(crate) names: TopicNames,
    /// The offset up to which the image is applied, and its topics opened.
    applied: watch::Sender<i64>,
    /// The format that the data directory was seen to have at least. Held while that is raised.
    format: Mutex<u32>,
}

impl Metadata {
    /// Nothing is read yet.
    pub(crate) fn new(hosted: Arc<HostedPartitions>, cluster_id: &str) -> Self {
        let image = Image::empty(cluster_id);
        Metadata {
            hosted,
            image: ArcSwap::from_pointee(image.clone()),
            appended: Mutex::new(Appended { image, epoch: None }),
            deleted: Mutex::default(),
            names: TopicNames::default(),
            applied: watch::Sender::new(0),
            format: Mutex::new(0),
        }
    }

    /// Reads all that is committed, at the start. The image counts once it is published.
    pub(crate) fn load(&self) -> Result<Image, MetadataError> {
        let image = replay(self.hosted.metadata().reader(), &self.image.load(), |record| {
            self.names.see(record);
            if let Record::RemoveTopic(removed) = record {
                self.deleted.lock().insert(removed.topic_id);
            }
        })?;
        self.appended.lock().image = image.clone();
        Ok(image)
    }

    /// The committed image after the one that is published, which may be the same.
    pub(crate) fn read_on(&self) -> Result<Image, MetadataError> {
        replay(self.hosted.metadata().reader(), &self.image.load(), |record| {
            self.names.see(record)
        })
    }

    /// Whether more is committed than was applied.
    pub(crate) fn is_behind(&self) -> bool {
        *self.applied.borrow() < self.hosted.metadata().reader().high_watermark().offset
    }

    /// From now on this is the image: its topics are open.
    pub(crate) fn publish(&self, image: Arc<Image>) {
        let offset = image.offset() + 1;
        self.image.store(image);
        self.applied.send_replace(offset);
    }

    pub(crate) fn image(&self) -> Guard<Arc<Image>> {
        self.image.load()
    }

    pub(crate) fn image_full(&self) -> Arc<Image> {
        self.image.load_full()
    }

    pub(crate) fn applied(&self) -> watch::Receiver<i64> {
        self.applied.subscribe()
    }

    /// Decides, whatever follows, and appends what was decided.
    pub(crate) fn propose<R>(
        &self,
        decide: impl FnOnce(&Image) -> Decision<R>,
        context: &NodeContext,
    ) -> Result<Proposal<R>, MetadataError> {
        let mut appended = self.appended.lock();
        let log = self.hosted.metadata();
        if let Err(error) = self.prepare(&mut appended, &log) {
            // Callers need a response to attach the error to. On a follower the appended image is as old as its last leadership.
            decide(&self.image.load());
            return Err(error);
        }
        let mut decision = decide(&appended.image);
        if !has_level_2(&appended.image) && decision.records.iter().any(Record::is_state) {
            return Err(MetadataError::NotUpgraded);
        }
        let is_new = |record: &Record| record.is_of_security() || record.is_of_newer_tables() || record.is_of_links();
        if appended.image.feature_level(WEIR_VERSION) == 0 && decision.records.iter().any(is_new) {
            if !knows_security(&appended.image) {
                return Err(MetadataError::NotUpgraded);
            }
            // Synced before the record is written, which an earlier release would take for damage.
            self.keep_out_before(WITH_SECURITY, context)?;
            decision.records.push(finalize());
        }
        let is_setting = |record: &Record| matches!(record, Record::Config(_));
        if decision.records.iter().any(is_setting) && decision.records.contains(&finalize()) {
            // The same for settings that an earlier release would misread.
            self.keep_out_before(WITH_SECURITY, context)?;
        }
        appended.propose(&log, decision, context.clock.wall_ms())
    }

    /// Sees to it that releases which do not read this format do not open the data directory.
    pub(crate) fn keep_out_before(&self, format: u32, context: &NodeContext) -> Result<(), DataDirError> {
        let mut noted = self.format.lock();
        if *noted < format {
            let _only_writer = context.meta_lock.lock();
            raise_format(&*context.disk, &context.data_dir, format, context.is_new)?;
            *noted = format;
        }
        Ok(())
    }

    /// Makes the image that of this node's present lead. An error: nothing that is decided on it may be appended.
    fn prepare(&self, appended: &mut Appended, log: &Partition) -> Result<(), MetadataError> {
        let epoch = log.established_epoch();
        if epoch.is_some() && appended.epoch != epoch && !is_planted(Bug::DecidedOnLostRecords) {
            // What the last lead had appended may be lost; and all that is in the log now is committed.
            appended.image = replay(log.reader(), &self.image.load(), |_| ())?;
            appended.epoch = epoch;
        }
        if epoch.is_none() && log.out_of_service().is_none() {
            return Err(AppendError::NotLeader.into());
        }
        Ok(())
    }
}
