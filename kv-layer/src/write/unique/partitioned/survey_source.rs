//! One partition as the scan for [duplicates](super::duplicates) reads it: a replica on this node, or else its leader.

use std::sync::Arc;

use model::Result;
use node::metadata::features::has_level_2;
use storage::journal::GroupId;

use crate::rpc::{Request, Response, SurveyReply, SurveyStep, unexpected};
use crate::store::{Blob, Constraint, key_text};
use crate::table::{Cluster, Table};
use crate::write::unique::build::Duplicates;

pub(super) enum SurveySource {
    Local(Arc<Table>),
    Leader(Arc<Cluster>, GroupId),
}

impl SurveySource {
    pub(super) async fn ask(&self, rule: &Constraint, step: SurveyStep) -> Result<SurveyReply> {
        match self {
            SurveySource::Local(table) => table.survey_step(rule, step).await,
            SurveySource::Leader(cluster, id) => {
                let request = Request::Survey((*id).into(), rule.name.to_string(), step);
                match cluster.retry(|| cluster.ask_leader(*id, &request)).await? {
                    Response::Survey(reply) => Ok(reply),
                    _ => Err(unexpected()),
                }
            }
        }
    }
}

impl Table {
    /// Whether the scan reads some partitions on other nodes.
    pub(super) fn surveys_remotely(&self) -> bool {
        self.partition_ids().any(|id| self.is_remote(id))
    }

    fn is_remote(&self, id: GroupId) -> bool {
        let here = self.node.topics().partition_by_id(id.topic_id, id.partition);
        self.participant.is_some()
            && has_level_2(&self.node.image())
            && here.is_none_or(|it| it.dir().why_offline().is_some())
    }

    pub(super) async fn survey_source(&self, id: GroupId) -> Result<SurveySource> {
        match self.participant.as_ref().filter(|_| self.is_remote(id)) {
            Some(participant) => Ok(SurveySource::Leader(participant.cluster()?, id)),
            None => self.sibling(id).await.map(SurveySource::Local),
        }
    }

    /// Answers another node. Once a leader checks its writes, its index has all rows that were written unchecked, so the scan can
    /// continue after a change of leader.
    pub(crate) async fn survey_as_leader(self: &Arc<Self>, index: &str, step: SurveyStep) -> Result<SurveyReply> {
        match self
            .rule_named(index)
            .filter(|rule| self.is_ready_leader() && rule.is_checked())
        {
            Some(rule) => self.survey_step(&rule, step).await,
            None => Err(self.not_yet(format!("unique index {index} of {} is being built", self.partition))),
        }
    }

    async fn survey_step(self: &Arc<Self>, rule: &Constraint, step: SurveyStep) -> Result<SurveyReply> {
        match step {
            SurveyStep::Prepare => {
                let mut untold = Duplicates::default();
                self.build_index(&rule.over).await?;
                self.have_all().await?;
                self.name_untold(rule, &mut untold).await?;
                Ok(SurveyReply::Prepared(untold.said))
            }
            SurveyStep::Entries(from) => {
                let (entries, next) = self.next_valued(&rule.over, &from);
                let entries = entries
                    .into_iter()
                    .map(|entry| (Blob(entry.value.into()), entry.offset));
                Ok(SurveyReply::Entries(
                    entries.collect(),
                    next.map(|next| Blob(next.into())),
                ))
            }
            SurveyStep::Verify(value, offset) => self.verify_entry(rule, &value, offset).await,
        }
    }

    async fn verify_entry(&self, rule: &Constraint, value: &[u8], offset: i64) -> Result<SurveyReply> {
        // Hashes differ between nodes.
        let Some(key) = self.record_at(offset)?.and_then(|record| record.key) else {
            return Ok(SurveyReply::Changed);
        };
        let unchanged = || {
            self.stored(self.keydir.hash(&key))
                .map(|row| row.filter(|row| row.offset == offset))
        };
        let Some(row) = unchanged()? else {
            return Ok(SurveyReply::Changed);
        };
        if !rule
            .values(&row.value)
            .is_some_and(|values| values.iter().any(|it| it == value))
        {
            return Ok(SurveyReply::NoValue);
        }
        self.have_all().await?;
        if unchanged()?.is_none() {
            return Ok(SurveyReply::Changed);
        }
        let row = self.shown(row);
        Ok(SurveyReply::Row(
            key_text(&row.key).to_string(),
            rule.index.show(&row.value).to_string(),
        ))
    }

    /// Applies every acknowledged write to this replica, including the other rows of its transactions.
    async fn have_all(&self) -> Result<()> {
        self.current(None).await?;
        self.all_released().await?;
        self.apply_to(self.reader.high_watermark().offset)
    }
}
