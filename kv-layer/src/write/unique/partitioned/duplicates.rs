//! Scans for duplicates that predate a unique index. The leader of the first partition does it, on its own replicas and on the leaders
//! of the other partitions.
//!
//! Order: every partition checks its writes; the replicas catch up with all earlier writes; their indexes are merged. No check of a
//! write waits for this scan or depends on its result.

use std::sync::Arc;

use futures_util::future::try_join_all;
use model::Result;

use super::survey_source::SurveySource;
use crate::rpc::{SurveyReply, SurveyStep, unexpected};
use crate::runtime::yield_now;
use crate::store::{Blob, Constraint, UniqueState, ValueQuery, unavailable};
use crate::table::{Table, value_range};
use crate::write::unique::build::{Duplicates, LONG_PAUSE_MS, MAX_NAMED, PAUSE_MS};

const LOG_TARGET: &str = "tables::unique::wide::survey";

/// An index entry.
struct Entry {
    value: Blob,
    partition: usize,
    offset: i64,
}

impl Table {
    /// How a rule stands; in the first of several partitions for all of them.
    pub(crate) fn state_of(&self, rule: &Constraint) -> UniqueState {
        let own = rule.state.borrow().clone();
        match own == UniqueState::Ready && self.surveys() {
            true => rule.survey.state.borrow().clone(),
            false => own,
        }
    }

    /// Begins those that are to be done. Not under the gate.
    pub(crate) fn survey_if_due(self: &Arc<Self>) {
        let rules = self.uniques.0.load_full();
        for rule in rules.iter().filter(|rule| self.is_survey_due(rule)) {
            if std::mem::replace(&mut rule.survey.turn.lock().is_busy, true) {
                continue;
            }
            let has_failed = matches!(*rule.survey.state.borrow(), UniqueState::Shared(_));
            let must_recheck = has_failed && self.surveys_remotely();
            if has_failed && !must_recheck {
                rule.survey.state.send_replace(UniqueState::Checked);
            }
            let (table, surveyed) = (self.clone(), rule.clone());
            let survey = async move {
                if must_recheck {
                    // `is_survey_due` has seen only the partitions on this node.
                    if table.has_known_duplicate(&surveyed).await != Ok(false) {
                        surveyed.survey.turn.lock().is_busy = false;
                        return;
                    }
                    surveyed.survey.state.send_replace(UniqueState::Checked);
                }
                table.note_surveyed(&surveyed, table.survey(&surveyed).await);
            };
            if let Err(error) = self.on_own_thread("weir-unique", Box::pin(survey)) {
                self.note_surveyed(rule, Err(unavailable(error)));
            }
        }
    }

    /// Waits until it is known what comes of one, if it is done here.
    pub(crate) async fn survey_settled(&self, rule: &Constraint) {
        if self.surveys() && rule.is_checked() {
            if let Some(own) = self.siblings.get().and_then(|siblings| siblings.own.upgrade()) {
                own.survey_if_due();
            }
            if rule.survey.turn.lock().is_busy {
                // It lives as long as its rule.
                _ = rule.survey.state.subscribe().wait_for(UniqueState::is_settled).await;
            }
        }
    }

    fn surveys(&self) -> bool {
        self.is_wide() && self.partition.id.partition == 0
    }

    fn is_survey_due(&self, rule: &Constraint) -> bool {
        if !self.surveys() || !self.is_ready_leader() || *rule.state.borrow() != UniqueState::Ready {
            return false;
        }
        let (not_before, shared) = {
            let turn = rule.survey.turn.lock();
            (turn.not_before, turn.shared.clone())
        };
        let is_shared = |value: &Vec<u8>| {
            let tables = self.open_siblings().into_iter();
            let rows = tables.flat_map(|table| table.next_valued(&rule.over, value).0);
            rows.filter(|row| row.value == *value).count() > 1
        };
        let state = rule.survey.state.borrow().clone();
        let is_open = match state {
            UniqueState::Ready | UniqueState::Failed(_) => false,
            UniqueState::Shared(_) => !shared.iter().any(is_shared),
            UniqueState::Building { .. } | UniqueState::Checked => true,
        };
        is_open && not_before <= self.node.clock().monotonic_ms()
    }

