//! Decides when a serving table saves as much as at a shutdown, so that it also starts quickly after a crash.

use super::Table;

/// A table is quiet if it applied fewer records than this since the previous maintenance pass.
const QUIET_RECORDS: i64 = 1_000;
/// A save may process this many keys or records for each new record.
const MAX_AMPLIFICATION: i64 = 10;

/// The applied offset at the previous maintenance pass, and when the last full save began.
#[derive(Default)]
pub(crate) struct SaveSchedule {
    previous_pass: i64,
    last_save: i64,
    is_saving: bool,
}

impl SaveSchedule {
    /// `cost` is the number of keys or records that a save would process.
    fn advance(&mut self, applied: i64, cost: i64) {
        let is_quiet = applied - std::mem::replace(&mut self.previous_pass, applied) < QUIET_RECORDS;
        if is_quiet && (applied - self.last_save) * MAX_AMPLIFICATION > cost {
            (self.last_save, self.is_saving) = (applied, true);
        }
        self.is_saving &= is_quiet;
    }
}

impl Table {
    /// Starts a full save if one is due. Call it once per maintenance pass.
    pub(crate) fn schedule_full_save(&self) {
        let applied = self.applied_offset();
        let mut schedule = self.save_schedule.lock();
        if applied != schedule.last_save {
            let in_active_segment = applied - self.reader.high_watermark().segment_base;
            schedule.advance(applied, in_active_segment.max(self.keydir.len() as i64));
        }
    }

    /// Continues a full save, and returns whether work remains.
    pub(crate) fn full_save_step(&self) -> bool {
        let mut schedule = self.save_schedule.lock();
        schedule.is_saving = schedule.is_saving && (self.save_index_step(true) || self.write_key_list_step(true));
        schedule.is_saving
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The passes in which a table that only grows starts a save.
    fn saves(offsets: impl IntoIterator<Item = i64>) -> Vec<usize> {
        let mut schedule = SaveSchedule::default();
        let starts = offsets.into_iter().enumerate().filter(|(_, applied)| {
            schedule.advance(*applied, *applied);
            std::mem::take(&mut schedule.is_saving)
        });
        starts.map(|(pass, _)| pass).collect()
    }

    #[test]
    fn saves_once_after_a_burst() {
        assert_eq!(saves([50_000, 100_000, 100_010, 100_020, 100_020]), [2]);
    }

    #[test]
    fn slow_writes_cause_a_save_for_each_tenth_of_the_table() {
        assert_eq!(saves((0..300).map(|pass| 900_000 + 500 * pass)), [1, 202]);
    }
}
