//! The model test's final step: corrupts a batch and repairs the log.

use super::super::super::*;
use super::super::corruption::repair;
use super::super::scenario::{Batch, GROUP, files, open};
use super::check;
use super::run::Run;

impl Run {
    /// Crashes, then flips a bit in a random batch. Below the synced mark, recovery or verification must report it, and
    /// a repair must succeed. Above the mark, recovery may truncate there instead.
    pub(super) fn flip(&mut self) {
        let start = self.scenario.log.reader().start_offset();
        let batches: Vec<Batch> = self
            .scenario
            .batches()
            .filter(|b| b.header.base_offset >= start)
            .cloned()
            .collect();
        let Some(batch) = batches.get(self.random.below(batches.len() as u64) as usize) else {
            return;
        };
        let floor = self.kill_or_crash();
        let assigned = self.scenario.end_of(floor).offset;
        let path = self.scenario.path(batch.start.segment_base, LOG);
        // Skip offset and epoch: the CRC does not cover them, so a change at either end of the log can go undetected.
        // With encryption, allow for the file header, and keep the 31 bytes that a flip also corrupts within the batch.
        let (header, spoiled) = match files(&self.scenario.disk).disk.is_encrypted() {
            true => (64, 31),
            false => (0, 0),
        };
        let at = loop {
            let at = self.random.below(batch.bytes.len() as u64 - spoiled);
            if (8..12).contains(&at) || at >= 16 {
                break at;
            }
        };
        let bit = self.random.below(8) as u8;
        if self
            .scenario
            .disk
            .flip_bit(&path, header + batch.start.position + at, bit)
            .is_err()
        {
            return;
        }
        if self.random.percent(70) {
            self.scenario.disk.drop_cache();
        }
        let opened = open(&self.scenario.disk, &self.scenario.config, self.scenario.now_ms).expect("a healthy disk");
        self.trace_found(&opened);
        let index = 1 + self
            .scenario
            .entries
            .iter()
            .position(|entry| {
                entry
                    .batch
                    .as_ref()
                    .is_some_and(|b| b.header.base_offset == batch.header.base_offset)
            })
            .expect("there") as u64;
        let mark = opened.group.synced_mark.map_or(0, |mark| mark.last_index);
        let offset = batch.header.base_offset;
        let last = opened.recovered.last_index;
        if let Some(damage) = &opened.recovered.damage {
            assert_eq!(damage.offset, offset, "{damage}");
            let (log, damage) = (opened.recovered.log, damage.clone());
            self.scenario.log = log;
            check::content(&self.scenario, offset);
            self.count("flips: damage at the start");
            self.repair(Some(&damage), index, assigned);
        } else if last < index {
            assert!(
                index > mark,
                "entry {index} was truncated, although the synced mark is at {mark}"
            );
            assert!(
                last >= floor.min(index - 1),
                "ends at {last}, at least {floor} were durable, {index} flipped"
            );
            self.scenario.committed = self.scenario.committed.min(last);
            self.scenario.reopen(opened);
            check::content(&self.scenario, self.scenario.end_of(last).offset.max(start));
            self.count("flips: cut above the mark");
        } else {
            self.scenario.committed = self.scenario.committed.min(last);
            self.scenario.reopen(opened);
            self.scenario.disk.drop_cache();
            let verified = verify::verify(&files(&self.scenario.disk)).expect("readable");
            let damage = verified.damage.expect("verification finds the corruption");
            assert_eq!(damage.offset, offset, "{damage}");
            self.count("flips: found by a verification");
            self.scenario.disk.kill(false);
            self.repair(None, index, assigned);
        }
    }

    /// Offsets below `assigned` were durable and may have been seen, so they must not be reused.
    fn repair(&mut self, damage: Option<&Corruption>, index: u64, assigned: i64) {
        let plan = repair(&mut self.scenario, damage);
        let last = self.scenario.last();
        if self.scenario.log.reader().start_offset() < plan.end.offset {
            assert_eq!(
                last,
                index - 1 + (plan.filler.len() as u64).max(plan.is_end_certain.into()),
                "the valid prefix is kept, and the filler covers the lost offsets"
            );
        }
        assert!(
            plan.end.offset >= assigned || !plan.is_end_certain,
            "offsets from {} on are reused: {assigned} were assigned",
            plan.end.offset
        );
        // An emptied log whose journal has no entries continues in the current term, which may be later than its last batch's.
        let group = self.scenario.journal.group(GROUP).expect("it was repaired");
        let reader = self.scenario.log.reader();
        let is_in_current_term = reader.latest_epoch() == Some(group.hard_state.term as i32);
        if reader.size() == 0
            && is_in_current_term
            && let Some(entry) = self.scenario.entries.last_mut()
        {
            assert!(entry.term <= group.hard_state.term);
            entry.term = group.hard_state.term;
        }
        if plan.is_end_certain {
            self.count("repairs that know the end");
        }
        check::content(&self.scenario, plan.end.offset);
        check::state(&self.scenario, true);
        self.scenario.begin_epoch().expect("a healthy disk");
        self.scenario.append_some(2);
        self.scenario.flush().expect("a healthy disk");
        self.count("repairs");
        self.restart_after_crash();
    }
}