    fn note_surveyed(&self, rule: &Constraint, found: Result<Duplicates>) {
        let (mut turn, now_ms) = (rule.survey.turn.lock(), self.node.clock().monotonic_ms());
        turn.is_busy = false;
        rule.survey.state.send_replace(match found {
            Ok(shared) if shared.said.is_empty() => UniqueState::Ready,
            Ok(Duplicates { values, said }) => {
                if values.is_empty() {
                    // Only a look at all rows can tell whether that is mended.
                    turn.not_before = now_ms + LONG_PAUSE_MS;
                }
                turn.shared = values;
                let said = said.join("; ");
                tracing::warn!(target: LOG_TARGET, topic = %self.partition.topic, index = %rule.name, said, "unique index failed: change or delete the rows with duplicate values");
                UniqueState::Shared(said.into())
            }
            Err(error) => {
                turn.not_before = now_ms + PAUSE_MS;
                UniqueState::Building {
                    writes_wait: false,
                    problem: Some(error.to_string().into()),
                }
            }
        });
    }

    async fn survey(&self, rule: &Constraint) -> Result<Duplicates> {
        let sought = ValueQuery(vec![(rule.name.to_string(), Vec::new())]);
        self.ask_others(&sought, None).await?;
        let (mut sources, mut shared) = (Vec::new(), Duplicates::default());
        for id in self.partition_ids() {
            let source = self.survey_source(id).await?;
            let SurveyReply::Prepared(untold) = source.ask(rule, SurveyStep::Prepare).await? else {
                return Err(unexpected());
            };
            shared.said.extend(untold);
            sources.push(source);
        }
        let mut rest = Some(value_range().start);
        while let Some(from) = rest.take()
            && shared.said.len() < MAX_NAMED
        {
            let entries;
            (entries, rest) = next_of_all(&sources, rule, &from).await?;
            let of_values: Vec<_> = entries.chunk_by(|one, other| *one.value == *other.value).collect();
            for same in of_values {
                if let [one, other, ..] = same
                    && shared.said.len() < MAX_NAMED
                    && !name_pair(&sources, rule, [one, other], &mut shared).await?
                {
                    rest = Some(one.value.to_vec());
                    break;
                }
            }
            yield_now().await;
        }
        Ok(shared)
    }

    /// Whether two rows still have a value that the last scan has reported.
    async fn has_known_duplicate(&self, rule: &Constraint) -> Result<bool> {
        let sources = try_join_all(self.partition_ids().map(|id| self.survey_source(id))).await?;
        let values = rule.survey.turn.lock().shared.clone();
        for value in values {
            let (entries, _) = next_of_all(&sources, rule, &value).await?;
            if entries.iter().filter(|entry| *entry.value == *value).count() > 1 {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The next entries of all partitions by their values, as far as each has returned them, and where to continue.
async fn next_of_all(
    sources: &[SurveySource],
    rule: &Constraint,
    from: &[u8],
) -> Result<(Vec<Entry>, Option<Vec<u8>>)> {
    let (mut entries, mut rest) = (Vec::new(), None::<Vec<u8>>);
    let pages = sources
        .iter()
        .map(|source| source.ask(rule, SurveyStep::Entries(Blob::of(from))));
    for (partition, page) in try_join_all(pages).await?.into_iter().enumerate() {
        let SurveyReply::Entries(found, next) = page else {
            return Err(unexpected());
        };
        entries.extend(found.into_iter().map(|(value, offset)| Entry {
            value,
            partition,
            offset,
        }));
        rest = rest.into_iter().chain(next.map(|next| next.to_vec())).min();
    }
    entries.retain(|entry| rest.as_ref().is_none_or(|rest| *entry.value < **rest));
    entries.sort_by(|one, other| one.value.0.cmp(&other.value.0));
    Ok((entries, rest))
}

/// Names two rows if they share a value. `false`: they were written meanwhile, and it may only have moved.
async fn name_pair(
    sources: &[SurveySource],
    rule: &Constraint,
    pair: [&Entry; 2],
    shared: &mut Duplicates,
) -> Result<bool> {
    let mut rows = Vec::new();
    for entry in pair {
        let step = SurveyStep::Verify(entry.value.clone(), entry.offset);
        match sources[entry.partition].ask(rule, step).await? {
            SurveyReply::Changed => return Ok(false),
            SurveyReply::NoValue => return Ok(true),
            SurveyReply::Row(key, values) => rows.push((key, values)),
            _ => return Err(unexpected()),
        }
    }
    let ((one, both), (other, _)) = (&rows[0], &rows[1]);
    shared
        .said
        .push(format!("rows '{one}' and '{other}' have the same {both}"));
    shared.values.push(pair[0].value.to_vec());
    Ok(true)
}
