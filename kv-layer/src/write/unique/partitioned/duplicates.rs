//! Scans for duplicates that predate a unique index. The leader of the first partition does it, on its replicas of all partitions.
//!
//! Order: every partition checks its writes; the replicas catch up with all earlier writes; their indexes are merged. No check of a
//! write waits for this scan or depends on its result.

use std::sync::Arc;

use model::Result;

use crate::runtime::yield_now;
use crate::store::{Constraint, UniqueState, ValueQuery, key_text, unavailable};
use crate::table::{Table, ValueEntry, value_range};
use crate::write::unique::build::{Duplicates, LONG_PAUSE_MS, MAX_NAMED, PAUSE_MS};

const LOG_TARGET: &str = "tables::unique::wide::survey";

/// Two rows that have had the same value, each with the place of its table.
type Pair<'v> = [&'v (ValueEntry, usize); 2];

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
            if matches!(*rule.survey.state.borrow(), UniqueState::Shared(_)) {
                rule.survey.state.send_replace(UniqueState::Checked);
            }
            let (table, surveyed) = (self.clone(), rule.clone());
            let survey = async move { table.note_surveyed(&surveyed, table.survey(&surveyed).await) };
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
        let (mut tables, mut shared) = (Vec::new(), Duplicates::default());
        for id in self.partition_ids() {
            let table = self.sibling(id).await?;
            table.build_index(&rule.over).await?;
            table.have_all().await?;
            table.name_untold(rule, &mut shared).await?;
            tables.push(table);
        }
        let mut rest = Some(value_range().start);
        while let Some(from) = rest.take()
            && shared.said.len() < MAX_NAMED
        {
            let rows;
            (rows, rest) = next_of_all(&tables, rule, &from);
            let of_values: Vec<_> = rows.chunk_by(|(one, _), (other, _)| one.value == other.value).collect();
            for same in of_values {
                if let [one, other, ..] = same
                    && shared.said.len() < MAX_NAMED
                    && !name_pair(&tables, rule, [one, other], &mut shared).await?
                {
                    rest = Some(one.0.value.clone());
                    break;
                }
            }
            yield_now().await;
        }
        Ok(shared)
    }

    /// Has all in this replica that anybody can have been told of, and the other rows of its transactions.
    async fn have_all(&self) -> Result<()> {
        self.current(None).await?;
        self.all_released().await?;
        self.apply_to(self.reader.high_watermark().offset)
    }
}

/// The next rows of all tables by their values, as far as each has told of them, and where to go on.
fn next_of_all(tables: &[Arc<Table>], rule: &Constraint, from: &[u8]) -> (Vec<(ValueEntry, usize)>, Option<Vec<u8>>) {
    let (mut rows, mut rest) = (Vec::<(ValueEntry, usize)>::new(), None::<Vec<u8>>);
    for (place, table) in tables.iter().enumerate() {
        let (found, next) = table.next_valued(&rule.over, from);
        rows.extend(found.into_iter().map(|row| (row, place)));
        rest = rest.into_iter().chain(next).min();
    }
    rows.retain(|(row, _)| rest.as_ref().is_none_or(|rest| row.value < *rest));
    rows.sort_by(|(one, _), (other, _)| one.value.cmp(&other.value));
    (rows, rest)
}

/// Names two rows if they share a value. `false`: they were written meanwhile, and it may only have moved.
async fn name_pair(tables: &[Arc<Table>], rule: &Constraint, pair: Pair<'_>, shared: &mut Duplicates) -> Result<bool> {
    let (value, mut rows) = (&pair[0].0.value, Vec::new());
    for (found, place) in pair {
        let table = &tables[*place];
        let unchanged = || {
            table
                .stored(found.hash)
                .map(|row| row.filter(|row| row.offset == found.offset))
        };
        let Some(row) = unchanged()? else { return Ok(false) };
        if !rule.values(&row.value).is_some_and(|values| values.contains(value)) {
            // The index has that a field is missing.
            return Ok(true);
        }
        table.have_all().await?;
        if unchanged()?.is_none() {
            return Ok(false);
        }
        rows.push(table.shown(row));
    }
    let (one, other, both) = (
        key_text(&rows[0].key),
        key_text(&rows[1].key),
        rule.index.show(&rows[0].value),
    );
    shared
        .said
        .push(format!("rows '{one}' and '{other}' have the same {both}"));
    shared.values.push(value.clone());
    Ok(true)
}
